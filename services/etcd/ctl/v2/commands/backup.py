"""The `backup` command: a member's data as the data directory of a new one-member cluster."""

from __future__ import annotations

from pathlib import Path

from services.etcd.ctl.v2.errors import CommandError
from services.etcd.ctl.v2.invocation import Invocation
from services.etcd.member.backup import BackupError
from services.etcd.offline.data_dir_backup import save_data_dir


def backup(invocation: Invocation) -> None:
    """Write the backup directory."""
    invocation.expect_args(0)
    source = _directories(invocation, "data-dir", "wal-dir")
    target = _directories(invocation, "backup-dir", "backup-wal-dir")
    try:
        save_data_dir(*source, *target)
    except BackupError as error:
        raise CommandError(error.message, hint=error.hint) from error


def _directories(invocation: Invocation, data_flag: str, wal_flag: str) -> tuple[Path, Path | None]:
    data = invocation.get_string(data_flag)
    wal = invocation.get_string(wal_flag)
    if not data:
        raise CommandError(f"no directory provided (use --{data_flag})")
    return Path(data).absolute(), Path(wal).absolute() if wal else None
