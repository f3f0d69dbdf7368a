"""Start, stop and observe units."""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from typing import NamedTuple

from services.containers.api.errors import ApiError
from services.lib import proc
from services.lib.systemd import systemctl
from services.lib.text.controls import drop_unprintable

_TIMEOUT_S = 4200
"""Longer than any job of a container's unit may take."""
_POLL_S = 0.1


class UnitState(NamedTuple):
    """systemd's LoadState, ActiveState and SubState of a unit, such as loaded, active, running."""

    load: str
    active: str
    sub: str
    job: str = ""
    """The type of the job that is queued for the unit, such as `start`, or "" if there is none."""

    @property
    def is_up(self) -> bool:
        """Whether the unit runs, or systemd is trying to run it."""
        return self.active not in ("inactive", "failed")


def reload() -> None:
    systemctl.run("daemon-reload", timeout=_TIMEOUT_S)


@contextmanager
def reloading() -> Iterator[None]:
    """Reload systemd while the block runs."""
    from concurrent.futures import ThreadPoolExecutor  # It is slow to load.

    with ThreadPoolExecutor(1) as pool:
        done = pool.submit(reload)
        yield
        done.result()


def start(*units: str) -> None:
    systemctl.run("start", *units, timeout=_TIMEOUT_S)


def restart(*units: str) -> None:
    systemctl.run("restart", *units, timeout=_TIMEOUT_S)


def restart_at_once(*units: str) -> None:
    """Restart running units without regard to the order between them."""
    systemctl.run("restart", "--job-mode=ignore-dependencies", *units, timeout=_TIMEOUT_S)


def begin_restart(unit: str) -> None:
    """Start or restart a unit, without waiting for it. See `await_job`."""
    systemctl.run("restart", "--no-block", unit, timeout=_TIMEOUT_S)


def await_job(unit: str) -> None:
    """Wait until systemd has ended its attempt to start a unit, with any result."""
    deadline = time.monotonic() + _TIMEOUT_S
    while systemctl.run("show", "--value", "--property=Job", unit).text.strip():
        if time.monotonic() >= deadline:
            raise ApiError(f"systemd is still starting {unit}", command="systemctl list-jobs")
        time.sleep(_POLL_S)


def stop(units: Iterable[str], *, wait: bool = True) -> None:
    """Stop units. Those that do not exist count as stopped, and none is left as failed."""
    names = list(units)
    if up := running(names):
        systemctl.run("stop", *([] if wait else ["--no-block"]), *up, timeout=_TIMEOUT_S)
    if names:
        systemctl.run("reset-failed", *names, check=False)


def running(units: Sequence[str]) -> list[str]:
    """Return the units that run, or that systemd is trying to run."""
    words = systemctl.run("is-active", *units, check=False).text.split() if units else []
    if len(words) != len(units):
        raise ApiError("systemd does not answer", "gear needs a host that was booted with systemd")
    return [
        unit for unit, word in zip(units, words, strict=True) if word not in ("inactive", "failed")
    ]


def active_state(unit: str) -> str:
    """Return a word such as `active`. A service that has exited is `inactive` or `failed`."""
    return systemctl.run("is-active", unit, check=False).text.strip()


def states(units: Sequence[str]) -> dict[str, UnitState]:
    """Return the states of units. This asks over D-Bus, because a read must take milliseconds."""
    if not units:
        return {}
    # Imported here, so that commands that change a container do not pay for it.
    from services.lib.systemd import bus

    # Unlike ListUnitsByNames, this does not make systemd read the files of each stopped unit.
    (rows,) = bus.call("ListUnitsByPatterns", "asas", [], list(units))
    # The columns used are 0 (name), 2 to 4 (the three states), and 8 (the type of the job).
    loaded = {row[0]: UnitState(row[2], row[3], row[4], row[8]) for row in rows}
    # systemd does not list a stopped unit that it has dropped from memory.
    return {unit: loaded.get(unit, UnitState("loaded", "inactive", "dead")) for unit in units}


def journal_matches(unit: str, container: str) -> list[str]:
    """Return journalctl's matches for a container's output, podman's errors and unit events.

    `+` separates alternatives. `container` is podman's present name for the container. By default,
    that is the unit's name without `.service`. The user may have chosen another name since, so the
    default name is matched too, to include the earlier output.
    """
    names = dict.fromkeys((unit.removesuffix(".service"), container))
    output = [f"CONTAINER_NAME={name}" for name in names]
    output += ["+", f"_SYSTEMD_UNIT={unit}", "_TRANSPORT=stdout"]
    return [*output, "+", f"UNIT={unit}", "_PID=1"]


def was_killed(unit: str, since: float) -> bool:
    """Return whether podman has had to kill a unit's container since a Unix time."""
    proc.run(["journalctl", "--sync"], check=False, timeout=_TIMEOUT_S)
    argv = ["journalctl", "--quiet", "--output=cat", f"--since=@{since:.6f}"]
    done = proc.run([*argv, f"_SYSTEMD_UNIT={unit}", "_TRANSPORT=stdout"], check=False)
    return "resorting to SIGKILL" in done.text


def memory_limit(unit: str) -> int:
    """Return a unit's `MemoryMax=` in bytes, or 0 if it has none."""
    text = systemctl.run("show", "--value", "--property=MemoryMax", unit, check=False).text.strip()
    return int(text) if text.isdecimal() else 0


def last_error(unit: str, container: str, since: float, container_id: str = "") -> str:
    """Return podman's error, or else the container's last line of output, since a Unix time.

    The output is found by `container_id` if that is given, because the container that this one has
    replaced had the same name.
    """
    proc.run(["journalctl", "--sync"], check=False, timeout=_TIMEOUT_S)
    argv = ["journalctl", "--quiet", "--output=cat", "--lines=20", f"--since=@{since:.6f}"]

    def lines(*matches: str) -> list[str]:
        text = proc.run([*argv, *matches], check=False, timeout=_TIMEOUT_S).text
        return [line.strip() for line in text.splitlines() if line.strip()]

    from_podman = lines(f"_SYSTEMD_UNIT={unit}", "_TRANSPORT=stdout")
    errors = [line.removeprefix("Error: ") for line in from_podman if line.startswith("Error: ")]
    own = f"CONTAINER_ID_FULL={container_id}" if container_id else f"CONTAINER_NAME={container}"
    if errors:
        reason = errors[0]
    else:
        output = lines(own)
        reason = output[-1] if output else ""
    return drop_unprintable(reason)[:300]
