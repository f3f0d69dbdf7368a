"""Units that have failed or keep failing, and the notices that programs leave in /run/motd.d."""

from __future__ import annotations

import os
import re
import time
from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from services.lib.machine.problems import Problem, Severity
from services.lib.systemd import systemctl

FAILED_UNIT = "unit-failed"
NOTICES: dict[str, tuple[str, Severity, str]] = {
    "50-emergency": ("emergency-mode", "critical", "continue the boot: sudo systemctl default"),
    "55-config": ("config", "warning", "see: sudo strakectl config status"),
    "55-extensions": ("extensions", "warning", "see: strakectl extension list"),
    "56-encryption": ("encryption", "warning", "see: sudo strakectl encryption status"),
    "56-etcd": ("cluster-open", "warning", "see: fleetctl help secure"),
    "57-fleet": ("cluster-open", "warning", "see: fleetctl help secure"),
    "58-cluster": ("cluster-join", "critical", "see: journalctl -u fleet-join -u fleet-setup"),
    "60-units": (
        "units-not-started",
        "critical",
        "start them, and then clear this report: sudo systemctl restart strake-units",
    ),
    "61-etc": ("etc-merge", "warning", "see: sudo strakectl etc diff"),
    "62-etc": ("etc-merge", "warning", "see: sudo strakectl etc diff"),
}
"""The kind, severity and hint of each file. PAM shows the files themselves at login."""

TIMEOUT_S = 10
LIST_UNITS = (
    *("list-units", "--state=failed,activating,running,deactivating"),
    *("--plain", "--no-legend", "--full"),
)
LOOP_PROPERTIES = (
    "ActiveState",
    "SubState",
    "Result",
    "NRestarts",
    "ActiveExitTimestampMonotonic",
)
MIN_RESTARTS = 3
STABLE_S = 60
_PER_CLIENT = ("sshd@", "strake-metrics@", "strake-user-units@", "user@", "user-runtime-dir@")
"""These have always just started when somebody logs in or asks, and are never restarted."""
_HEALTH_CHECK = r"([0-9a-f]{12})[0-9a-f]{52}(?:-[0-9a-f]+)?\.service"
"""The units in which podman runs health checks. Their names begin with the container's ID."""
_MAX_NOTICE_CHARACTERS = 4000
_BETWEEN_ENTRIES = r"(?<=[^\s.:;,])\n(?=[A-Z][a-z])"


def units(root: Path) -> Iterator[Problem]:
    """Yield the failed and the looping units. Raises ProgramError if systemd does not answer."""
    if not (root / "run/systemd/system").exists():
        return
    found = failing(
        systemctl.run(*LIST_UNITS, timeout=TIMEOUT_S).text,
        lambda names: systemctl.show(names, LOOP_PROPERTIES, TIMEOUT_S),
        set(_started_long_ago(root)),
    )
    # strake-units.service fails to draw attention to its notice, which is listed itself.
    has_notice = (root / "run/motd.d/60-units").exists()
    for problem in found:
        if not (has_notice and problem.subject == "strake-units.service"):
            yield problem


def check_failed(name: str, error: Exception) -> Problem:
    """Return the problem that `name` could not be checked."""
    hint = getattr(error, "hint", "") or "see: journalctl -b -p warning"
    return Problem("check-failed", f"{name} cannot be checked: {error}", hint, subject=name)


def build_time(root: Path) -> float:
    """Return the Unix time that the build gave to all files of the image."""
    return (root / "usr/lib/os-release").stat().st_mtime


def failing(
    listed: str,
    show: Callable[[Sequence[str]], Mapping[str, Mapping[str, str]]],
    settled: Container[str] = (),
    user: str = "",
) -> Iterator[Problem]:
    """Yield the problems of one service manager's units.

    Args:
        listed: the manager's answer to `LIST_UNITS`.
        show: returns the `LOOP_PROPERTIES` of units.
        settled: units that are known not to have restarted recently.
        user: the manager's user, or nothing for the system's manager.
    """
    names = []
    for line in listed.splitlines():
        name, _, state = line.split()[:3]
        is_suspect = state == "activating" or name not in settled
        if state == "failed":
            yield _failure(name, user)
        elif is_suspect and name.endswith(".service") and not name.startswith(_PER_CLIENT):
            names.append(name)
    for name, values in show(names).items():
        if is_looping(values, time.monotonic()):
            what = f"keeps failing: it was restarted {values['NRestarts']} times"
            command = f"journalctl {'--user ' if user else ''}-e -u {quoted(name)}"
            yield _problem("unit-restarting", f"unit {name}", what, f"why: {command}", user)


def is_looping(values: Mapping[str, str], now: float) -> bool:
    """Return whether a service with `Restart=` is in a crash loop, which systemd calls no failure.

    The result is the same in each phase of the loop, because an alert needs a steady condition.
    """
    if int(values.get("NRestarts") or 0) < MIN_RESTARTS:
        return False
    if values["ActiveState"] == "activating":
        # A service may exit successfully on purpose, to be run again after a pause.
        return not values["SubState"].startswith("auto-restart") or values["Result"] != "success"
    stopped = int(values["ActiveExitTimestampMonotonic"]) / 1e6
    return values["ActiveState"] in ("active", "deactivating") and now - stopped < STABLE_S


def _failure(unit: str, user: str) -> Problem:
    if found := re.fullmatch(_HEALTH_CHECK, unit):
        command = f"{'' if user else 'sudo '}podman ps --all --filter id={found[1]}"
        what, see = "has failed its health check", f"its name and status: {command}"
        return _problem("container-unhealthy", f"container {found[1]}", what, see, user)
    command = f"systemctl {'--user ' if user else ''}status {quoted(unit)}"
    return _problem(FAILED_UNIT, f"unit {unit}", "has failed", f"why: {command}", user)


def _problem(kind: str, thing: str, what: str, see: str, user: str) -> Problem:
    name = thing.partition(" ")[2]
    if not user:
        return Problem(kind, f"the {thing} {what}", f"see {see}", "critical", name)
    message, hint = f"the {thing} of the user {user} {what}", f"log in as {user}, and see {see}"
    return Problem(kind, message, hint, "critical", f"{user}/{name}")


def _started_long_ago(root: Path) -> Iterator[str]:
    """systemd makes a link at each start. Asking it about every unit would slow down a login."""
    with suppress(OSError), os.scandir(f"{root}/run/systemd/units") as entries:
        for entry in entries:
            kind, _, name = entry.name.partition(":")
            with suppress(OSError):
                if kind == "invocation" and time.time() - os.lstat(entry).st_mtime > STABLE_S:
                    yield name


def quoted(unit: str) -> str:
    """Return the name of a unit as a word for the shell."""
    return f"'{unit}'" if "\\" in unit else unit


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
