"""The queries that count a rollout's machines, and that find those for which it waits.

`snapshot` joins each machine with its row of `participants`, which holds its outcome in the
rollout. It computes the facts that matter for a stage, such as the machine's state and how long it
has run the version, and counts the machines with the same facts together as one `MachineCount`. So
a group of any size gives few rows, which `policy.evidence` then judges.

Each condition here repeats a rule of `policy` in SQL.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection

from services.lib.release import flavors
from services.update_server.model import (
    BUSY,
    FAILURES,
    UNDER_WAY,
    MachineRecord,
    Reason,
    Rollout,
    State,
    same_version,
)
from services.update_server.policy import machine_counts, shares, stages
from services.update_server.policy.group_state import GroupState
from services.update_server.policy.rollouts import needs
from services.update_server.store import canaries, machines, participants, schema
from services.update_server.store.database import sha256

_machine = schema.machines.c
_record = schema.participants.c
_SAME_MACHINE = (_machine.app_id == _record.app_id) & (_machine.id == _record.machine_id)
_Condition = sa.ColumnElement[bool]


async def of_group(conn: AsyncConnection, rollout: Rollout) -> machine_counts.GroupCount:
    """Count all machines of a rollout's group, without reading them."""
    return machine_counts.of_group(
        rollout, await machines.counts(conn, rollout.app_id, rollout.group_id)
    )


async def snapshot(
    conn: AsyncConnection, state: GroupState, rollout: Rollout, now: float
) -> machine_counts.Snapshot:
    """Count a rollout's machines.

    While some machines may still wait for a stage, all machines are counted, and the count is
    *complete*. After that, only failures can affect the rollout, so only failed machines are read.
    """
    counts = await machines.counts(conn, rollout.app_id, rollout.group_id)
    is_complete = machine_counts.needs_complete_count(
        rollout, machine_counts.of_group(rollout, counts)
    )
    facts = sa.select(*_facts(conn, state, rollout, counts, now))
    recorded = facts.select_from(schema.participants.outerjoin(schema.machines, _SAME_MACHINE))
    recorded = recorded.where(participants.in_rollout(rollout))
    # A complete count has the group's machines, and the records of those that have left it.
    if is_complete:
        own_record = _SAME_MACHINE & participants.in_rollout(rollout)
        present = facts.select_from(schema.machines.outerjoin(schema.participants, own_record))
        departed = recorded.where(_machine.group_id.is_distinct_from(rollout.group_id))
        rows = present.where(_in_group(rollout)).union_all(departed).subquery()
    else:
        # This means "has a failure", in a form that can use the index on `failure`.
        rows = recorded.where(_record.failure > "").subquery()
    grouped = await conn.execute(sa.select(rows, sa.func.count()).group_by(*rows.c))
    unmatched_canaries = await unmatched(conn, rollout) if is_complete else ()
    by_facts = [machine_counts.MachineCount._make(row) for row in grouped]
    waits = await _reboot_waits(conn, rollout, counts, now)
    return machine_counts.Snapshot(rollout, by_facts, unmatched_canaries, is_complete, waits)


async def _reboot_waits(
    conn: AsyncConnection, rollout: Rollout, counts: Sequence[machine_counts.StateCount], now: float
) -> frozenset[str]:
    """Return the reasons that machines seen within a day give for putting off their reboot.

    The set also has "" if a machine that gives no such reason has taken a step of its update within
    the last hour.
    """
    older = {c.version for c in counts if c.state in UNDER_WAY and needs(rollout, c.version)}
    if not older:
        return frozenset()
    puts_off = (_machine.reason == Reason.MACHINE.value) & (
        _machine.last_seen >= now - machine_counts.DAY
    )
    has_begun = _machine.state.in_(sorted(BUSY)) & (
        _machine.changed_at >= now - machine_counts.HOUR
    )
    texts = sa.select(sa.case((puts_off, _machine.reason_text), else_="")).where(
        _in_group(rollout),
        _machine.version.in_(sorted(older)),
        _machine.state.in_(sorted(UNDER_WAY)),
        puts_off | has_begun,
    )
    return frozenset(await conn.scalars(texts.distinct()))


async def unmatched(conn: AsyncConnection, rollout: Rollout) -> tuple[str, ...]:
    """Return the entries of the canaries that match no machine of the group."""
    if not (entries := rollout.plan.canaries):
        return ()
    any_machine = sa.exists().where(_in_group(rollout))
    tests = (any_machine.where(canaries.matches(entry)) for entry in entries)
    answers = (await conn.execute(sa.select(*tests))).one()
    return tuple(entry for entry, matches in zip(entries, answers, strict=True) if not matches)


async def awaited(
    conn: AsyncConnection, state: GroupState, rollout: Rollout, now: float, most: int
) -> list[MachineRecord]:
    """Return up to `most` machines that a rollout waits for, to name them in its progress.

    They are all of one kind: the first that has any machine, among the kinds of `_blocking_kinds`
    or `_pending_kinds`. If none has, they are the overdue machines that need the version.
    """
    counts = await machines.counts(conn, rollout.app_id, rollout.group_id)
    older = sorted({count.version for count in counts if needs(rollout, count.version)})
    needs_version = _machine.version.in_(older) & _machine.reason.not_in(machine_counts.EXEMPT)
    overdue = _machine.last_seen < machine_counts.overdue_before(state.group.policy, now)
    has_vanished = _has_updated(rollout, counts) & overdue
    if rollout.stuck or any(stage.hold for stage in rollout.by_variant.values()):
        kinds = _blocking_kinds(rollout, needs_version, overdue, has_vanished)
    else:
        kinds = _pending_kinds(conn, rollout, needs_version, has_vanished)
    granted_first = (sa.case((_granted(rollout), 0), else_=1), _machine.alias, _machine.id)
    for kind in (*kinds, needs_version & overdue):
        if found := await machines.find(conn, _in_group(rollout) & kind, granted_first, most):
            return found
    return []


def _blocking_kinds(
    rollout: Rollout, needs_version: _Condition, overdue: _Condition, has_vanished: _Condition
) -> list[_Condition]:
    """Return the one kind of machines for which a rollout is stuck, or a variant is on hold.

    These machines need the version and have a strike. If the rollout is stuck, the kind also has
    the overdue ones that have installed the version or run it.
    """
    has_strike = sa.exists().where(
        _SAME_MACHINE,
        participants.in_rollout(rollout),
        _record.resets == rollout.resets,
        _record.strike.in_(sorted(FAILURES)),
    )
    has_failed = needs_version & has_strike
    if not rollout.stuck:
        return [has_failed]
    has_installed = needs_version & _granted(rollout) & _machine.installed_in.is_not(None)
    return [has_failed | (has_installed & overdue) | has_vanished]


def _pending_kinds(
    conn: AsyncConnection, rollout: Rollout, needs_version: _Condition, has_vanished: _Condition
) -> list[_Condition]:
    """Return the kinds of machines that a rollout waits for when nothing blocks it.

    1. The machines that need the version, and have a grant or are let in by the stage.
    2. Overdue machines that have updated, if some updated machines have not soaked yet.
    """
    # With either of these reasons, the server has told the machine to wait for other machines.
    has_place: _Condition = _machine.reason.not_in((Reason.STAGE, Reason.UNPROVEN))
    if rollout.percent < 100 or rollout.evidence:
        has_place &= _in_share(conn, rollout, _counted_as(_machine.variant))
    is_present = _machine.state != State.GONE.value
    kinds: list[_Condition] = [needs_version & (_granted(rollout) | has_place) & is_present]
    if any(counts.updated > counts.proofs for counts in rollout.evidence.values()):
        kinds.append(has_vanished)
    return kinds


def _facts(
    conn: AsyncConnection,
    state: GroupState,
    rollout: Rollout,
    counts: Sequence[machine_counts.StateCount],
    now: float,
) -> list[sa.ColumnElement[Any]]:
    """Return the fields of a `MachineCount` for a machine and its record.

    They come from an outer join. A machine that was never granted the version has no record, and a
    deleted machine has only its record.
    """

    def flag(name: str, *conditions: _Condition) -> _Condition:
        """Return a column that is true if all conditions are, and false in place of NULL."""
        return sa.func.coalesce(sa.and_(*conditions), sa.false(), type_=sa.Boolean).label(name)

    def rounded(seconds: Any, steps: Sequence[float], default: float) -> sa.ColumnElement[Any]:
        """Round `seconds` down to one of the ascending `steps`, or else return `default`."""
        cases = ((seconds >= step, float(step)) for step in reversed(steps))
        return sa.cast(sa.case(*cases, else_=float(default)), sa.Double)

    variant = _counted_as(sa.func.coalesce(_machine.variant, _record.variant))
    running_for = _machine.last_seen - _machine.updated_at
    soaked_for = sa.case((_has_updated(rollout, counts), running_for), else_=_record.ran_for)
    # A reset starts a new round. A strike from an earlier round does not count.
    is_of_this_round = sa.func.coalesce(_record.resets, 0) == rollout.resets
    # `member` becomes false when an operator deletes the machine.
    is_deleted = _machine.id.is_(None) & ~_record.member
    # The IDs of the machines that test an update barrier, a release that cannot be skipped.
    testers = [trial.pilot for trial in rollout.barriers if not trial.passed]
    return [
        variant.label("variant"),
        sa.func.coalesce(_machine.state, State.GONE.value).label("state"),
        sa.func.coalesce(_machine.version, "").label("version"),
        sa.func.coalesce(_machine.reason, "").label("reason"),
        flag("in_group", _in_group(rollout)),
        flag("in_share", _in_group(rollout), _in_share(conn, rollout, variant)),
        flag("is_canary", _in_group(rollout), canaries.is_canary(rollout)),
        flag("has_record", _record.machine_id.is_not(None)),
        flag("succeeded", _record.succeeded),
        sa.func.coalesce(_record.failure, "").label("failure"),
        sa.func.coalesce(sa.case((is_of_this_round, _record.strike)), "").label("strike"),
        flag("forgiven", ~is_of_this_round | is_deleted),
        flag("granted", _granted(rollout)),
        flag("installed", _machine.installed_in.is_not(None)),
        rounded(soaked_for, machine_counts.soaks(rollout), default=-1).label("soaked_for"),
        flag(
            "overdue", _machine.last_seen < machine_counts.overdue_before(state.group.policy, now)
        ),
        rounded(now - _record.changed_at, machine_counts.AGES, default=0).label("age"),
        sa.case((_machine.id.in_(testers), _machine.id), else_="").label("barrier_tester"),
    ]


def _in_group(rollout: Rollout) -> _Condition:
    return (_machine.app_id == rollout.app_id) & (_machine.group_id == rollout.group_id)


def _granted(rollout: Rollout) -> _Condition:
    return (_machine.granted_by == rollout.group_id) & (_machine.granted_for == rollout.version)


def _has_updated(rollout: Rollout, counts: Sequence[machine_counts.StateCount]) -> _Condition:
    """Return the condition that a machine runs the version, and came to it by an update."""
    # Machines can report one version in several ways, such as 1.2.3 and 1.2.3+build5.
    spellings = {c.version for c in counts if same_version(c.version, rollout.version)}
    # In a downgrade, only the machines that came to the version after the rollout began count. One
    # that updated to it long ago, and never left it, has not tested the downgrade.
    earliest = rollout.created_at if rollout.plan.downgrade else 0
    runs = _machine.version.in_(sorted({rollout.version, *spellings}))
    return runs & (_machine.updated_at >= earliest)


def _counted_as(variant: sa.ColumnElement[str]) -> sa.ColumnElement[str]:
    """Return a variant's name. A machine that reports none has the lean flavor."""
    return sa.func.coalesce(sa.func.nullif(variant, ""), flavors.LEAN)


def _in_share(
    conn: AsyncConnection, rollout: Rollout, variant: sa.ColumnElement[str]
) -> _Condition:
    """Return the condition that the share of a machine's variant includes the machine.

    The first four bytes of a hash of the machine's ID and the version put all machines in an order.
    A share of 10 % has the machines in the first tenth of that range, and the canaries.
    """
    # For a hotfix, `cohort` is the release whose rollout it continues, in the same order.
    rank_hash = sha256(conn, _machine.id + f" {rollout.cohort or rollout.version}")

    def in_share_of(name: str) -> _Condition:
        bound = shares.bound(stages.of_variant(rollout, name).percent)
        if bound >= shares.PLACES:
            return sa.true()
        return rank_hash < bound.to_bytes(4, "big") if bound else sa.false()

    # `cleared` lists the variants that have left their first stage.
    known = sorted({*rollout.by_variant, *(rollout.cleared or ())})
    of_known = (sa.and_(variant == name, in_share_of(name)) for name in known)
    # All variants that the rollout does not know yet have the same share, which "" stands for.
    of_others = sa.and_(variant.not_in(known), in_share_of(""))
    return sa.or_(of_others, *of_known, canaries.is_canary(rollout))
