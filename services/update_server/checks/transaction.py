"""Handle a batch of machines' requests in one database transaction.

`Batch.run` locks the groups and then the machines that the requests name, and loads their state. It
applies each request to that state in memory, with `lifecycle.handle`, and writes what changed.

The number of SQL statements depends on the groups in a batch. It depends neither on the number of
requests nor on the size of the groups.

An update's outcome is counted in the group that granted the update, which is the machine's
`granted_by`. If a machine has since moved from the group `test` to `prod`, the batch needs the lock
of `test` too. It raises `MoreGroupsError`, and the caller starts again.

Within that group, the outcome is counted in a rollout. A `Participant` is the record of one machine
in one version's rollout. Suppose that the group rolls out 403.0.0, which requires 402.0.0 first.
The machine's `target` is then 402.0.0, and its `granted_for` is 403.0.0.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection

from services.update_server.auth.roles import Caller, Role
from services.update_server.checks.admission import Admission
from services.update_server.model import Event, Group, MachineRecord, Participant, Report, Rollout
from services.update_server.model.files import ServedFiles
from services.update_server.policy import lifecycle
from services.update_server.policy.change import Change
from services.update_server.policy.decision import Decision, fallbacks, poll_interval
from services.update_server.policy.group_state import GroupState
from services.update_server.store import (
    audit,
    groups,
    machines,
    participants,
    rollouts,
    schema,
    strays,
)
from services.update_server.store.catalog import Catalogs


class Submission(NamedTuple):
    """A report, and the owner of the machine credential that its request had."""

    report: Report
    credential: Caller | None = None


class Answer(NamedTuple):
    """The result of a stored report.

    `interval` is the number of seconds until the machine should check again. If the report had no
    update check, `decision` is None and `interval` is 0.
    """

    decision: Decision | None
    interval: int


class Refusal(enum.Enum):
    """Why a report was not stored."""

    UNKNOWN_APPLICATION = enum.auto()
    UNKNOWN_GROUP = enum.auto()
    NO_MACHINE_ID = enum.auto()
    NO_CREDENTIAL = enum.auto()
    TOO_MANY_NEW_MACHINES = enum.auto()


class MoreGroupsError(Exception):
    """Machines have left groups that the transaction must have locked first."""

    def __init__(self, keys: set[tuple[str, str]]) -> None:
        self.keys = keys


@dataclass(frozen=True, slots=True)
class LockedGroup:
    """A group's `state`, which the policy changes.

    The other fields are what the database has, so that `save_group` writes only the differences.
    """

    state: GroupState
    group: Group
    rollout: Rollout | None
    downloads: int
    reboots: int
    earlier: dict[str, Rollout] = field(default_factory=dict)
    participants: dict[tuple[str, str], Participant] = field(default_factory=dict)


async def lock_group(
    conn: AsyncConnection, catalogs: Catalogs, key: tuple[str, str], clock: Callable[[], float]
) -> LockedGroup | None:
    """Lock a group and load its state, or return None if there is no such group.

    `key` is the pair of the application's ID and the group's. If the group's channel has a new
    version, this also starts its rollout.
    """
    found = await groups.try_lock(conn, *key)
    if found is None:
        return None
    group, revision = found
    now = clock()
    state = GroupState(
        await catalogs.get(conn, group.app_id, revision),
        group,
        await rollouts.current(conn, group),
        await groups.usage(conn, group, now),
    )
    await rollouts.follow(conn, state, now)
    usage = state.usage
    return LockedGroup(state, state.group, state.rollout, usage.downloads, usage.reboots)


async def load_participants(
    conn: AsyncConnection,
    locked: Sequence[LockedGroup],
    ids: Collection[str],
    versions: Collection[str],
) -> None:
    """Load into locked groups what they need to count the updates of the machines `ids`.

    That is each machine's `Participant` for the groups' current rollouts and for `versions`, and
    each group's latest rollout of those versions. All groups must belong to one application.
    """
    by_id = {group.group.id: group for group in locked}
    current = {group.rollout.version for group in locked if group.rollout}
    for record in await participants.load(conn, locked[0].group.app_id, ids, {*current, *versions}):
        if group := by_id.get(record.group_id):
            key = record.version, record.machine_id
            group.participants[key] = record
            group.state.participants[key] = record
    for group in locked:
        others = [version for version in versions if not group.state.rollout_of(version)]
        latest = await rollouts.latest_of(conn, group.group, others)
        group.earlier.update(latest)
        group.state.earlier.update(latest)


async def save_group(conn: AsyncConnection, locked: LockedGroup, now: float) -> None:
    """Store what the policy did to a group, its rollouts and its grants."""
    state = locked.state
    await groups.save(conn, locked.group, state.group)
    await rollouts.save(conn, locked.rollout, state.rollout)
    for version, rollout in state.earlier.items():
        await rollouts.save(conn, locked.earlier[version], rollout)
    stored = locked.participants
    await participants.save(
        conn, (new for key, new in state.participants.items() if new is not stored.get(key))
    )
    downloads = state.usage.downloads - locked.downloads
    reboots = state.usage.reboots - locked.reboots
    if downloads or reboots:
        await groups.add_grants(conn, state.group, downloads, reboots, now)


async def save_timelines(conn: AsyncConnection, changes: Sequence[Change]) -> None:
    """Store the new events, and put the alarms into the audit log, which triggers webhooks."""
    await machines.add_events(conn, (event for change in changes for event in change.events))
    for change in changes:
        for event in change.alarms:
            await audit.record(
                conn,
                audit.SERVER,
                f"machine.{event.kind}",
                app_id=event.app_id,
                group_id=event.group_id,
                target=event.machine_id,
                details={
                    "alias": change.machine.alias,
                    "version": event.target,
                    "error_code": event.error_code,
                    "reason": event.detail,
                },
            )


class Batch:
    """The work of one transaction."""

    def __init__(
        self,
        conn: AsyncConnection,
        catalogs: Catalogs,
        admission: Admission,
        clock: Callable[[], float],
        files: ServedFiles,
    ) -> None:
        self._files = files
        self._conn = conn
        self._catalogs = catalogs
        self._admission = admission
        self._clock = clock
        self._groups: dict[tuple[str, str], LockedGroup | Refusal] = {}
        self._stored: dict[tuple[str, str], MachineRecord] = {}
        """The machines as the database has them, by application and ID."""
        self._machines: dict[tuple[str, str], MachineRecord] = {}
        """The machines as the requests so far have left them."""
        self._event_ids: set[tuple[str, str, str]] = set()
        self._changes: list[Change] = []
        self._strays: dict[strays.Problem, list[tuple[Report, str]]] = {}
        """The requests that name an unknown group or share an ID, each with an explanation."""

    async def run(
        self, submissions: Sequence[Submission], more_groups: Collection[tuple[str, str]] = ()
    ) -> list[Answer | Refusal]:
        """Handle the reports in order, and return their results.

        Raises:
            MoreGroupsError: nothing was done. Try again in a new transaction, with those groups.
        """
        reports = [submission.report for submission in submissions]
        await self._lock_groups(
            {*more_groups, *((report.app_id, report.group_id) for report in reports)}
        )
        await self._lock_machines(reports)
        now = self._clock()
        results = [self._handle(submission, now) for submission in submissions]
        pairs = ((self._stored.get(key), new) for key, new in sorted(self._machines.items()))
        await machines.save(self._conn, pairs)
        await save_timelines(self._conn, self._changes)
        for locked in self._groups.values():
            if isinstance(locked, LockedGroup):
                await save_group(self._conn, locked, now)
        for problem, stray_reports in sorted(self._strays.items()):
            await strays.note(self._conn, problem, stray_reports, now)
        return results

    async def _lock_groups(self, keys: Iterable[tuple[str, str]]) -> None:
        """Lock the groups, and note a `Refusal` in the place of each one that does not exist."""
        # The applications are read only if a group is missing, to tell the two refusals apart.
        applications: set[str] | None = None
        # Every replica locks in the same order, so they cannot deadlock.
        for key in sorted(keys):
            locked = await lock_group(self._conn, self._catalogs, key, self._clock)
            if locked:
                locked.state.files = self._files
            elif applications is None:
                applications = set(await self._conn.scalars(sa.select(schema.applications.c.id)))
            app_id, _ = key
            is_app_known = app_id in (applications or ())
            refusal = Refusal.UNKNOWN_GROUP if is_app_known else Refusal.UNKNOWN_APPLICATION
            self._groups[key] = locked or refusal

    async def _lock_machines(self, reports: Sequence[Report]) -> None:
        """Lock the machines that have sent reports, and load what handling those will need."""
        locked = [group for group in self._groups.values() if isinstance(group, LockedGroup)]
        for app_id in sorted({group.group.app_id for group in locked}):
            app_reports = [report for report in reports if report.app_id == app_id]
            by_id = await machines.lock(
                self._conn, app_id, {report.machine_id for report in app_reports}
            )
            self._stored.update({(app_id, machine.id): machine for machine in by_id.values()})
            app_groups = [group for group in locked if group.group.app_id == app_id]
            await self._load_counts(
                app_groups, [(by_id.get(report.machine_id), report) for report in app_reports]
            )
            sent_events = {
                (report.machine_id, event.event_id)
                for report in app_reports
                for event in report.events
                if event.event_id
            }
            stored_events = await machines.stored_events(self._conn, app_id, sent_events)
            self._event_ids.update((app_id, *pair) for pair in stored_events)

    async def _load_counts(
        self, locked: Sequence[LockedGroup], requests: Sequence[tuple[MachineRecord | None, Report]]
    ) -> None:
        """Load the rollouts and the participants that handling the requests may read or change.

        Each request is a machine's stored record, or None for a new machine, with its report.
        Rollouts and participants are loaded by version, for these versions:

        - those that a report names in its pin or in an event;
        - the one that an operator has ordered for a machine;
        - the `target` and `granted_for` of an update that a request may end;
        - the `fallbacks`, which a machine gets if it cannot have the current rollout's version;
        - the one that a machine ran until now, if an earlier rollout of it goes on, together with
          the one that the machine reports now.

        Raises:
            MoreGroupsError: a machine's group, or the one that granted its update, is not locked.
        """
        group_ids, versions = _named_by(requests)
        versions |= _alternatives(locked, requests)
        app_id = locked[0].group.app_id
        packages = locked[0].state.catalog.packages
        if missing := {(app_id, name) for name in group_ids} - self._groups.keys():
            raise MoreGroupsError(missing)
        granted = {machine.granted_for for machine, _ in requests if machine}
        # Machines can send any text as a version. Only those that exist, or were granted, are
        # loaded.
        existing = {name for name in versions if name and (name in packages or name in granted)}
        await load_participants(
            self._conn, locked, {report.machine_id for _, report in requests}, existing
        )

    def _handle(self, submission: Submission, now: float) -> Answer | Refusal:
        """Refuse one report, or apply it to the state in memory."""
        report = submission.report
        locked = self._groups[report.app_id, report.group_id]
        if isinstance(locked, Refusal):
            if locked is Refusal.UNKNOWN_GROUP and report.machine_id:
                detail = f"there is no group {report.group_id}"
                self._strays.setdefault(strays.Problem.UNKNOWN_GROUP, []).append((report, detail))
            return locked
        state = locked.state
        key = (report.app_id, report.machine_id)
        machine = self._machines.get(key) or self._stored.get(key)
        # A request that names another group than before moves the machine. It needs the credential
        # of the old group too, or anyone who knows a machine's ID could take it out of that group.
        old_group = self._state(report.app_id, machine.group_id) if machine else None
        if not (_may_act(submission, state) and _may_act(submission, old_group)):
            return Refusal.NO_CREDENTIAL
        if not report.machine_id:
            return Refusal.NO_MACHINE_ID
        if machine is None and not self._admission.admit(report.address, now):
            return Refusal.TOO_MANY_NEW_MACHINES
        if report.events:
            new = tuple(event for event in report.events if self._is_new(key, event))
            report = replace(report, events=new)
        origin = self._granting_group(submission, machine)
        change = lifecycle.handle(state, machine, report, now, origin)
        self._machines[key] = change.machine
        self._changes.append(change)
        # `clones` is a sentence that says why several machines seem to share this ID, or is empty.
        if change.clones:
            self._strays.setdefault(strays.Problem.SHARED_ID, []).append((report, change.clones))
        if change.decision is None:
            return Answer(decision=None, interval=0)
        return Answer(
            change.decision, poll_interval(state.group, change.machine, change.decision, now)
        )

    def _granting_group(
        self, submission: Submission, machine: MachineRecord | None
    ) -> GroupState | None:
        """Return the group that granted a machine's update, if the request has its credential."""
        if not (machine and machine.granted_by):
            return None
        origin = self._state(submission.report.app_id, machine.granted_by)
        return origin if _may_act(submission, origin) else None

    def _state(self, app_id: str, group_id: str) -> GroupState | None:
        locked = self._groups.get((app_id, group_id))
        return locked.state if isinstance(locked, LockedGroup) else None

    def _is_new(self, key: tuple[str, str], event: Event) -> bool:
        """Return whether an event arrives for the first time, and remember it."""
        repeated = bool(event.event_id) and (*key, event.event_id) in self._event_ids
        self._event_ids.add((*key, event.event_id))
        return not repeated


def _named_by(
    requests: Sequence[tuple[MachineRecord | None, Report]],
) -> tuple[set[str], set[str | None]]:
    """Return the IDs of the groups, and the versions, that the requests and their machines name."""
    group_ids = set()
    versions: set[str | None] = set()
    for machine, report in requests:
        versions.add(report.pin)
        versions.update(event.target for event in report.events)
        if machine:
            group_ids.add(machine.group_id)
            versions.add(machine.ordered_version)
            # If the request may end an update, the outcome counts in the granting group.
            if lifecycle.may_have_outcome(machine, report):
                group_ids.add(machine.granted_by)
                versions.update((machine.granted_for, machine.target))
    return group_ids, versions


def _alternatives(
    locked: Sequence[LockedGroup], requests: Sequence[tuple[MachineRecord | None, Report]]
) -> set[str | None]:
    """Return the machines' fallbacks, and their versions where an earlier rollout goes on."""
    versions: set[str | None] = set()
    running = {report.version for _, report in requests}
    running.update(machine.version for machine, _ in requests if machine)
    for group in locked:
        versions.update(*(fallbacks(group.state, version) for version in running))
        for machine, report in requests:
            if machine and machine.version in group.group.earlier:
                versions.update((machine.version, report.version))
    return versions


def _may_act(submission: Submission, state: GroupState | None) -> bool:
    """Return whether a request has the credential that a group requires, if it requires one."""
    if state is None or not state.group.require_credential:
        return True
    caller = submission.credential
    group = state.group
    return caller is not None and caller.has(Role.MACHINE, group.app_id, group.id)
