"""The background task that moves rollouts on as time passes.

About once a second, the ticker does this for each group:

1. It starts a rollout if the group follows a channel that has a new version.
2. It marks updating machines as silent if they have not been heard from within the timeout.
3. It counts the machines of each rollout into a `Snapshot`, and widens the rollout if the count and
   the elapsed time allow that. This includes replaced rollouts that some machines still need.
4. It reports a rollout that has stalled, and raises or clears the alarm about the machines.

It also samples the machine counts for the charts. An outage of the server counts neither as a
machine's silence nor as a stage's soak time.

Every replica runs a ticker. Each change is made under the group's lock, from what is stored, so it
does not matter which replica makes it.
"""

from __future__ import annotations

import logging
import time
from collections import Counter
from dataclasses import dataclass, replace

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection

from services.update_server.checks.rewind import rewind
from services.update_server.checks.transaction import (
    LockedGroup,
    load_participants,
    lock_group,
    save_group,
    save_timelines,
)
from services.update_server.context import Server
from services.update_server.errors import UnavailableError
from services.update_server.model import Alarm, Group, Rollout, RolloutState, State
from services.update_server.policy import (
    alarm,
    clock,
    following,
    lifecycle,
    machine_counts,
    stalls,
    widening,
)
from services.update_server.policy.decision import fallbacks
from services.update_server.policy.group_state import GroupState
from services.update_server.policy.machine_counts import GroupCount, Snapshot, StateCount
from services.update_server.store import alarms, groups, machines, rollouts, rows, samples
from services.update_server.store.catalog import Catalogs
from services.update_server.store.evidence import snapshot

_COUNTED = (RolloutState.PENDING, RolloutState.RUNNING, RolloutState.PAUSED, RolloutState.STOPPED)
_COUNTING_SHARE = 0.03
"""The share of its time that the database may spend on counting one stage's machines."""
_EARLIER_INTERVAL = 10
"""The seconds between two counts of a replaced rollout. A group can have many of them."""
_SMALL_TABLE = 150
"""ANALYZE runs when the number of machines has doubled, and has grown by this many more."""
_MAX_SILENT = 500
"""The most machines of a group that one tick marks as silent."""
_SILENCE_INTERVAL = 10
"""The most seconds between two searches for a group's silent machines."""
_OUTAGE = 60
"""A longer time between two ticks is an outage, or a jump of the clock."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class _Recent:
    """A rollout's last count of machines, which is reused until the time `due`."""

    snapshot: Snapshot
    due: float


class Ticker:
    """Call `tick` about once a second."""

    def __init__(self, server: Server) -> None:
        self._db = server.db
        self._clock = server.clock
        self._files = server.files
        self._catalogs = Catalogs()
        self._recent: dict[int, _Recent] = {}
        """The last count of each rollout, by its ID."""
        self._counted: set[int] = set()
        """The rollouts that this tick has looked at. The counts of the others are dropped."""
        self._silence_checked: dict[tuple[str, str], float] = {}
        """When each group was last searched for silent machines."""
        self._alarms_counted: dict[tuple[str, str], tuple[tuple[Alarm, ...], float]] = {}
        """Each group's suspected alarms, and when their machines are counted again."""
        self._sampled = 0.0
        self._analyzed = 0
        """The number of machines at PostgreSQL's last ANALYZE."""
        self._rewound = False
        """Whether stored times in the future have been corrected since the clock last went back."""
        self._started = self._clock()
        self._awake_since = self._started
        """When the last outage or jump of the clock ended, or else when the replica started."""
        self._last_round = self._started
        """When the last tick began."""
        self._ticked = self._started
        """When the last tick ended, or when the running one began."""

    @property
    def listening_since(self) -> float:
        """The time since which this replica has run without an outage or a jump of the clock.

        A machine could not have been heard before that time, so its silence counts only from then.
        If the last tick was too long ago, or seems to be in the future, the result is now.
        """
        now = self._clock()
        steady = -clock.TOLERANCE <= now - self._ticked <= _OUTAGE
        return self._awake_since if steady else now

    def steady_since(self) -> float:
        """Return when the clock last jumped or this replica last stalled, or 0 if neither has.

        One machine tests an update barrier before the others get it, and must run the release for a
        soak time. A jump of the clock would make that time seem to be over, so it counts only from
        the time returned here. A restart of the server should not begin the soak again. So unlike
        `listening_since`, this returns 0 for a replica that has run steadily since its start.
        """
        since = self.listening_since
        return 0.0 if since == self._started else since

    async def tick(self) -> None:
        """Bring every group up to the present."""
        self._awake_since = self.listening_since
        seconds_back = self._ticked - self._clock()
        if seconds_back > clock.TOLERANCE:
            _log.warning("the clock has gone back by %d s", seconds_back)
            self._rewound = False
            self._silence_checked = {}
            self._recent = {}
            self._alarms_counted = {}
        self._ticked = self._clock()
        # A rollout's soak advances by the time since its stored `ticked_at`, but only ticks that
        # change something are stored. After a pause of an hour, `ticked_at` may be an hour old, and
        # that hour is no soak time. So time counts only from `since`: the start of the previous
        # tick, or the end of an outage if that is later.
        since = max(self._awake_since, min(self._last_round, self._ticked))
        self._last_round = self._ticked
        try:
            if not self._rewound:
                await rewind(self._db, self._clock)
                self._rewound = True
            async with self._db.read() as conn:
                group_rows = (await conn.execute(groups.WITH_REVISION)).all()
            for row in group_rows:
                await self._tick_group(rows.load(Group, row), row.revision, since)
            await self._analyze()
            self._recent = {key: kept for key, kept in self._recent.items() if key in self._counted}
            self._counted = set()
            await self._sample()
        except UnavailableError:
            self._awake_since = self._clock()
            raise
        finally:
            self._ticked = max(self._ticked, self._clock())

    async def _tick_group(self, group: Group, revision: str, since: float) -> None:
        """Bring one group up to the present. Time before `since` does not count as soak time.

        Most groups have nothing to do most of the time. So the tick is first tried on a copy that
        is read without a lock, and is repeated under the lock only if it changes something.
        """
        key = group.app_id, group.id
        async with self._db.read() as conn:
            catalog = await self._catalogs.get(conn, group.app_id, revision)
            rollout = await rollouts.current(conn, group)
            counts = await machines.counts(conn, *key)
            unlocked = GroupState(catalog, group, rollout, files=self._files)
            unlocked.earlier = await rollouts.latest_of(
                conn, group, _wanted_earlier(unlocked, counts)
            )
        counted = await self._count_rollouts(unlocked, counts)
        has_updating_machines = any(count.state in lifecycle.MAY_FALL_SILENT for count in counts)
        silent_since = self._silent_since(group) if has_updating_machines else None
        before = unlocked.rollout, dict(unlocked.earlier)
        self._advance(unlocked, counted, counts, self._clock(), since)
        await self._watch_versions(unlocked, counts)
        has_changed = (unlocked.rollout, unlocked.earlier) != before or unlocked.group != group
        if not (has_changed or silent_since or following.version_to_follow(catalog, group)):
            return
        async with self._db.write() as conn:
            locked = await lock_group(conn, self._catalogs, key, self._clock)
            if locked is None:
                return
            state = locked.state
            now = self._clock()
            if silent_since:
                await self._mark_silent(conn, locked, silent_since, now)
            # With no machine IDs, this loads only the earlier rollouts.
            await load_participants(conn, [locked], (), unlocked.earlier)
            state.files = self._files
            self._advance(state, counted, counts, now, since)
            # The alarms are not counted again under the lock.
            state.group = replace(
                state.group,
                outdated_since=unlocked.group.outdated_since,
                alarms=unlocked.group.alarms,
            )
            await save_group(conn, locked, now)
            await alarms.announce(conn, locked.group, state.group)
            if locked.rollout:
                await rollouts.announce_stall(conn, state, locked.rollout, now)

    async def _count_rollouts(
        self, state: GroupState, counts: list[StateCount]
    ) -> list[tuple[GroupCount, Snapshot]]:
        """Count the machines of each rollout that is unfinished, or that a machine still needs."""
        counted = []
        for rollout in filter(None, (*state.earlier.values(), state.rollout)):
            group_count = machine_counts.of_group(rollout, counts)
            if rollout.state in _COUNTED or machine_counts.is_wanted(rollout, group_count):
                counted.append((group_count, await self._snapshot(state, rollout)))
        return counted

    async def _watch_versions(self, state: GroupState, counts: list[StateCount]) -> None:
        """Bring the alarms of `state.group` up to date.

        Their machines are counted at once if the alarms concern other versions than before, or
        if the group is small, and otherwise within `_COUNTING_SHARE` of the time.
        """
        group = state.group
        now = self._clock()
        started = time.monotonic()
        versions: Counter[str] = Counter()
        for count in counts:
            if count.state != State.GONE:
                versions[count.version] += count.machines
        state.group = replace(group, outdated_since=alarm.outdated_since(state, versions, now))
        suspects = tuple(alarm.suspects(state, versions, now))
        last_suspects, due = self._alarms_counted.get((group.app_id, group.id), ((), 0.0))
        if not suspects:
            state.group = replace(state.group, alarms=())
        elif suspects != last_suspects or now >= due or versions.total() < rollouts.RECOUNTED_GROUP:
            async with self._db.read() as conn:
                confirmed = await alarms.confirmed(conn, state, suspects, now)
            state.group = replace(state.group, alarms=confirmed)
            due = now + (time.monotonic() - started) / _COUNTING_SHARE
        self._alarms_counted[group.app_id, group.id] = suspects, due

    async def _mark_silent(
        self, conn: AsyncConnection, locked: LockedGroup, unseen_since: float, now: float
    ) -> None:
        """Mark a group's updating machines as silent if they were last seen before a time."""
        key = locked.group.app_id, locked.group.id
        silent = await machines.lock_unseen(
            conn, key, lifecycle.MAY_FALL_SILENT, unseen_since, _MAX_SILENT
        )
        # Load each machine's record in the rollout of the version that it was updating to.
        versions = {machine.granted_for for machine in silent}
        await load_participants(conn, [locked], [machine.id for machine in silent], versions)
        changes = [lifecycle.fall_silent(locked.state, machine, now) for machine in silent]
        await machines.save(conn, zip(silent, (change.machine for change in changes), strict=True))
        await save_timelines(conn, changes)
        if len(silent) == _MAX_SILENT:  # There may be more, so the next tick looks again.
            del self._silence_checked[key]

    def _advance(
        self,
        state: GroupState,
        counted: list[tuple[GroupCount, Snapshot]],
        counts: list[StateCount],
        now: float,
        since: float,
    ) -> None:
        """Widen the counted rollouts in `state`, and check whether the current one has stalled."""
        state.steady_since = self.steady_since()
        for group_count, rollout_snapshot in counted:
            rollout = state.rollout_of(rollout_snapshot.rollout.version)
            if rollout and widening.can_use(rollout_snapshot, rollout):
                state.put(widening.tick(state, rollout, group_count, rollout_snapshot, now, since))
        if current := state.rollout:
            of_current = (
                rollout_snapshot
                for _, rollout_snapshot in counted
                if rollout_snapshot.rollout.id == current.id
            )
            group_count = machine_counts.of_group(current, counts)
            rollout_snapshot = next(of_current, Snapshot(current))
            state.rollout = stalls.watch(state, current, group_count, rollout_snapshot, now)

    async def _snapshot(self, state: GroupState, rollout: Rollout) -> Snapshot:
        """Return a count of a rollout's machines, which may be reused from an earlier tick.

        The slower a count is, the longer it is reused: one that took 0.3 s is kept for 10 s, so
        that counting takes `_COUNTING_SHARE` of the time. If a group has three earlier rollouts,
        each of their counts is kept three times as long, and at least for `_EARLIER_INTERVAL`. A
        count is not reused once its rollout has entered another stage.
        """
        recent = self._recent.get(rollout.id)
        now = self._clock()
        started = time.monotonic()
        if not (recent and now < recent.due and widening.can_use(recent.snapshot, rollout)):
            async with self._db.read() as conn:
                fresh = await snapshot(conn, state, rollout, now)
            reuse_s = (time.monotonic() - started) / _COUNTING_SHARE
            if rollout is not state.rollout:
                reuse_s = max(reuse_s * len(state.earlier), _EARLIER_INTERVAL)
            recent = _Recent(fresh, now + reuse_s)
            self._recent[rollout.id] = recent
        self._counted.add(rollout.id)
        return recent.snapshot

    def _silent_since(self, group: Group) -> float | None:
        """Return a cutoff: an updating machine that was last seen before that time is silent.

        Return None if the group is not to be searched for silent machines now. That is so if it was
        searched a moment ago, or if the server had an outage within the group's timeout.
        """
        now = self._clock()
        timeout = group.policy.silence_timeout
        key = (group.app_id, group.id)
        checked = self._silence_checked.get(key, 0)
        had_outage = now - timeout < self.listening_since
        is_due = now - checked >= min(timeout / 10, _SILENCE_INTERVAL)
        if had_outage or not is_due:
            return None
        self._silence_checked[key] = now
        return now - timeout

    async def _analyze(self) -> None:
        """Renew PostgreSQL's plans as the fleet grows. Autovacuum can be a minute late."""
        if self._db.engine.dialect.name != "postgresql":
            return
        async with self._db.write() as conn:
            total = await machines.total(conn)
            if total > 2 * self._analyzed + _SMALL_TABLE:
                await conn.execute(sa.text("ANALYZE (SKIP_LOCKED) machines, events, participants"))
                self._analyzed = total

    async def _sample(self) -> None:
        now = self._clock()
        is_new_step = now // samples.STEP != self._sampled // samples.STEP
        if is_new_step:
            async with self._db.write() as conn:
                await samples.take(conn, now)
            self._sampled = now


def _wanted_earlier(state: GroupState, counts: list[StateCount]) -> set[str]:
    """Return the versions of the earlier rollouts that some machine could still get."""
    present = [count for count in counts if count.state != State.GONE]
    # `EXEMPT` are the reasons of machines that no rollout is meant for, such as pinned ones.
    running = {count.version for count in present if count.reason not in machine_counts.EXEMPT}
    wanted = {version for current in running for version in fallbacks(state, current)}
    return wanted & set(state.group.earlier)
