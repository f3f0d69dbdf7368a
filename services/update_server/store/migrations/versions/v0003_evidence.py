"""Count evidence by variant, and remember plans, proven versions, revocations and moves.

New columns have defaults, so that replicas of the previous version work until they are restarted.
"""

import re
from typing import Any

import sqlalchemy as sa
from alembic import op

revision = "0003"
down_revision = "0002"

_COLUMNS: tuple[tuple[str, Any, str | None, str], ...] = (
    ("groups", sa.JSON, "{}", "last_plan proven"),
    ("rollouts", sa.JSON, "{}", "variants evidence pilots"),
    ("rollouts", sa.JSON, "[]", "unmatched vacancies barriers"),
    ("rollouts", sa.JSON, None, "cleared"),
    ("rollouts", sa.Double, None, "soaked_at"),
    ("rollouts", sa.Text, "", "cohort"),
    ("machines", sa.Text, "", "variant left_version"),
    ("participants", sa.Text, "default", "variant"),
    ("strays", sa.Text, "", "version variant"),
)
_SAME_MACHINE = "m.app_id = participants.app_id AND m.id = participants.machine_id"
_STATEMENTS = (
    """UPDATE machines SET variant = CASE
        WHEN lower(board) LIKE 'aarch64%' OR lower(board) LIKE 'arm64%' THEN 'arm64'
        WHEN board LIKE '%-metal' THEN 'metal'
        WHEN board LIKE '%-default' THEN 'default'
        ELSE '' END
    WHERE board != ''""",
    f"""UPDATE participants SET variant = (SELECT variant FROM machines m WHERE {_SAME_MACHINE})
    WHERE EXISTS (SELECT 1 FROM machines m WHERE {_SAME_MACHINE} AND m.variant != '')""",
    "INSERT INTO lineage VALUES (1, 0, '', 0, FALSE, 0, 0, 0)",
)


def upgrade() -> None:
    """Add the tables and columns, and fill them from what the second schema knows."""
    for table, kind, default, names in _COLUMNS:
        for name in names.split():
            nullable = default is None
            op.add_column(table, sa.Column(name, kind(), nullable=nullable, server_default=default))
    op.create_table(
        "lineage",
        sa.Column("id", sa.Integer(), nullable=False, autoincrement=False),
        sa.Column("loaded_at", sa.Double(), nullable=False),
        sa.Column("moved_to", sa.Text(), nullable=False),
        sa.Column("first_audit_id", sa.BigInteger(), nullable=False),
        sa.Column("pause_new_groups", sa.Boolean(), nullable=False),
        sa.Column("restored_at", sa.Double(), nullable=False),
        sa.Column("heard_until", sa.Double(), nullable=False),
        sa.Column("lost_at", sa.Double(), nullable=False),
        sa.PrimaryKeyConstraint("id", name="pk_lineage"),
    )
    revocations = op.create_table(
        "revocations",
        sa.Column("id", sa.Text(), nullable=False),
        sa.PrimaryKeyConstraint("id", name="pk_revocations"),
    )
    for statement in _STATEMENTS:
        op.execute(sa.text(statement))
    op.bulk_insert(revocations, [{"id": name} for name in sorted(_revoked())])
    _remember_rollouts(_count_variants())


def _table(name: str, plain: str, as_json: str) -> sa.TableClause:
    documents = (sa.column(column, sa.JSON) for column in as_json.split())
    return sa.table(name, *map(sa.column, plain.split()), *documents)


def _numbers(version: str) -> list[int]:
    return [int(number) for number in re.findall(r"\d+", version)]


def _revoked() -> set[str]:
    audit = _table("audit", "action target", "details")
    actions = ("token.revoked", "user.deleted", "webhook.deleted")
    entries = op.get_bind().execute(audit.select().where(audit.c.action.in_(actions)))
    return {name for entry in entries for name in entry.details.get("tokens", [entry.target])}


def _count_variants() -> dict[int, dict[str, dict[str, int]]]:
    """Store and return the tallies of the latest rollout of each version."""
    conn = op.get_bind()
    rollouts = _table("rollouts", "id", "variants")
    query = """SELECT r.id, p.variant, count(*), count(*) FILTER (WHERE p.succeeded),
            count(*) FILTER (WHERE p.strike != '' AND p.resets = r.resets)
        FROM rollouts r JOIN participants p USING (app_id, group_id, version)
        WHERE r.id IN (SELECT max(id) FROM rollouts GROUP BY app_id, group_id, version)
        GROUP BY r.id, p.variant"""
    tallies: dict[int, dict[str, dict[str, int]]] = {}
    counts: Any = conn.execute(sa.text(query)).all()
    for rollout_id, variant, granted, succeeded, failed in counts:
        tally = {"granted": granted, "succeeded": succeeded, "failed": failed}
        tallies.setdefault(rollout_id, {})[variant] = tally
    for rollout_id, found in tallies.items():
        conn.execute(rollouts.update().where(rollouts.c.id == rollout_id).values(variants=found))
    return tallies


def _remember_rollouts(tallies: dict[int, dict[str, dict[str, int]]]) -> None:
    """Give each group its last forward plan, its finished versions, and its way back."""
    conn = op.get_bind()
    groups = _table("groups", "app_id id rollout_id followed", "halts last_plan proven")
    rollouts = _table("rollouts", "id app_id group_id version state created_at", "plan")
    for group in conn.execute(groups.select()).all():
        plan: dict[str, Any] = {}
        proven: dict[str, Any] = {}
        halts = dict(group.halts)
        own = rollouts.select().filter_by(app_id=group.app_id, group_id=group.id)
        for rollout in conn.execute(own.order_by(rollouts.c.id)).all():
            is_current = rollout.id == group.rollout_id
            proven = {v: p for v, p in proven.items() if _numbers(v) < _numbers(rollout.version)}
            if rollout.plan.get("downgrade"):
                if is_current and group.followed not in (None, rollout.version, *halts):
                    halts[group.followed] = {
                        "rollout": group.followed,
                        "time": rollout.created_at,
                        "cancelled": True,
                        "back_to": rollout.version,
                    }
            else:
                plan = rollout.plan
            if rollout.state == "finished" and not is_current and rollout.version not in halts:
                counts = tallies.get(rollout.id, {}).items()
                proven[rollout.version] = {
                    "cleared": [name for name, tally in counts if tally["succeeded"]],
                    "failed": [name for name, tally in counts if not tally["succeeded"]],
                    "soak": max(
                        (s["soak"] for s in rollout.plan.get("stages", [])[:-1]), default=0
                    ),
                }
        chosen = groups.update().filter_by(app_id=group.app_id, id=group.id)
        conn.execute(chosen.values(last_plan=plan, proven=proven, halts=halts))
