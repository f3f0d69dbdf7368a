"""Finds the enabled units that do not run, although systemd does not list them as failed.

A unit is *down* if it is enabled and inactive, and has neither done its job nor been skipped by a
condition. A unit that is down is a problem until it runs, unless the owner has stopped it. The
cause only decides the message and the severity.

For example, web.service is enabled and requires db.service. If db fails at boot, web is down, and
"needs db.service, which has failed". Once db runs, web is still down: it "was not started, because
a unit that it needs was not available". The problem ends with `systemctl start web`.

The service of an active timer, path unit or socket is meant to be inactive. It is a problem while
something would keep it from starting.

The *wanted* units are the enabled ones that the caller wants checked.

`manager[name]` has a unit's properties from `systemctl show`. `manager.time(name, event)` is the
time of an event, or 0 if it has not happened in this boot: "InactiveExit" is when the last start
began, "ActiveExit" when the last stop began, and "InactiveEnter" when that stop ended. A name with
"@." is a template, which has no state and is skipped.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import NamedTuple

from services.health import dependencies, system, unit_history
from services.health.service_manager import ServiceManager
from services.health.unit_history import UnitEvent
from services.lib.machine.problems import Problem, Severity

KIND = "units-not-started"

_BOUND_TO = ("BindsTo", "StopPropagatedFrom")
_STOPPED_WITH = (*_BOUND_TO, "Requires", "Requisite", "PartOf")
"""The relations by which a stop job of another unit also stops a unit.

With those in `_BOUND_TO`, the unit also stops if the other unit ends by itself.
"""
_DAEMON_TYPES = ("forking", "notify", "notify-reload")
_EXITED = "1"
"""The ExecMainCode of a process that exited and was not killed. It is "0" if none has ended."""
_SAME_MOMENT_S = 1.0


class _Cause(NamedTuple):
    """Why a unit is down.

    Attributes:
        text: the rest of a message that begins with "UNIT is enabled, but".
        needs_repair: whether the owner has to repair something before the unit can start.
    """

    text: str
    severity: Severity = "critical"
    needs_repair: bool = False


def down(wanted: Collection[str], manager: ServiceManager) -> list[str]:
    """Return those of the wanted units that are down, and are not about to be started."""
    manager.load(wanted)
    names = {manager[name]["Id"] for name in wanted if _is_down(name, manager)}
    return sorted(names)


def waiting(wanted: Collection[str], manager: ServiceManager) -> Iterator[Problem]:
    """Yield a problem for each wanted unit that is queued behind a unit whose start hangs."""
    manager.load(wanted)
    for name in sorted(wanted):
        is_queued = manager[name].get("ActiveState") == "inactive" and manager[name].get("Job")
        if is_queued and (slow := dependencies.awaited(name, manager)):
            what = f"waits for {slow}, which has been starting for over ten minutes"
            hint = f"see why: {manager.command('status', slow)}"
            yield system.unit_problem(KIND, name, what, hint, manager.user, "warning")


def history_units(names: Iterable[str], manager: ServiceManager) -> set[str]:
    """Return the units whose events `judge` needs."""
    return {unit for name in names for unit in (name, *manager.related(name, *_STOPPED_WITH))}


def judge(
    names: Iterable[str],
    manager: ServiceManager,
    events: Sequence[UnitEvent],
    in_cycles: Collection[str] = (),
) -> Iterator[Problem]:
    """Yield a problem for each unit that is down, unless the owner has stopped it.

    `names` are the units that are down, and `events` is their history from the journal. `in_cycles`
    has the units that systemd left out at boot, to break an ordering cycle.
    """
    for name in names:
        if not (cause := _cause(name, manager, events, is_in_cycle=name in in_cycles)):
            continue
        hint = "repair that, and start it" if cause.needs_repair else "start it"
        hint += f", or disable it if you do not want it: {manager.command('start', name)}"
        what = f"is enabled, but {cause.text}"
        yield system.unit_problem(KIND, name, what, hint, manager.user, cause.severity)


def failed_stops(manager: ServiceManager, uid: int | None = None) -> Iterator[Problem]:
    """Yield the services that failed while they stopped, unless the owner has stopped them."""
    if not (names := system.failed_while_stopping(manager)):
        return
    events = unit_history.read(history_units(names, manager), uid)
    for name in names:
        last = unit_history.last_job(name, events)
        had_stop_job = last is not None and last.kind == "stop"
        if not had_stop_job or stopped_along_with(name, last, manager, events):
            yield system.failure(name, manager)


def blocked_jobs(triggers: Collection[str], manager: ServiceManager) -> Iterator[Problem]:
    """Yield the services that active timers, path units and sockets cannot start."""
    # backup.timer usually starts backup.service, so one request to systemd fetches both.
    namesakes = (f"{trigger.rpartition('.')[0]}.service" for trigger in triggers)
    manager.load((*triggers, *(name for name in namesakes if "@." not in name)))
    for trigger in sorted(triggers):
        for name in manager.related(trigger, "Triggers"):
            if "@." not in name and manager[name].get("ActiveState") == "inactive":
                yield from _blocked_job(name, trigger, manager)


def _blocked_job(name: str, trigger: str, manager: ServiceManager) -> Iterator[Problem]:
    """Yield a problem if `trigger` cannot start the inactive service `name`, or never will.

    A timer with only `OnUnitActiveSec=1h` counts from the last run of its service. If the service
    has never run, that timer never fires.
    """
    was_triggered = manager[trigger].get("LastTriggerUSecMonotonic", "0") != "0"
    if cause := _obstacle(name, manager):
        what = f"cannot be started by {trigger}: it {cause.text}"
        hint = "repair that, and run it"
    elif manager[trigger].get("SubState") == "elapsed" and not was_triggered:
        if "OnUnit" not in manager[trigger].get("TimersMonotonic", ""):
            return
        what = f"is never started by {trigger}, which only counts from the last run"
        hint = "add OnBootSec= to the timer, and run it once"
    else:
        return
    hint += f": {manager.command('start', name)}"
    severity: Severity = "critical" if was_triggered else "warning"
    yield system.unit_problem(KIND, name, what, hint, manager.user, severity)


def _is_down(name: str, manager: ServiceManager) -> bool:
    """Return whether a unit is inactive without a good reason, and no start of it is queued."""
    values = manager[name]
    if values.get("ActiveState") != "inactive" or values["LoadState"] == "masked":
        return False
    starts_on_demand = any(
        manager.state(trigger) == "active" for trigger in manager.related(name, "TriggeredBy")
    )
    was_skipped = values["ConditionResult"] == "no" and manager.time(name, "Condition") > 0
    is_one_off = values.get("Type") == "oneshot" and values["RemainAfterExit"] == "no"
    has_run = is_one_off and manager.time(name, "InactiveExit") > 0
    was_skipped_by_command = values.get("Result") == "exec-condition"  # That is ExecCondition=.
    is_excused = was_skipped or was_skipped_by_command or has_run
    is_queued = bool(values.get("Job"))
    return not (is_queued or starts_on_demand or is_excused)


def _cause(
    name: str, manager: ServiceManager, events: Sequence[UnitEvent], *, is_in_cycle: bool
) -> _Cause | None:
    """Return why a unit is down, or None if that is no problem."""
    # The unit's last start or stop job in the journal. It is None if there was no job in this boot,
    # but also if the journal has been vacuumed.
    last = unit_history.last_job(name, events)
    has_run = manager.time(name, "InactiveExit") > 0
    if last is not None and last.kind == "start":
        # Nobody has stopped the unit. It has either ended by itself, or could not be started.
        if last.result == "done" and has_run:
            return _ended_by_itself(name, manager)
        return _obstacle(name, manager) or _refused(last)
    if last is not None or has_run:
        # The unit was stopped. That is a problem only if a dependency did it, not the owner.
        other = stopped_along_with(name, last, manager, events)
        return _stopped_by(other, name, manager) if other else None
    # Nothing has tried to start the unit in this boot.
    if is_in_cycle:
        text = "systemd left it out to break an ordering cycle; see `journalctl -b -g cycle`"
        return _Cause(text, needs_repair=True)
    return _obstacle(name, manager) or _Cause("has not been started", "warning")


def _obstacle(name: str, manager: ServiceManager) -> _Cause | None:
    """Return what would keep a unit from starting now."""
    if manager[name]["LoadState"] == "masked":
        return None  # That is how the owner turns a unit off.
    text = _why_unable_to_start(name, manager)
    return _Cause(text, needs_repair=True) if text else None


def _why_unable_to_start(name: str, manager: ServiceManager) -> str:
    if text := dependencies.UNUSABLE.get(manager[name]["LoadState"], ""):
        return text
    if needed := dependencies.obstacle(name, manager):
        return f"needs {needed}"
    if dependencies.has_failed_assertion(name, manager):
        return "has failed an assertion, such as AssertPathExists="
    for started in manager.related(name, "Triggers"):
        if "@." not in started and manager[started]["LoadState"] != "loaded":
            return f"needs {started}, which cannot be loaded"
    return ""


def _refused(start: UnitEvent) -> _Cause:
    if start.result == "dependency":
        return _Cause("was not started, because a unit that it needs was not available")
    return _Cause("its last start failed")


def _ended_by_itself(name: str, manager: ServiceManager) -> _Cause | None:
    """Return why a unit that nobody has stopped is down, or None if it has done its job.

    Many scripts run as simple services, so a quick and successful exit is no problem.
    """
    values = manager[name]
    if not name.endswith(".service"):
        return None  # For example, a swap unit ends without a job when the owner runs `swapoff`.
    if values["ExecMainCode"] not in ("0", _EXITED):
        return _Cause(f"was ended by the signal {values['ExecMainStatus']}")
    if values["ExecMainStatus"] != "0":
        return _Cause(f"has exited with the status {values['ExecMainStatus']}")
    # These types usually mark a daemon. But the unit of every container has Type=notify with
    # NotifyAccess=all, even if it runs a short script, so that combination does not count.
    is_daemon = values["Type"] in _DAEMON_TYPES and values["NotifyAccess"] != "all"
    run_time = manager.time(name, "InactiveEnter") - manager.time(name, "InactiveExit")
    if is_daemon or run_time >= system.STABLE_S:
        return _Cause("has exited; if it is meant to, give it Type=oneshot", "warning")
    return None


def stopped_along_with(
    name: str, stop: UnitEvent | None, manager: ServiceManager, events: Sequence[UnitEvent]
) -> str:
    """Return the dependency that has stopped a unit, or "" if the owner has."""
    needed = manager.related(name, *_STOPPED_WITH)
    bound = manager.related(name, *_BOUND_TO)
    if stop:
        recorded = unit_history.stopped_along_with(stop, events, needed=needed, bound=bound)
        if recorded:
            return recorded
    # The journal cannot always tell: it has no entries about devices, and `stop` is None if it was
    # vacuumed. A dependency is then taken for the cause if it began to stop while this unit was
    # stopping, give or take `_SAME_MOMENT_S`.
    unrecorded = [other for other in needed if stop is None or other.endswith(".device")]
    manager.load(unrecorded)
    earliest = manager.time(name, "ActiveExit") - _SAME_MOMENT_S
    latest = manager.time(name, "InactiveEnter") + _SAME_MOMENT_S
    times = {other: manager.time(other, "ActiveExit") for other in unrecorded}
    return next((other for other, at in times.items() if at and earliest <= at <= latest), "")


def _stopped_by(other: str, name: str, manager: ServiceManager) -> _Cause | None:
    """Return the cause for the unit `name`, which was stopped along with its dependency `other`.

    If `other` is no longer inactive, `name` was left behind, which is critical. While `other` is
    inactive too, it is only a warning, unless something keeps `name` from starting.
    """
    is_back = manager.state(other) != "inactive"
    if other.endswith(".target") and not is_back:
        return None  # The owner has stopped the whole group.
    text = f"was stopped along with {other}"
    return _obstacle(name, manager) or _Cause(text, "critical" if is_back else "warning")
