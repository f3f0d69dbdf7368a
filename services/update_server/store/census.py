"""The queries behind `policy.census`."""

from __future__ import annotations

import re
from typing import Any

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncConnection

from services.update_server.model import Rollout, State
from services.update_server.model.settings import REPORTED_LABELS
from services.update_server.policy import census as rules
from services.update_server.policy import shares
from services.update_server.policy.decision import GroupState
from services.update_server.store import machines, participants, schema
from services.update_server.store.database import sha256

_machine = schema.machines.c
_record = schema.participants.c
_SAME_MACHINE = (_machine.app_id == _record.app_id) & (_machine.id == _record.machine_id)
_STATUS = (
    sa.func.coalesce(_machine.state, State.GONE.value).label("state"),
    sa.func.coalesce(_machine.version, "").label("version"),
    sa.func.coalesce(_machine.reason, "").label("reason"),
)


async def of_group(conn: AsyncConnection, rollout: Rollout) -> rules.Census:
    """Count all machines of a rollout's group. Only those that have failed are read."""
    joined = schema.participants.outerjoin(schema.machines, _SAME_MACHINE & _in_group(rollout))
    failed = sa.select(*_STATUS).select_from(joined)
    failed = failed.where(
        participants.in_rollout(rollout), _record.member, _record.failure > "", ~_record.succeeded
    )
    failures = map(rules.Count._make, await conn.execute(_counted(failed.subquery())))
    counts = await machines.counts(conn, rollout.app_id, rollout.group_id)
    return rules.of_group(rollout, counts, failures)


async def of_share(
    conn: AsyncConnection, state: GroupState, rollout: Rollout, now: float
) -> rules.Census:
    """Count the machines that a rollout has reached. Below 100 %, this reads the whole group."""
    if rollout.percent >= 100:
        return await of_group(conn, rollout)
    times = rules.contact_times(rollout, state.group.policy, now)
    facts = sa.select(*_facts(conn, rollout, times))
    present = facts.select_from(
        schema.machines.outerjoin(
            schema.participants, _SAME_MACHINE & participants.in_rollout(rollout)
        )
    ).where(_in_group(rollout))
    left = facts.select_from(schema.participants.outerjoin(schema.machines, _SAME_MACHINE)).where(
        participants.in_rollout(rollout),
        _record.member,
        _machine.group_id.is_distinct_from(rollout.group_id),
    )
    found = await conn.execute(_counted(present.union_all(left).subquery()))
    cohorts = map(rules.Cohort._make, found)
    return rules.of_stage(state, rollout, cohorts, await unmatched(conn, rollout))


async def unmatched(conn: AsyncConnection, rollout: Rollout) -> tuple[str, ...]:
    """Return the entries of the canaries that match no machine of the group that is not gone."""
    if not (canaries := rollout.plan.canaries):
        return ()
    present = sa.exists().where(_in_group(rollout), _machine.state != State.GONE.value)
    found = await conn.execute(sa.select(*(present.where(_selected(name)) for name in canaries)))
    return tuple(name for name, matches in zip(canaries, found.one(), strict=True) if not matches)


def _facts(
    conn: AsyncConnection, rollout: Rollout, times: rules.ContactTimes
) -> list[sa.ColumnElement[Any]]:
    """Return the fields of a `Cohort` for a machine and its record. Either may be missing."""

    def flag(name: str, *conditions: sa.ColumnElement[bool]) -> sa.ColumnElement[bool]:
        return sa.func.coalesce(sa.and_(*conditions), sa.false(), type_=sa.Boolean).label(name)

    changed_at = sa.func.coalesce(_record.changed_at, rollout.created_at)
    after_soak = sa.false() if times.since is None else _machine.last_seen >= times.since
    return [
        sa.func.coalesce(_machine.variant, _record.variant).label("variant"),
        *_STATUS,
        flag("in_group", _in_group(rollout)),
        flag("in_share", _in_group(rollout), _in_share(conn, rollout)),
        flag("member", _record.member),
        flag("succeeded", _record.succeeded),
        sa.func.coalesce(_record.failure, "").label("failure"),
        flag(
            "granted_here",
            _machine.granted_by == rollout.group_id,
            _machine.target == rollout.version,
        ),
        flag("confirmed", after_soak, _machine.last_seen >= changed_at + times.soak),
        flag("overdue", _machine.last_seen < times.overdue_before),
        flag("is_new", changed_at >= rollout.stage_started_at),
    ]


def _counted(rows: sa.Subquery) -> sa.Select[Any]:
    return sa.select(rows, sa.func.count()).group_by(*rows.c)


def _in_group(rollout: Rollout) -> sa.ColumnElement[bool]:
    return (_machine.app_id == rollout.app_id) & (_machine.group_id == rollout.group_id)


def _in_share(conn: AsyncConnection, rollout: Rollout) -> sa.ColumnElement[bool]:
    """Return the condition of `shares.reaches`."""
    bound = shares.bound(rollout.percent)
    if bound >= shares.PLACES:
        return sa.true()
    place = sha256(conn, _machine.id + f" {rollout.cohort or rollout.version}")
    ranked = [place < bound.to_bytes(4, "big")] if bound else []
    pilots = (_machine.id == pilot for pilot in rollout.pilots.values())
    return sa.or_(sa.false(), *ranked, *pilots, *map(_selected, rollout.plan.canaries))


def _selected(canary: str) -> sa.ColumnElement[bool]:
    def like(text: sa.ColumnElement[str], pattern: str) -> sa.ColumnElement[bool]:
        return text.ilike(re.sub(r"[%_!]", r"!\g<0>", pattern).replace("*", "%"), escape="!")

    key, is_label, value = canary.partition("=")
    if not is_label:
        return like(_machine.id, canary) | like(_machine.alias, canary)
    if key.lower() in REPORTED_LABELS:
        return like(_machine[key.lower()], value)
    return like("," + _machine.labels + ",", f"*,{canary},*")
