"""Follows the dependencies of a unit, to name the one that keeps it from starting.

For example, web.service requires db.service, which requires data.mount. If that mount has failed,
`obstacle` returns "data.mount, which has failed" for web.service.
"""

from __future__ import annotations

import time

from services.health.service_manager import ServiceManager

MAX_WAIT_S = 600
NEEDS = ("Requires", "BindsTo", "Requisite")
UNUSABLE = {
    "not-found": "does not exist",
    "masked": "is masked",
    "bad-setting": "is invalid",
    "error": "is invalid",
}
"""What is wrong with a unit, by its LoadState."""
_MAX_DEPTH = 8


def obstacle(name: str, manager: ServiceManager) -> str:
    """Return the nearest required unit that cannot be started, with the reason, or ""."""
    level = [name]
    for _ in range(_MAX_DEPTH):
        pairs = [
            (unit, needed)
            for unit in level
            for needed in manager.related(unit, *NEEDS)
            if manager.state(needed) in ("inactive", "failed")
        ]
        manager.load(needed for _, needed in pairs)
        for unit, needed in pairs:
            is_requisite = needed in manager.related(unit, "Requisite")
            if reason := _why_unavailable(needed, manager, is_requisite=is_requisite):
                return f"{needed}, which {reason}"
        level = sorted({needed for _, needed in pairs})
    return ""


def _why_unavailable(name: str, manager: ServiceManager, *, is_requisite: bool) -> str:
    """Return why a required unit cannot be started, or "" if nothing is known against it.

    An inactive unit is normally fine, because systemd starts it along with the unit that requires
    it. `Requisite=` does not start it, so with `is_requisite` it has to be active already.
    """
    values = manager[name]
    if values.get("ActiveState") not in ("inactive", "failed"):
        return ""
    if name.endswith(".device"):
        return "is not attached"
    if values.get("Job"):
        return ""  # systemd has already queued a job for it.
    if values["LoadState"] in UNUSABLE:
        return UNUSABLE[values["LoadState"]]
    if values["ActiveState"] == "failed":
        return "has failed"
    if has_failed_assertion(name, manager):
        return "has failed an assertion"
    return "is not active" if is_requisite else ""


def has_failed_assertion(name: str, manager: ServiceManager) -> bool:
    """Return whether a setting such as `AssertPathExists=` has refused the last start."""
    return manager[name].get("AssertResult") == "no" and manager.time(name, "Assert") > 0


def awaited(name: str, manager: ServiceManager) -> str:
    """Return the unit whose slow start holds up the unit `name`, or "" if there is none.

    The search follows `After=` through the units that have a pending job. It ends at a unit that
    has been activating for more than `MAX_WAIT_S`.
    """
    latest_start = time.monotonic() - MAX_WAIT_S
    # The monotonic clock starts at boot. Soon after the boot, no start can be that old.
    level = [name] if latest_start > 0 else []
    for _ in range(_MAX_DEPTH):
        earlier = {other for unit in level for other in manager.related(unit, "After")}
        pending = [
            unit for unit in earlier if unit in manager.listed and manager.state(unit) != "active"
        ]
        manager.load(pending)
        level = sorted(unit for unit in pending if manager[unit].get("Job"))
        for unit in level:
            is_starting = manager[unit]["ActiveState"] == "activating"
            # "InactiveExit" is the time at which the start began.
            if is_starting and manager.time(unit, "InactiveExit") < latest_start:
                return unit
    return ""
