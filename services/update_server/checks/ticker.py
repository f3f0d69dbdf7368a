"""What time does to groups: new rollouts, stages, ramps, silence, and the samples for charts.

Every replica runs a ticker. Each change is made under the group's lock, from what is stored, so it
does not matter which replica makes it.
"""

from __future__ import annotations

import logging
import time
from dataclasses import dataclass, replace

import sqlalchemy as sa

from services.update_server.checks.rewind import rewind
from services.update_server.checks.transaction import (
    load_participants,
    lock_group,
    save_group,
    save_timelines,
)
from services.update_server.context import Server
from services.update_server.errors import UnavailableError
from services.update_server.model import Group, Rollout, RolloutState
from services.update_server.policy import clock, lifecycle, widening
from services.update_server.policy import rollouts as rules
from services.update_server.policy.census import Census
from services.update_server.policy.decision import GroupState
from services.update_server.store import groups, machines, rollouts, rows, samples
from services.update_server.store.catalog import Catalogs
from services.update_server.store.census import of_share

_COUNTED = (RolloutState.PENDING, RolloutState.RUNNING, RolloutState.PAUSED, RolloutState.STOPPED)
_CENSUS_SHARE = 0.03
"""The share of its time that the database may spend on counting one stage's machines."""
_SMALL_GROUP = 20_000
_SMALL_TABLE = 150
_MAX_SILENT = 500
_SILENCE_INTERVAL = 10
_OUTAGE = 60
"""A longer time between two ticks is an outage, or a jump of the clock."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class _RecentCensus:
    rollout: Rollout
    census: Census
    due: float


class Ticker:
    """Call `tick` about once a second."""

    def __init__(self, server: Server) -> None:
        self._db, self._clock = server.db, server.clock
        self._files = server.files
        self._catalogs = Catalogs()
        self._censuses: dict[int, _RecentCensus] = {}
        self._silence_checked: dict[tuple[str, str], float] = {}
        self._sampled = 0.0
        self._analyzed = 0
        self._awake_since = self._ticked = self._clock()
        self._rewound = False
        self._last_round = self._started = self._ticked

    @property
    def listening_since(self) -> float:
        """The end of this replica's last outage. No machine is to blame for silence before it."""
        now = self._clock()
        steady = -clock.TOLERANCE <= now - self._ticked <= _OUTAGE
        return self._awake_since if steady else now

    def steady_since(self) -> float:
        """Return when the clock last jumped or this replica stalled, or 0. A start is neither."""
        since = self.listening_since
        return 0.0 if since == self._started else since

    async def tick(self) -> None:
        """Bring every group up to the present."""
        self._awake_since = self.listening_since
        if (back := self._ticked - self._clock()) > clock.TOLERANCE:
            _log.warning("the clock has gone back by %d s", back)
            self._rewound, self._silence_checked = False, {}
        self._ticked = self._clock()
        # A tick that changes nothing is not stored. Its time must not count for the next one.
        since = max(self._awake_since, min(self._last_round, self._ticked))
        self._last_round = self._ticked
        try:
            if not self._rewound:
                await rewind(self._db, self._clock)
                self._rewound = True
            async with self._db.read() as conn:
                found = (await conn.execute(groups.WITH_REVISION)).all()
            for row in found:
                await self._tick_group(rows.load(Group, row), row.revision, since)
            await self._analyze()
            current = {row.rollout_id for row in found}
            self._censuses = {key: each for key, each in self._censuses.items() if key in current}
            await self._sample()
        except UnavailableError:
            self._awake_since = self._clock()
            raise
        finally:
            self._ticked = max(self._ticked, self._clock())

    async def _tick_group(self, group: Group, revision: str, since: float) -> None:
        """Look without a lock first, because most groups have nothing to do most of the time."""
        key = group.app_id, group.id
        async with self._db.read() as conn:
            catalog = await self._catalogs.get(conn, group.app_id, revision)
            rollout = await rollouts.current(conn, group)
            counts = await machines.counts(conn, *key)
        census = None
        seen = GroupState(catalog, group, rollout, files=self._files)
        if rollout and rollout.state in _COUNTED:
            size = sum(count.machines for count in counts)
            census = await self._census(seen, rollout, size)
        busy = any(count.state in lifecycle.MAY_FALL_SILENT for count in counts)
        silent_since = self._silent_since(group) if busy else None
        moves = rollout and census and self._moves(seen, rollout, census)
        if not (moves or silent_since or rules.version_to_follow(catalog, group)):
            return
        async with self._db.write() as conn:
            locked = await lock_group(conn, self._catalogs, key, self._clock)
            if locked is None:
                return
            state, now = locked.state, self._clock()
            if silent_since:
                silent = await machines.lock_unseen(
                    conn, key, lifecycle.MAY_FALL_SILENT, silent_since, _MAX_SILENT
                )
                goals = {machine.granted_for for machine in silent}
                await load_participants(conn, [locked], [each.id for each in silent], goals)
                changes = [lifecycle.fall_silent(state, machine, now) for machine in silent]
                await machines.save(conn, zip(silent, (c.machine for c in changes), strict=True))
                await save_timelines(conn, changes)
                if len(silent) == _MAX_SILENT:
                    del self._silence_checked[key]
            latest = state.rollout
            if rollout and census and latest and _same_share(latest, rollout):
                state.files = self._files
                state.rollout = widening.tick(state, latest, census, now, since)
            await save_group(conn, locked, now)

    async def _census(self, state: GroupState, rollout: Rollout, size: int) -> Census:
        known, started = self._censuses.get(rollout.id), time.monotonic()
        if known and started < known.due and _same_share(known.rollout, rollout):
            return known.census
        async with self._db.read() as conn:
            census = await of_share(conn, state, rollout, self._clock())
        cost = time.monotonic() - started
        # The count of a small group is cheap, however long a busy host takes over it.
        small = size < _SMALL_GROUP
        due = started if small or rollout.percent >= 100 else started + cost / _CENSUS_SHARE
        self._censuses[rollout.id] = _RecentCensus(rollout, census, due)
        return census

    def _moves(self, state: GroupState, rollout: Rollout, census: Census) -> bool:
        """Return whether a tick has to be stored."""
        now, first = self._clock(), rollout.ticked_at <= rollout.stage_started_at
        # Ask what a second would do, because the time since an outage counts for nothing.
        probe = replace(rollout, ticked_at=max(now - 1, rollout.stage_started_at + 0.001))
        later = probe.ticked_at + 1
        moved = widening.tick(state, probe, census, later) != replace(rollout, ticked_at=later)
        return first or moved

    def _silent_since(self, group: Group) -> float | None:
        """Return the time since which an unseen machine is silent, if it is time to look."""
        now, timeout, key = self._clock(), group.policy.silence_timeout, (group.app_id, group.id)
        checked = self._silence_checked.get(key, 0)
        if now - timeout < self.listening_since or now - checked < min(
            timeout / 10, _SILENCE_INTERVAL
        ):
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
        if now // samples.STEP != self._sampled // samples.STEP:
            async with self._db.write() as conn:
                await samples.take(conn, now)
            self._sampled = now


def _same_share(one: Rollout, other: Rollout) -> bool:
    """Return whether the census of one state of a rollout can decide about another."""
    # A ramp's share grows all the time, and the earlier machines remain its evidence.
    climbs = one.plan.ramp is not None and max(one.percent, other.percent) < 100
    same = (one.id, one.pilots, one.soaked_at) == (other.id, other.pilots, other.soaked_at)
    return same and (climbs or one.percent == other.percent)
