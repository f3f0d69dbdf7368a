"""Schema 0005: the groups' alarms, the machines' pins, and pauses that belong to a version.

Before this schema, a rollout inherited the pause of the one that it replaced. A rollout that is
paused stays so. The versions whose pause it has inherited are halted, so that the channel's return
to one of them does not release it.

A server that has machines gets `open_access`, because they may send no credential with their
downloads and reboot locks.

New columns have defaults, so that replicas of the previous version work until they are restarted.
"""

import itertools

import sqlalchemy as sa
from alembic import op

revision = "0005"
down_revision = "0004"

_COLUMNS = (
    ("applications", "open_access", sa.Boolean(), sa.false()),
    ("groups", "outdated_since", sa.JSON(), "{}"),
    ("groups", "alarms", sa.JSON(), "[]"),
    ("machines", "pin", sa.Text(), ""),
)
_OPEN = """UPDATE applications SET open_access = TRUE WHERE signed
    AND (EXISTS (SELECT 1 FROM machines) OR EXISTS (SELECT 1 FROM lock_groups))"""
_NEWEST_FIRST = """SELECT version, state, was_paused, halted_at, created_at FROM rollouts
    WHERE app_id = :app_id AND group_id = :id ORDER BY id DESC"""
_GROUPS = sa.table(
    "groups",
    sa.column("app_id"),
    sa.column("id"),
    sa.column("halts", sa.JSON),
    sa.column("earlier", sa.JSON),
)


def upgrade() -> None:
    """Add the columns, and turn inherited pauses into halts."""
    for table, name, kind, default in _COLUMNS:
        op.add_column(table, sa.Column(name, kind, nullable=False, server_default=default))
    op.execute(sa.text(_OPEN))
    conn = op.get_bind()
    for group in conn.execute(_GROUPS.select()).all():
        key = {"app_id": group.app_id, "id": group.id}
        rollouts = conn.execute(sa.text(_NEWEST_FIRST), key).all()
        paused = list(itertools.takewhile(lambda r: r.was_paused or r.state == "paused", rollouts))
        halts = {
            old.version: {
                "rollout": old.version,
                "time": old.halted_at or old.created_at,
                "paused": True,
            }
            for old in paused[1:]
            if old.version not in (paused[0].version, *group.earlier)
        }
        conn.execute(_GROUPS.update().filter_by(**key).values(halts=halts | group.halts))
