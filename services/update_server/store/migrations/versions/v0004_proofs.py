"""Schema 0004: a stage for each variant, replaced rollouts that go on, and locks that expire.

A variant is a flavor of x86-64, or another architecture. The migration leaves the new column
`by_variant` empty. The server later gives each variant the stage that the rollout was in, and
starts that stage's soak time again. A variant that was still waiting for a test on one of its own
machines gets the first stage instead.

From this schema on, only a rollback stops a rollout. A rollout that was stopped for errors or
silence therefore runs again. While those failures last, the server keeps it *on hold*, which means
that no further machine gets the version.

New columns have defaults, so that replicas of the previous version work until they are restarted.

A rollout's `brake_*` totals, and a participant's `strike`, are the failures since its last reset. A
group's `halts` are the versions that a stop or a cancellation keeps from its machines.
"""

import re
from typing import Any

import sqlalchemy as sa
from alembic import op

revision = "0004"
down_revision = "0003"

_COLUMNS: tuple[tuple[str, Any, str | None, str], ...] = (
    ("groups", sa.JSON, "[]", "earlier"),
    ("rollouts", sa.JSON, "{}", "by_variant"),
    ("rollouts", sa.Double, None, "moved_at stalled_at"),
    ("machines", sa.Double, None, "updated_at"),
    ("participants", sa.Double, None, "ran_for"),
    ("lock_groups", sa.Double, None, "expire_after"),
)
"""The new columns: table, type, default (None for a nullable column), and names."""
# `updated_at` is when a machine changed to its present version, which its events show. The events
# may have been deleted. If the machine runs the target of its last update, the earlier of
# `changed_at` (its last change of state) and `last_seen` is then used, because the update cannot
# have been later. For any other machine, the column stays NULL.
_UPDATED_AT = """UPDATE machines SET updated_at = coalesce(
    (SELECT max(e.time) FROM events e WHERE e.app_id = machines.app_id
        AND e.machine_id = machines.id AND e.version = machines.version
        AND e.kind IN ('complete', 'version-changed')),
    CASE WHEN target != version THEN NULL WHEN changed_at < last_seen THEN changed_at
        ELSE last_seen END)"""
_ROLLBACKS = """SELECT variant, count(*) FROM participants
    WHERE app_id = :app_id AND group_id = :group_id AND version = :version
        AND strike = 'rolled-back' AND resets = :resets GROUP BY variant"""


def _table(name: str, plain: str, as_json: str) -> sa.TableClause:
    """Return a table. `plain` and `as_json` are its columns' names, separated by spaces."""
    documents = (sa.column(column, sa.JSON) for column in as_json.split())
    return sa.table(name, *map(sa.column, plain.split()), *documents)


_GROUPS = _table("groups", "app_id id rollout_id", "halts proven earlier")
_ROLLOUTS = _table(
    "rollouts",
    "id app_id group_id version state note resets was_paused halted_at moved_at stalled_at"
    " brake_failed brake_rolled_back",
    "variants failed_barriers",
)


def upgrade() -> None:
    """Add the columns, and fill them from what the third schema knows."""
    for table, kind, default, names in _COLUMNS:
        for name in names.split():
            nullable = default is None
            op.add_column(table, sa.Column(name, kind(), nullable=nullable, server_default=default))
    op.execute(sa.text(_UPDATED_AT))
    conn = op.get_bind()
    for group in conn.execute(_GROUPS.select()).all():
        own = _ROLLOUTS.select().filter_by(app_id=group.app_id, group_id=group.id)
        latest = {row.version: row for row in conn.execute(own.order_by(_ROLLOUTS.c.id))}
        halts = dict(group.halts)
        for rollout in latest.values():
            if rollout.brake_rolled_back:
                _count_rollbacks(rollout)
            elif rollout.brake_failed:
                halts = _end_stop(rollout, halts)
        # Schema 0003 kept in `proven` the versions that machines could still get after a newer
        # rollout had begun. Those that have a rollout become the group's `earlier` versions.
        earlier = sorted(group.proven.keys() & latest.keys(), key=_order)
        chosen = _GROUPS.update().filter_by(app_id=group.app_id, id=group.id)
        conn.execute(chosen.values(halts=halts, earlier=earlier))


def _order(version: str) -> tuple[list[int], bool, str]:
    """Return a key that sorts versions by number, with 1.2.3-rc1 before 1.2.3."""
    release, _, prerelease = version.partition("+")[0].partition("-")
    return [int(number) for number in re.findall(r"\d+", release)], not prerelease, prerelease


def _count_rollbacks(rollout: sa.Row[Any]) -> None:
    """Add the number of rollbacks to each variant's totals."""
    key = {name: getattr(rollout, name) for name in ("app_id", "group_id", "version", "resets")}
    found = {row[0]: row[1] for row in op.get_bind().execute(sa.text(_ROLLBACKS), key)}
    variants = {
        name: {**tally, "rolled_back": found.get(name, 0)}
        for name, tally in rollout.variants.items()
    }
    _change(rollout, variants=variants)


def _end_stop(rollout: sa.Row[Any], halts: dict[str, Any]) -> dict[str, Any]:
    """End a stop for errors or silence, and return the halts that remain.

    `halts` is keyed by version. A stopped rollout may have halted its own version and its update
    barriers, and each halt names that rollout. Those halts end, except the ones for a cancellation,
    a downgrade (`back_to`) or a rollback.

    If the rollout's own version is still halted after that, the stop is not ended: the rollout and
    all halts stay as they are.
    """
    ended = [
        version
        for version, halt in halts.items()
        if halt["rollout"] == rollout.version and not halt.get("cancelled")
        if not halt.get("back_to") and "rolled back" not in halt.get("note", "")
    ]
    remaining = {version: halt for version, halt in halts.items() if version not in ended}
    if rollout.version in remaining:
        return halts
    _change(rollout, note="", failed_barriers=[])
    if rollout.state == "stopped" and rollout.was_paused:
        _change(rollout, state="paused", was_paused=False)
    elif rollout.state == "stopped":
        # Operators were told of the stop. With `stalled_at` set, the server does not announce the
        # hold that replaces the stop as a new stall.
        _change(rollout, state="running", moved_at=rollout.halted_at, stalled_at=rollout.halted_at)
    return remaining


def _change(rollout: sa.Row[Any], **values: object) -> None:
    op.get_bind().execute(_ROLLOUTS.update().filter_by(id=rollout.id).values(values))
