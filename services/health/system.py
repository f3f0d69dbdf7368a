"""Units that have failed or keep failing, and the notices that programs leave in /run/motd.d."""

from __future__ import annotations

import os
import re
import time
from collections.abc import Container, Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from services.health import service_manager
from services.health.service_manager import ServiceManager, quoted
from services.lib.machine.problems import Problem, Severity

FAILED_UNIT = "unit-failed"
NOTICES: dict[str, tuple[str, Severity, str]] = {
    "50-emergency": ("emergency-mode", "critical", "continue the boot: sudo systemctl default"),
    "55-config": ("config", "warning", "see: sudo strakectl config status"),
    "55-extensions": ("extensions", "warning", "see: strakectl extension list"),
    "56-encryption": ("encryption", "warning", "see: sudo strakectl encryption status"),
    "56-etcd": ("cluster-open", "warning", "see: fleetctl help secure"),
    "57-fleet": ("cluster-open", "warning", "see: fleetctl help secure"),
    "58-cluster": ("cluster-join", "critical", "see: journalctl -u fleet-join -u fleet-setup"),
    "61-etc": ("etc-merge", "warning", "see: sudo strakectl etc diff"),
    "62-etc": ("etc-merge", "warning", "see: sudo strakectl etc diff"),
}
"""The kind, severity and hint of each file. PAM shows the files themselves at login."""

TIMEOUT_S = service_manager.TIMEOUT_S
MIN_RESTARTS = 3
STABLE_S = 60
"""A unit or a container that has run for this long is no longer in a crash loop."""
_PER_CLIENT = ("sshd@", "strake-metrics@", "strake-user-units@", "user@", "user-runtime-dir@")
"""Units that are not checked for a crash loop.

They start for each login or request, so they often look freshly started. systemd never restarts
them.
"""
HEALTH_CHECK = r"([0-9a-f]{64})(?:-startup)?(?:-[0-9a-f]+)?\.service"
"""The units in which podman runs health checks. Their names begin with the container's ID."""
_MAX_NOTICE_CHARACTERS = 4000
_BETWEEN_ENTRIES = r"(?<=[^\s.:;,])\n(?=[A-Z][a-z])"
"""A line break between two entries of a notice, which becomes "; " in the problem's message.

It is recognized by a line that ends without punctuation, followed by one that begins with a
capitalized word.
"""


def check_failed(name: str, error: Exception) -> Problem:
    """Return the problem that `name` could not be checked."""
    hint = getattr(error, "hint", "") or "see: journalctl -b -p warning"
    return Problem("check-failed", f"{name} cannot be checked: {error}", hint, subject=name)


def build_time(root: Path) -> float:
    """Return the Unix time that the build gave to all files of the image."""
    return os.stat(f"{root}/usr/lib/os-release").st_mtime


def failing(manager: ServiceManager, settled: Container[str] = ()) -> Iterator[Problem]:
    """Yield a problem for each unit that has failed or keeps restarting.

    `settled` names the services that are known not to have restarted lately, so that systemd need
    not be asked about them.

    A unit that failed while it was stopping is left out, because that is harmless if the owner has
    stopped it. Only the journal tells who did, and reading it needs root, so such units are judged
    separately, by `enabled_units.failed_stops`.
    """
    failed, suspects = _failed_and_suspects(manager, settled)
    manager.load((*failed, *suspects))
    stopping = failed_while_stopping(manager)
    for name in failed:
        if name not in stopping:
            yield failure(name, manager)
    for name in suspects:
        if is_looping(manager[name], time.monotonic()):
            yield _crash_loop(name, manager)


def _failed_and_suspects(
    manager: ServiceManager, settled: Container[str]
) -> tuple[list[str], list[str]]:
    """Return the failed units, and the services that may be in a crash loop."""
    failed = []
    suspects = []
    for name, unit in manager.listed.items():
        if re.fullmatch(HEALTH_CHECK, name):
            continue  # One failed run is not podman's verdict; see `containers.unhealthy`.
        is_running = unit.sub == "running" or unit.active == "deactivating"
        is_suspect = unit.active == "activating" or (is_running and name not in settled)
        if unit.active == "failed":
            failed.append(name)
        elif is_suspect and name.endswith(".service") and not name.startswith(_PER_CLIENT):
            suspects.append(name)
    return failed, suspects


def failed_while_stopping(manager: ServiceManager) -> list[str]:
    """Return the failed services whose process ended after they had begun to stop.

    For example, `systemctl stop` makes most containers exit with the status 143 or 137, which
    systemd records as a failure.
    """
    failed = [name for name, unit in manager.listed.items() if unit.active == "failed"]
    failed = [name for name in failed if not re.fullmatch(HEALTH_CHECK, name)]
    manager.load(failed)
    # When the unit began to start, when it began to stop, and when its process ended.
    events = ("InactiveExit", "ActiveExit", "ExecMainExit")
    times = {name: [manager.time(name, event) for event in events] for name in failed}
    return [name for name, (began, stopped, ended) in times.items() if began < stopped < ended]


def is_looping(values: Mapping[str, str], now: float) -> bool:
    """Return whether a service with `Restart=` is in a crash loop.

    systemd does not list such a service as failed. It is in a loop if it was restarted at least
    `MIN_RESTARTS` times, and is either starting again or last went down less than `STABLE_S` ago.
    So the result stays True during the few seconds that it runs between crashes, and an alert does
    not flap.

    `values` are the unit's properties, and `now` is the monotonic time.
    """
    if int(values.get("NRestarts") or 0) < MIN_RESTARTS:
        return False
    if values["ActiveState"] == "activating":
        # A service may exit successfully on purpose, to be run again after a pause.
        is_pausing = values["SubState"].startswith("auto-restart") and values["Result"] == "success"
        return not is_pausing
    stopped = int(values["ActiveExitTimestampMonotonic"]) / 1e6
    return values["ActiveState"] in ("active", "deactivating") and now - stopped < STABLE_S


def failure(unit: str, manager: ServiceManager) -> Problem:
    """Return the problem of a unit that has failed."""
    user = manager.user
    what = f"has failed{_missing_environment(manager[unit])}"
    return unit_problem(
        FAILED_UNIT, unit, what, f"see why: {manager.command('status', unit)}", user
    )


def _crash_loop(name: str, manager: ServiceManager) -> Problem:
    what = f"keeps failing: it was restarted {manager[name]['NRestarts']} times"
    what += _missing_environment(manager[name])
    command = f"journalctl {'--user ' if manager.user else ''}-e -u {quoted(name)}"
    return unit_problem("unit-restarting", name, what, f"see why: {command}", manager.user)


def _missing_environment(values: Mapping[str, str]) -> str:
    """Name the `EnvironmentFile=` that a unit lacks. systemd's own error omits the path."""
    if values.get("Result") != "resources":
        return ""
    for path in re.findall(r"(/.*) \(ignore_errors=no\)", values.get("EnvironmentFiles", "")):
        try:
            os.stat(path)
        except FileNotFoundError:
            return f"; it needs {path}, which does not exist"
        except OSError:
            continue
    return ""


def unit_problem(
    kind: str,
    name: str,
    what: str,
    hint: str,
    user: str,
    severity: Severity = "critical",
    *,
    noun: str = "unit",
) -> Problem:
    """Return a problem of a unit. `user` is empty for the system's."""
    if not user:
        return Problem(kind, f"the {noun} {name} {what}", hint, severity, name)
    message = f"the {noun} {name} of the user {user} {what}"
    return Problem(kind, message, f"log in as {user}, and {hint}", severity, f"{user}/{name}")


def started_long_ago(root: Path) -> Iterator[str]:
    """Yield the units that were last started more than `STABLE_S` ago.

    systemd makes a link in /run at each start, whose time is read here. Asking systemd about every
    unit would slow down a login.
    """
    with suppress(OSError), os.scandir(f"{root}/run/systemd/units") as entries:
        for entry in entries:
            kind, _, name = entry.name.partition(":")
            with suppress(OSError):
                if kind == "invocation" and time.time() - os.lstat(entry).st_mtime > STABLE_S:
                    yield name


def tpm_change(root: Path) -> Iterator[Problem]:
    """Yield a problem while `strakectl encryption allow-change` is in effect."""
    if os.path.exists(f"{root}/state/tpm-change.json"):
        message = "the TPM unlocks the encrypted volumes whatever the state of Secure Boot is"
        hint = "reboot; if this stays, see why: journalctl -u strake-boot-chain"
        yield Problem("encryption", message, hint, subject="allow-change")


def notices(root: Path) -> Iterator[Problem]:
    """Yield a problem for each of the system's notices. The owner's own files are not problems."""
    for name, (kind, severity, hint) in NOTICES.items():
        try:
            with open(f"{root}/run/motd.d/{name}", encoding="utf-8", errors="replace") as file:
                content = file.read(_MAX_NOTICE_CHARACTERS)
        except OSError:
            continue
        if text := " ".join(re.sub(_BETWEEN_ENTRIES, "; ", content).split()):
            yield Problem(kind, text.removesuffix("."), hint, severity, name)
