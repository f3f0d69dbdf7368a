"""The tables. A change here needs a migration in `migrations/versions`; a test compares the two.

The fields of most tables are explained at their records in `model`. A dated *base* in a comment is
a version of our sources, as CHANGELOG.md names it.
"""

from __future__ import annotations

from typing import Any

import sqlalchemy as sa

metadata = sa.MetaData(
    naming_convention={
        "pk": "pk_%(table_name)s",
        "fk": "fk_%(table_name)s_%(referred_table_name)s",
        "uq": "uq_%(table_name)s_%(column_0_N_name)s",
        "ix": "ix_%(table_name)s_%(column_0_N_name)s",
    }
)

_Type = Any
_Column = sa.Column[Any]


def _key(name: str, kind: _Type = sa.Text) -> _Column:
    return sa.Column(name, kind, primary_key=True, autoincrement=False)


def _serial() -> _Column:
    # SQLite numbers only a column whose type is exactly INTEGER.
    return sa.Column("id", sa.BigInteger().with_variant(sa.Integer, "sqlite"), primary_key=True)


def _required(kind: _Type, *names: str) -> list[_Column]:
    return [sa.Column(name, kind, nullable=False) for name in names]


def _default(kind: _Type, value: object, *names: str) -> list[_Column]:
    return [sa.Column(name, kind, nullable=False, default=value) for name in names]


def _optional(kind: _Type, *names: str) -> list[_Column]:
    return [sa.Column(name, kind) for name in names]


def _of_application() -> sa.ForeignKeyConstraint:
    return sa.ForeignKeyConstraint(["app_id"], ["applications.id"], ondelete="CASCADE")


def _of_group() -> sa.ForeignKeyConstraint:
    return sa.ForeignKeyConstraint(
        ["app_id", "group_id"], ["groups.app_id", "groups.id"], ondelete="CASCADE"
    )


applications = sa.Table(
    "applications",
    metadata,
    _key("id"),
    *_default(sa.Text, "", "label", "description", "problem"),
    *_default(sa.Boolean, False, "signed", "open_access"),
    # `revision` changes whenever the application's packages or channels do. Replicas keep those in
    # memory, and see from `revision` when to load them again.
    *_default(sa.Text, "", "revision"),
    # The hash of the repository's TUF root, and the version of the newest snapshot that was stored.
    # A replica that has read an older snapshot of the same repository stores nothing.
    *_default(sa.Text, "", "root_digest"),
    *_default(sa.BigInteger, 0, "snapshot"),
)

packages = sa.Table(
    "packages",
    metadata,
    _key("app_id"),
    _key("version"),
    *_default(sa.Text, "", "url", "name", "sha1", "sha256", "metadata_signature"),
    *_default(sa.Text, "", "release_notes"),
    *_default(sa.BigInteger, 0, "size", "metadata_size"),
    *_default(sa.JSON, {}, "offers"),
    *_required(sa.Double, "created_at"),
    _of_application(),
)

channels = sa.Table(
    "channels",
    metadata,
    _key("app_id"),
    _key("name"),
    *_optional(sa.Text, "version"),
    *_default(sa.Text, "", "source"),
    *_default(sa.Boolean, False, "publish"),
    _of_application(),
)

groups = sa.Table(
    "groups",
    metadata,
    _key("app_id"),
    _key("id"),
    *_required(sa.Text, "channel"),
    *_default(sa.Text, "", "label"),
    *_default(sa.JSON, {}, "policy"),
    *_default(sa.Boolean, False, "require_credential"),
    *_optional(sa.Double, "paused_at"),
    *_optional(sa.BigInteger, "rollout_id"),
    *_optional(sa.Text, "followed"),
    *_default(sa.JSON, {}, "halts", "last_plan", "outdated_since"),
    *_default(sa.JSON, [], "earlier", "alarms"),
    # Last used by base 2027-01-04. Replicas up to base 2027-01-05 still select this column.
    *_default(sa.JSON, {}, "proven"),
    _of_application(),
)

# Each column is a field of `model.Rollout`, which has the details.
rollouts = sa.Table(
    "rollouts",
    metadata,
    _serial(),
    *_required(sa.Text, "app_id", "group_id", "version", "state", "created_by", "note"),
    *_required(sa.JSON, "plan"),
    *_optional(sa.Text, "approved_by"),
    # `ticked_at` is when `elapsed` was last updated. A machine that failed before `retry_before`
    # may try again. `moved_at` is the time of the last progress.
    *_required(sa.Double, "created_at", "stage_started_at", "ticked_at", "retry_before"),
    *_optional(sa.Double, "halted_at", "ended_at", "moved_at", "stalled_at"),
    # The stage of each variant (a flavor or an architecture). `percent`, `elapsed` and `stage` are
    # those of the variant that has come furthest.
    *_required(sa.JSON, "by_variant"),
    *_required(sa.Double, "percent", "elapsed"),
    *_required(sa.Integer, "stage", "members", "updated"),
    # These count machines. The `brake_` counts begin at the last of the operator's `resets`, and
    # decide whether the rollout stops.
    *_required(sa.BigInteger, "granted", "succeeded", "failed", "rolled_back", "silent"),
    *_required(sa.BigInteger, "brake_granted", "brake_failed", "brake_rolled_back"),
    *_required(sa.Integer, "stuck", "resets"),
    # `cohort` is the version that is hashed with each machine's ID to put the machines in an order.
    *_required(sa.Text, "stuck_reason", "creator_subject", "cohort"),
    *_required(sa.Boolean, "had_members"),
    *_required(sa.JSON, "skipped", "failed_barriers"),
    # `variants` has each variant's outcomes, and `evidence` the last count of its stage.
    # `unmatched` lists the canaries that match no machine, `vacancies` the variants that have a
    # place for a substitute, and `barriers` the tests of update barriers.
    *_required(sa.JSON, "variants", "evidence", "unmatched", "vacancies", "barriers"),
    # The variants that have left their first stage.
    *_optional(sa.JSON(none_as_null=True), "cleared"),
    # Last used by base 2027-01-04. Replicas up to base 2027-01-05 still select these columns.
    *_optional(sa.Double, "soaked_at"),
    *_default(sa.JSON, {}, "pilots"),
    *_default(sa.Boolean, False, "was_paused"),
    _of_group(),
    sa.Index(None, "app_id", "group_id", "id"),
    sqlite_autoincrement=True,
)

# Each machine's outcome in a rollout. The rows outlive their machines. The key starts with
# `machine_id`, because an update check looks the rows up by machine.
participants = sa.Table(
    "participants",
    metadata,
    *map(_key, ("machine_id", "app_id", "group_id", "version")),
    *_required(sa.Double, "changed_at"),
    *_required(sa.Boolean, "member", "succeeded"),
    *_required(sa.Text, "failure", "detail", "strike", "variant"),
    *_optional(sa.BigInteger, "error_code"),
    *_required(sa.Integer, "resets"),
    *_optional(sa.Double, "ran_for"),
    _of_group(),
    sa.Index(None, "version", "group_id", "failure"),
)

# `last_seen` has no index, so that recording a check changes no index. The index for groups starts
# with `group_id`, not `app_id`. Otherwise, a query planner without statistics might use that index,
# in place of the primary key, to look up one machine by `app_id` and `id`.
machines = sa.Table(
    "machines",
    metadata,
    _key("app_id"),
    _key("id"),
    *_required(sa.Text, "group_id", "version", "state", "target", "reason", "reason_text"),
    *_required(sa.Text, "alias", "address", "oem", "board", "zone", "error_text"),
    # The ID under which the machine takes FleetLock's locks.
    *_required(sa.Text, "lock_id"),
    *_required(sa.Double, "first_seen", "last_seen", "changed_at"),
    *_required(sa.Boolean, "cleared"),
    *_default(sa.Text, "", "failed_version"),
    *_default(sa.Double, 0, "failed_at"),
    *_optional(sa.Text, "assigned_zone", "ordered_version"),
    *_optional(sa.Double, "ordered_at"),
    *_optional(sa.BigInteger, "error_code"),
    *_optional(sa.Integer, "interval"),
    *_default(sa.Text, "", "labels", "granted_by", "granted_for", "boot_id", "boots", "variant"),
    *_default(sa.Text, "", "left_version", "pin"),
    *_optional(sa.Text, "installed_in"),
    *_optional(sa.Double, "shared_at", "updated_at"),
    *_default(sa.Integer, 0, "logged"),
    *_default(sa.Double, 0, "logged_since"),
    _of_group(),
    sa.Index(None, "group_id", "app_id", "state"),
    sa.Index(None, "lock_id"),
)

# The machines that name an unknown group, or share an ID. `group_id` need not exist.
strays = sa.Table(
    "strays",
    metadata,
    *map(_key, ("app_id", "problem", "machine_id")),
    *_required(sa.Text, "group_id", "alias", "address", "detail", "version", "variant"),
    *_required(sa.Double, "last_seen"),
    _of_application(),
)

# One row, which the health check writes.
heartbeat = sa.Table("heartbeat", metadata, _key("id", sa.Integer), *_required(sa.Double, "time"))

# One row, which records the database's last restore or move. SQL statements call this table
# `lineage`. The module `store.restore_history` explains its columns.
restore_history = sa.Table(
    "lineage",
    metadata,
    _key("id", sa.Integer),
    *_required(sa.Double, "loaded_at", "restored_at", "heard_until", "lost_at"),
    *_required(sa.Text, "moved_to"),
    *_required(sa.BigInteger, "first_audit_id"),
    *_required(sa.Boolean, "pause_new_groups"),
)

events = sa.Table(
    "events",
    metadata,
    _serial(),
    *_required(sa.Double, "time"),
    *_required(sa.Text, "app_id", "group_id", "machine_id", "kind", "version", "target", "detail"),
    *_default(sa.Text, "", "event_id"),
    *_optional(sa.BigInteger, "event_type", "event_result", "error_code"),
    _of_group(),
    sa.Index(None, "app_id", "machine_id", "id"),
    sa.Index(None, "group_id", "app_id", "kind", "time"),
)

# The number of machines with each combination of values. `zone` is empty unless they are updating.
tallies = sa.Table(
    "tallies",
    metadata,
    *map(_key, ("app_id", "group_id", "state", "version", "reason", "zone")),
    *_required(sa.Integer, "machines"),
    _of_group(),
)

# Running totals of the downloads and reboots that a group has granted, for the limit per period.
grants = sa.Table(
    "grants",
    metadata,
    _key("app_id"),
    _key("group_id"),
    _key("time", sa.Double),
    *_required(sa.BigInteger, "downloads", "reboots"),
    _of_group(),
)

# A group's machines by version and by state, for charts.
samples = sa.Table(
    "samples",
    metadata,
    _key("app_id"),
    _key("group_id"),
    _key("time", sa.BigInteger),
    *_required(sa.JSON, "versions", "states"),
    _of_group(),
)

lock_groups = sa.Table(
    "lock_groups",
    metadata,
    _key("name"),
    *_required(sa.Integer, "slots"),
    *_optional(sa.Double, "expire_after"),
)

lock_clients = sa.Table(
    "lock_clients",
    metadata,
    _key("group_name"),
    _key("id"),
    *_default(sa.Text, "", "address"),
    *_required(sa.Boolean, "holding"),
    *_required(sa.Double, "since", "seen"),
    sa.ForeignKeyConstraint(["group_name"], ["lock_groups.name"], ondelete="CASCADE"),
)

tokens = sa.Table(
    "tokens",
    metadata,
    _key("id"),
    *_required(sa.Text, "kind", "user_name", "digest"),
    *_default(sa.Text, "", "label", "created_by", "subject"),
    *_required(sa.JSON, "roles"),
    *_required(sa.Double, "created_at"),
    *_optional(sa.Double, "expires_at", "last_used_at"),
    # For a session, the token with which its user logged in, if any.
    *_optional(sa.Text, "parent_id"),
    sa.ForeignKeyConstraint(["parent_id"], ["tokens.id"], ondelete="CASCADE"),
    sa.UniqueConstraint("digest"),
    sa.Index(None, "user_name"),
)

# The IDs of revoked tokens and deleted webhooks, which no restore may bring back.
revocations = sa.Table("revocations", metadata, _key("id"))

# It has no foreign keys, because entries outlive their objects.
audit = sa.Table(
    "audit",
    metadata,
    _serial(),
    *_required(sa.Double, "time"),
    *_required(sa.Text, "actor", "action"),
    *_default(sa.Text, "", "address", "target", "subject"),
    *_optional(sa.Text, "app_id", "group_id"),
    *_required(sa.JSON, "details"),
    sa.Index(None, "app_id", "group_id", "id"),
)

webhooks = sa.Table(
    "webhooks",
    metadata,
    _key("id"),
    *_required(sa.Text, "url", "secret"),
    *_required(sa.JSON, "actions"),
    *_optional(sa.Text, "app_id", "group_id"),
    *_required(sa.Double, "created_at"),
    *_optional(sa.Double, "last_delivery_at"),
    *_default(sa.Text, "", "last_error"),
)

deliveries = sa.Table(
    "deliveries",
    metadata,
    _serial(),
    *_required(sa.Text, "webhook_id", "body"),
    *_default(sa.Integer, 0, "attempts"),
    *_required(sa.Double, "due_at"),
    sa.ForeignKeyConstraint(["webhook_id"], ["webhooks.id"], ondelete="CASCADE"),
    sa.Index(None, "due_at"),
)
