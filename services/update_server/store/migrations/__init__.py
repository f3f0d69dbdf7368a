"""Schema migrations with Alembic. Each file in `versions` is one step, and never changes."""

from __future__ import annotations

from pathlib import Path

import sqlalchemy as sa
from alembic.config import Config
from alembic.runtime.environment import EnvironmentContext
from alembic.runtime.migration import MigrationContext
from alembic.script import ScriptDirectory

from services.update_server.errors import ConflictError

_ADVISORY_LOCK = 0x4F4D414841
"""The key of the PostgreSQL lock under which one replica migrates. It spells OMAHA."""


def revision_of(conn: sa.Connection) -> str | None:
    """Return the last step that a database has taken, or None if it is new."""
    return MigrationContext.configure(conn).get_current_revision()


def upgrade(conn: sa.Connection, target: str = "head") -> None:
    """Apply the missing steps within the caller's transaction. Replicas take turns.

    Raises:
        ConflictError: a newer version of the server has migrated the database.
    """
    if conn.dialect.name == "postgresql":
        conn.execute(sa.select(sa.func.pg_advisory_xact_lock(_ADVISORY_LOCK)))
    scripts = ScriptDirectory(Path(__file__).parent)
    current = revision_of(conn)
    known = {None, "head", *(script.revision for script in scripts.walk_revisions())}
    if unknown := {current, target} - known:
        raise ConflictError(
            f"the database has schema {unknown.pop()}, which is newer than this server",
            "run the newer server, or restore a backup from before the upgrade",
        )
    # This does what `alembic upgrade` does, but on the caller's connection and without an env.py.
    with EnvironmentContext(
        Config(), scripts, fn=lambda heads, _: scripts._upgrade_revs(target, heads)
    ) as environment:
        environment.configure(connection=conn, transactional_ddl=True)
        environment.run_migrations()
