"""The owner's enabled services that a dependency keeps from running. systemd calls none failed.

strake-units.service reports such units once, at the end of the boot. This check also finds those
that were enabled or stopped later, and those that keep the boot from ending.
"""

from __future__ import annotations

import os
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from services.health import system
from services.lib.machine.problems import Problem
from services.lib.systemd import systemctl

Properties = Mapping[str, str]

MAX_WAIT_S = 600
_KIND = "units-not-started"
_NOTICE = "run/motd.d/60-units"
_DIRECTORIES = ("etc/systemd/system", "run/systemd/system", "run/systemd/generator")
_NEEDS = ("Requires", "BindsTo", "Requisite")
_PROPERTIES = (
    *("LoadState", "ActiveState", "Job", "Type", "RemainAfterExit", "Result", "After", *_NEEDS),
    *("ConditionResult", "ConditionTimestampMonotonic", "InactiveExitTimestampMonotonic"),
)
_UNUSABLE = {
    "not-found": "does not exist",
    "masked": "is masked",
    "bad-setting": "is invalid",
    "error": "is invalid",
}
_MAX_DEPTH = 8


def collect(root: Path) -> Iterator[Problem]:
    """Yield a problem for each blocked service. Raises ProgramError if systemd does not answer."""
    if not (root / "run/systemd/system").exists() or not (enabled := _not_running(root)):
        return
    units = _UnitStates()
    units.load([name for pair in enabled for name in pair])
    reported = _words(root / _NOTICE)
    for service, target in enabled:
        values = units[service]
        if service in reported or not _is_down(values):
            continue
        if values.get("Job"):
            if slow := _awaited(service, units):
                cause = f"waits for {slow}, which has been starting for over ten minutes"
                hint = f"see why: systemctl status {system.quoted(slow)}"
                yield Problem(_KIND, f"the unit {service} {cause}", hint, "warning", service)
        elif units[target].get("ActiveState") == "active" and (cause := _obstacle(service, units)):
            hint = f"repair that, and run: sudo systemctl start {system.quoted(service)}"
            message = f"the unit {service} is enabled, but needs {cause}"
            yield Problem(_KIND, message, hint, "critical", service)


class _UnitStates:
    """The properties of units. systemd is asked about each unit at most once."""

    def __init__(self) -> None:
        self._known: dict[str, Properties] = {}

    def __getitem__(self, name: str) -> Properties:
        return self._known.get(name, {})

    def load(self, names: list[str]) -> None:
        if new := sorted(set(names) - self._known.keys()):
            self._known.update(systemctl.show(new, _PROPERTIES, system.TIMEOUT_S))

    def related(self, name: str, *relations: str) -> list[str]:
        """Return the units that these properties of a unit list, and load them."""
        names = [
            # systemctl quotes a name that has a backslash.
            word.strip('"').replace("\\\\", "\\")
            for relation in relations
            for word in self[name].get(relation, "").split()
        ]
        self.load(names)
        return names


def _not_running(root: Path) -> list[tuple[str, str]]:
    """Return the services without an invocation, each with a unit that wants it.

    The image's own links are left out, so that systemd is rarely asked.
    """
    found = []
    for directory in _DIRECTORIES:
        for pattern in ("*.wants/*.service", "*.requires/*.service"):
            for link in (root / directory).glob(pattern):
                invocation = root / f"run/systemd/units/invocation:{link.name}"
                if "@." in f"{link.name} {link.parent.name}" or os.path.lexists(invocation):
                    continue
                with suppress(FileNotFoundError):
                    if link.lstat().st_mtime != system.build_time(root):
                        found.append((link.name, link.parent.stem))
    return sorted(found)


def _words(path: Path) -> set[str]:
    try:
        return {word.rstrip(":,") for word in path.read_text(errors="replace").split()}
    except FileNotFoundError:
        return set()


def _is_down(values: Properties) -> bool:
    """Return whether a service is inactive, and has neither done its job nor been skipped."""
    if values.get("LoadState") != "loaded" or values["ActiveState"] != "inactive":
        return False
    if values.get("Job"):
        return True
    was_skipped = values["ConditionResult"] == "no" and values["ConditionTimestampMonotonic"] != "0"
    is_one_off = values["Type"] == "oneshot" and values["RemainAfterExit"] == "no"
    has_run = is_one_off and values["InactiveExitTimestampMonotonic"] != "0"
    return not (was_skipped or has_run or values["Result"] == "exec-condition")


def _obstacle(service: str, units: _UnitStates) -> str:
    """Return the nearest required unit that cannot be started, with the reason, or ""."""
    level = [service]
    for _ in range(_MAX_DEPTH):
        inactive = []
        for name in level:
            for needed in units.related(name, *_NEEDS):
                state = units[needed].get("ActiveState")
                if state not in ("inactive", "failed") or units[needed].get("Job"):
                    continue
                if reason := _UNUSABLE.get(units[needed]["LoadState"]):
                    return f"{needed}, which {reason}"
                if state == "failed":
                    return f"{needed}, which has failed"
                if needed.endswith(".device"):
                    return f"{needed}, which is not attached"
                if needed in units.related(name, "Requisite"):
                    return f"{needed}, which is not active"
                inactive.append(needed)
        level = sorted(set(inactive))
    return ""


def _awaited(service: str, units: _UnitStates) -> str:
    """Return the unit whose start has held up a service for `MAX_WAIT_S`, or ""."""
    latest_start = time.monotonic() - MAX_WAIT_S
    level = [service] if latest_start > 0 else []
    for _ in range(_MAX_DEPTH):
        earlier = {other for name in level for other in units.related(name, "After")}
        level = sorted(name for name in earlier if units[name].get("Job"))
        for name in level:
            started = int(units[name]["InactiveExitTimestampMonotonic"]) / 1e6
            if units[name]["ActiveState"] == "activating" and started < latest_start:
                return name
    return ""
