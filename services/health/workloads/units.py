"""Observe the units of the system's or a user's systemd as workloads.

`RECORD_UNIT` records the workloads once more while it stops, just before an update's reboot. So
while it is "deactivating", the machine may be shutting down. `CHECK_UNIT` checks the workloads in
the next boot.

`manager.time(name, event)` is 0 if the event has not happened in this boot. "InactiveExit" is when
the last start began, "ActiveEnter" when it succeeded, and "ActiveExit" when the last stop began.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterator

from services.health import enabled_units, unit_history
from services.health.service_manager import TIMEOUT_S, ServiceManager
from services.health.workloads.judge import STEADY_S, Observation, Phase
from services.lib import proc
from services.lib.machine.workloads import CHECK_UNIT, RECORD_UNIT, Kind, Workload

PROPERTIES = """
    Transient FragmentPath SourcePath BusName WantedBy RequiredBy UpheldBy Before
    Accept ActiveEnterTimestampMonotonic
""".split()
"""What this module needs beyond the usual properties of a `ServiceManager`."""

_TYPES = (".service", ".mount", ".automount", ".swap", ".socket", ".timer", ".path")
_NO_WORKLOADS = (
    *("getty@", "serial-getty@", "console-getty.", "sshd@", "user@", "user-runtime-dir@"),
    *(
        "update-",
        "locksmith-release.",
        "podman-restart.",
        "strake-health.",
        CHECK_UNIT,
        RECORD_UNIT,
    ),
)
"""Units of logins and of the update itself, and one whose containers are observed one by one."""
_BOOT_TARGETS = ("default.target", "multi-user.target")
_QUADLET_DIRECTORY = "/containers/systemd/"
_OWNERS_UNITS = "/etc/systemd/system/"
_FSTAB = "/etc/fstab"
_SAME_MOMENT_S = 2
_NOT_EXPECTED = Observation(Phase.NOT_EXPECTED)


def listed(manager: ServiceManager) -> Iterator[Workload]:
    """Yield the units that may be workloads.

    These are the units that are not inactive, the oneshot services that have succeeded at boot, and
    the units that the shutdown has just stopped. Transient units are left out, and so are jobs that
    only a timer or a path unit starts.
    """
    manager.load(_BOOT_TARGETS)
    enabled = [name for target in _BOOT_TARGETS for name in manager.related(target, "Wants")]
    manager.load(enabled)
    finished = [name for name in enabled if _is_finished_boot_job(name, manager)]
    names = [
        name
        for name in dict.fromkeys((*manager.listed, *finished, *_stopped_by_shutdown(manager)))
        if name.endswith(_TYPES) and not name.startswith(_NO_WORKLOADS)
    ]
    manager.load(names)
    for name in names:
        values = manager[name]
        triggers = manager.related(name, "TriggeredBy")
        is_scheduled_job = any(trigger.endswith((".timer", ".path")) for trigger in triggers)
        has_file = values["FragmentPath"] and values["Transient"] != "yes"
        if has_file and (_is_wanted(name, manager) or not is_scheduled_job):
            yield Workload(Kind.UNIT, name, manager.user, _source(name, manager))


def waiting_for_client(workloads: Collection[Workload], manager: ServiceManager) -> list[Workload]:
    """Return the daemons that only their socket starts, and that have not run in this boot."""
    manager.load(workload.name for workload in workloads)
    return [
        workload
        for workload in workloads
        if _is_socket_daemon(workload.name, manager)
        and not manager.time(workload.name, "InactiveExit")
    ]


def _source(name: str, manager: ServiceManager) -> str:
    """Return the owner's file that a unit is generated from, the link that enables it, or "".

    If that path still exists after the update, the owner has not removed the unit on purpose.
    """
    values = manager[name]
    if _QUADLET_DIRECTORY in values["SourcePath"] or values["SourcePath"] == _FSTAB:
        return values["SourcePath"]
    if manager.user or not values["FragmentPath"].startswith(_OWNERS_UNITS):
        return ""
    for target in manager.related(name, "WantedBy"):
        link = f"{_OWNERS_UNITS}{target}.wants/{name}"
        is_active_target = target.endswith(".target") and target in manager.listed
        # Only a target of the image counts. One of the owner's may have been started by hand, and
        # would then not start the unit at the next boot.
        is_vendors = is_active_target and manager[target]["FragmentPath"].startswith("/usr/")
        if is_vendors and os.path.exists(link):
            return link
    return ""


def observe(
    workloads: Collection[Workload], manager: ServiceManager, uid: int | None
) -> dict[Workload, Observation]:
    """Observe units of one manager. `uid` is None for the system's. Raises StrakeError."""
    manager.load(workload.name for workload in workloads)
    return {workload: _observe(workload, manager, uid) for workload in workloads}


def _observe(workload: Workload, manager: ServiceManager, uid: int | None) -> Observation:
    name = workload.name
    values = manager[name]
    started = manager.time(name, "InactiveExit")
    # A unit that is deactivating at the shutdown has run until then.
    is_stopped_by_job = values["ActiveState"] == "deactivating" and values["Job"]
    is_active = values["ActiveState"] in ("active", "reloading", "refreshing")
    if is_active or is_stopped_by_job or _has_stopped_since_record_began(name, manager):
        return _observe_running(name, manager, started)
    if values["ActiveState"] == "activating":
        return Observation(Phase.STARTING, started=started)
    if values["Job"]:
        return _NOT_EXPECTED if _waits_for_check(name, manager) else Observation(Phase.STARTING)
    if _is_finished_boot_job(name, manager):
        return Observation(Phase.RUNNING, started=started)
    cause = _why_not_loaded(workload, manager) or _why_down(workload, manager, uid)
    if cause:
        return Observation(Phase.DOWN, cause, started)
    # A socket's daemon may exit when it has no clients. Having started shows that it works.
    is_idle = started and _is_socket_daemon(name, manager)
    return Observation(Phase.RUNNING, started=started) if is_idle else _NOT_EXPECTED


def _observe_running(name: str, manager: ServiceManager, started: float) -> Observation:
    values = manager[name]
    restarts = int(values.get("NRestarts") or 0)
    has_process = name.endswith(".service") and values["SubState"] != "exited"
    # A service that starts on demand may end at any time. So it need not stay up for a while to
    # count as running, unless it has been restarted.
    is_brief = _starts_on_demand(name, manager) and not _is_socket_daemon(name, manager)
    can_crash = has_process and (restarts or not is_brief)
    since = manager.time(name, "ActiveEnter") if can_crash else None
    return Observation(Phase.RUNNING, started=started, running_since=since, restarts=restarts)


def _stopped_by_shutdown(manager: ServiceManager) -> list[str]:
    """Return units that have stopped already, such as a mount with `nofail`."""
    if manager.state(RECORD_UNIT) != "deactivating":
        return []
    starters = [name for name in manager.listed if name.endswith((".target", ".socket"))]
    manager.load(starters)
    names = [name for unit in starters for name in manager.related(unit, "Wants", "Triggers")]
    names = [name for name in names if "@." not in name]  # A template has no state.
    manager.load(names)
    return [name for name in names if _has_stopped_since_record_began(name, manager)]


def _has_stopped_since_record_began(name: str, manager: ServiceManager) -> bool:
    """Return whether a unit has stopped since the shutdown began to record the workloads.

    Units that are not ordered before the recording unit stop while the record is made.
    """
    if manager.state(RECORD_UNIT) != "deactivating":
        return False
    began = manager.time(RECORD_UNIT, "ActiveExit")
    return manager.time(name, "ActiveExit") > began - _SAME_MOMENT_S


def _is_finished_boot_job(name: str, manager: ServiceManager) -> bool:
    """Return whether an enabled oneshot service has run in this boot, and has succeeded."""
    values = manager[name]
    is_job = values.get("Type") == "oneshot" and values["RemainAfterExit"] == "no"
    has_succeeded = manager.time(name, "ExecMainExit") > 0 and values["Result"] == "success"
    return is_job and has_succeeded and _is_wanted(name, manager)


def _why_not_loaded(workload: Workload, manager: ServiceManager) -> str:
    state = manager[workload.name]["LoadState"]
    if state == "not-found" and _is_still_configured(workload):
        return f"was not loaded from {workload.source}"
    return "cannot be loaded" if state in ("bad-setting", "error") else ""


def _is_still_configured(workload: Workload) -> bool:
    if not os.path.exists(workload.source):
        return False
    if workload.source != _FSTAB:
        return True
    argv = ("findmnt", "--fstab", "--noheadings", "--mountpoint", _mount_point(workload.name))
    return proc.run(argv, check=False, timeout=TIMEOUT_S).returncode == 0


def _mount_point(unit: str) -> str:
    r"""Undo systemd's escaping of a path: `srv-my\x2ddata.mount` gives /srv/my-data."""
    path = "/" + unit.rpartition(".")[0].replace("-", "/")
    unescaped = re.sub(rb"\\x(..)", lambda escape: bytes([int(escape[1], 16)]), path.encode())
    return os.fsdecode(unescaped)


def _why_down(workload: Workload, manager: ServiceManager, uid: int | None) -> str:
    """Return why a unit is down, or "" if it is meant to be."""
    name = workload.name
    values = manager[name]
    if values["LoadState"] != "loaded":
        return ""
    events = unit_history.read(enabled_units.history_units([name], manager), uid)
    last_job = unit_history.last_job(name, events)
    if last_job and last_job.kind == "stop":
        dependency = enabled_units.stopped_along_with(name, last_job, manager, events)
        has_failed = dependency and manager.state(dependency) == "failed"
        return f"was stopped along with {dependency}, which has failed" if has_failed else ""
    if values["ActiveState"] != "inactive":
        return "has failed"
    if last_job and last_job.result == "dependency":
        return "was not started, because a unit that it needs has failed"
    return _why_inactive(workload, manager)


def _why_inactive(workload: Workload, manager: ServiceManager) -> str:
    """Return why a unit that has neither failed nor been stopped is down, or ""."""
    name = workload.name
    values = manager[name]
    is_daemon = name.endswith(".service") and values["Type"] != "oneshot"
    if manager.time(name, "Condition") and values["ConditionResult"] == "no":
        # The conditions of a unit of the release are the vendor's decision.
        is_owners = not values["FragmentPath"].startswith("/usr/")
        return "was skipped by a condition" if is_daemon and is_owners else ""
    if values["Result"] == "exec-condition" or _starts_on_demand(name, manager):
        return ""
    if manager.time(name, "InactiveExit"):
        # One that has ended without an error after running steadily has done its work.
        ran_s = manager.time(name, "ActiveExit") - manager.time(name, "ActiveEnter")
        return "has exited" if is_daemon and ran_s < STEADY_S else ""
    # The release may no longer start the target that the owner has enabled it for.
    is_enabled = workload.source.startswith(_OWNERS_UNITS) and _is_still_configured(workload)
    return "was not started" if _is_wanted(name, manager) or (is_enabled and is_daemon) else ""


def _is_socket_daemon(name: str, manager: ServiceManager) -> bool:
    """Return whether a socket starts this one process for all of its clients."""
    sockets = (unit for unit in manager.related(name, "TriggeredBy") if unit.endswith(".socket"))
    is_listening = any(
        manager.state(socket) == "active" and manager[socket]["Accept"] == "no"
        for socket in sockets
    )
    return is_listening and manager[name]["Type"] != "oneshot" and not _is_wanted(name, manager)


def _starts_on_demand(name: str, manager: ServiceManager) -> bool:
    is_activatable = manager[name].get("TriggeredBy") or manager[name].get("BusName")
    return bool(is_activatable) and not _is_wanted(name, manager)


def _is_wanted(name: str, manager: ServiceManager) -> bool:
    """Return whether a unit that is active, or about to be, pulls this one in."""
    dependents = manager.related(name, "WantedBy", "RequiredBy", "UpheldBy")
    return any(dependent in manager.listed for dependent in dependents)


def _waits_for_check(name: str, manager: ServiceManager) -> bool:
    """Return whether a unit's job is queued behind this check, as after boot-complete.target."""
    if manager.user:
        return False
    queued: set[str] = set()
    frontier = {CHECK_UNIT}
    while frontier:
        later = {other for unit in frontier for other in manager.related(unit, "Before")}
        listed_later = later & manager.listed.keys()
        manager.load(listed_later)
        frontier = {other for other in listed_later if manager[other]["Job"]} - queued
        queued |= frontier
    return name in queued
