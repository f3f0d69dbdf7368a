"""Units that have failed or keep failing, and the notices that programs leave in /run/motd.d."""

from __future__ import annotations

import os
import re
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from services.lib.problems import Problem, Severity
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
        "warning",
        "start them, and then clear this report: sudo systemctl restart strake-units",
    ),
    "61-etc": ("etc-merge", "warning", "see: sudo strakectl etc diff"),
    "62-etc": ("etc-merge", "warning", "see: sudo strakectl etc diff"),
}
"""The kind, severity and hint of each file. PAM shows the files themselves at login."""

_MIN_RESTARTS, _STABLE_S = 3, 60
_LOOP_PROPERTIES = (
    "ActiveState",
    "SubState",
    "Result",
    "NRestarts",
    "ActiveExitTimestampMonotonic",
)
_PER_CLIENT = ("sshd@", "strake-metrics@", "user@", "user-runtime-dir@")
"""These have always just started when somebody logs in or asks, and are never restarted."""
_HEALTH_CHECK = r"([0-9a-f]{12})[0-9a-f]{52}(?:-[0-9a-f]+)?\.service"
"""The units in which podman runs health checks. Their names begin with the container's ID."""
_TIMEOUT_S = 10
_MAX_NOTICE_CHARACTERS = 4000


def units(root: Path) -> Iterator[Problem]:
    """Yield the failed and the looping units. Raises ProgramError if systemd does not answer."""
    if not (root / "run/systemd/system").exists():
        return
    options = ("--state=failed,activating,running,deactivating", "--plain", "--no-legend", "--full")
    settled, names = set(_started_long_ago(root)), []
    for line in systemctl.run("list-units", *options, timeout=_TIMEOUT_S).text.splitlines():
        name, _, state = line.split()[:3]
        is_suspect = state == "activating" or name not in settled
        if state == "failed":
            yield _failure(name)
        elif is_suspect and name.endswith(".service") and not name.startswith(_PER_CLIENT):
            names.append(name)
    for name, values in systemctl.show(names, _LOOP_PROPERTIES, _TIMEOUT_S).items():
        if is_looping(values, time.monotonic()):
            message = f"the unit {name} keeps failing: it was restarted {values['NRestarts']} times"
            hint = f"see why: journalctl -e -u {_quoted(name)}"
            yield Problem("unit-restarting", message, hint, "critical", name)


def is_looping(values: Mapping[str, str], now: float) -> bool:
    """Return whether a service with `Restart=` is in a crash loop, which systemd calls no failure.

    The result is the same in each phase of the loop, because an alert needs a steady condition.
    """
    if int(values.get("NRestarts") or 0) < _MIN_RESTARTS:
        return False
    if values["ActiveState"] == "activating":
        # A service may exit successfully on purpose, to be run again after a pause.
        return not values["SubState"].startswith("auto-restart") or values["Result"] != "success"
    stopped = int(values["ActiveExitTimestampMonotonic"]) / 1e6
    return values["ActiveState"] in ("active", "deactivating") and now - stopped < _STABLE_S


def _failure(unit: str) -> Problem:
    if found := re.fullmatch(_HEALTH_CHECK, unit):
        message = f"the container {found[1]} has failed its health check"
        hint = f"see its name and status: sudo podman ps --all --filter id={found[1]}"
        return Problem("container-unhealthy", message, hint, "critical", found[1])
    hint = f"see why: systemctl status {_quoted(unit)}"
    return Problem(FAILED_UNIT, f"the unit {unit} has failed", hint, "critical", unit)


def _started_long_ago(root: Path) -> Iterator[str]:
    """systemd makes a link at each start. Asking it about every unit would slow down a login."""
    with suppress(OSError), os.scandir(f"{root}/run/systemd/units") as entries:
        for entry in entries:
            kind, _, name = entry.name.partition(":")
            with suppress(OSError):
                if kind == "invocation" and time.time() - os.lstat(entry).st_mtime > _STABLE_S:
                    yield name


def _quoted(unit: str) -> str:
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
                text = " ".join(file.read(_MAX_NOTICE_CHARACTERS).split())
        except OSError:
            continue
        if text:
            yield Problem(kind, text.removesuffix("."), hint, severity, name)
