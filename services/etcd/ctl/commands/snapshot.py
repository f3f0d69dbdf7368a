"""The `snapshot` commands: save, status and restore."""

from __future__ import annotations

import contextlib
import hashlib
import os
from pathlib import Path

from services.etcd.client.client import Client
from services.etcd.client.errors import EtcdError
from services.etcd.ctl.command_context import CommandContext
from services.etcd.ctl.error_text import to_ctl_error
from services.etcd.ctl.errors import CtlError, ExitCode, bad_args
from services.etcd.ctl.output.results import SnapshotStatus
from services.lib.errors import StrakeError
from services.lib.files import sync_directory

SECTOR = 512
"""A database's size is a multiple of this, so the file size reveals an appended checksum."""
DIGEST_SIZE = hashlib.sha256().digest_size


async def save(ctx: CommandContext) -> None:
    """Download a snapshot from one member and write it to a file atomically."""
    ctx.arguments(1, "snapshot save expects one argument")
    path = Path(ctx.invocation.args[0])
    config = ctx.config()
    if len(config.endpoints) != 1:
        raise CtlError(
            "snapshot must be requested to one selected node, not multiple "
            f"[{' '.join(config.endpoints)}]",
            ExitCode.INTERRUPTED,
        )
    timeout = config.timeout if "command-timeout" in ctx.invocation.given else None
    part = path.with_name(path.name + ".part")
    try:
        async with ctx.client(config) as client:
            await _fetch(client, part, timeout)
        os.replace(part, path)
        sync_directory(path.parent)
    except EtcdError as error:
        raise to_ctl_error(error, ExitCode.INTERRUPTED) from error
    except OSError as error:
        raise CtlError(
            f"{error.filename or part}: {error.strerror}", ExitCode.INTERRUPTED
        ) from error
    finally:
        with contextlib.suppress(FileNotFoundError):
            part.unlink()
    ctx.println(f"Snapshot saved at {path}")


async def _fetch(client: Client, part: Path, timeout: float | None) -> None:
    """Download the snapshot to `part`, fsync it, and verify its trailing SHA-256 checksum.

    Raises:
        CtlError: the file cannot be opened, or the checksum is missing or wrong.
    """
    digest = hashlib.sha256()
    tail = b""
    size = 0
    try:
        descriptor = os.open(part, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    except OSError as error:
        reason = f"open {part}: {(error.strerror or str(error)).lower()}"
        raise CtlError(f"could not open {part} ({reason})", ExitCode.INTERRUPTED) from error
    with os.fdopen(descriptor, "wb") as file:
        async for chunk in client.maintenance.snapshot(timeout=timeout):
            file.write(chunk.blob)
            size += len(chunk.blob)
            # The last bytes so far may be the checksum, so they are held back from the digest.
            tail += chunk.blob
            digest.update(tail[:-DIGEST_SIZE])
            tail = tail[-DIGEST_SIZE:]
        file.flush()
        os.fsync(file.fileno())
    if size % SECTOR != DIGEST_SIZE:
        raise CtlError(f"sha256 checksum not found [bytes: {size}]", ExitCode.INTERRUPTED)
    if digest.digest() != tail:
        raise CtlError(
            "the downloaded snapshot does not match its checksum", ExitCode.INTERRUPTED, "try again"
        )


async def status(ctx: CommandContext) -> None:
    """Show the hash, revision, key count and size of a snapshot file."""
    from services.etcd.offline.snapshot_file import status as read_status

    ctx.warn("Deprecated: Use `etcdutl snapshot status` instead.\n")
    ctx.arguments(1, "snapshot status requires exactly one argument")
    path = Path(ctx.invocation.args[0])
    _must_exist(path, "stat")
    assert ctx.format is not None, "an unknown format is rejected before the file is read"
    try:
        summary = read_status(path)
    except StrakeError as error:
        raise CtlError(
            error.message, ExitCode.ERROR, error.advice, command=error.command
        ) from error
    ctx.show(SnapshotStatus(summary.hash, summary.revision, summary.keys, summary.size))


async def restore(ctx: CommandContext) -> None:
    """Restore a snapshot file into a new data directory."""
    from services.etcd.offline.restore import Target
    from services.etcd.offline.restore import restore as restore_to

    ctx.warn("Deprecated: Use `etcdutl snapshot restore` instead.\n")
    invocation = ctx.invocation
    ctx.arguments(1, "snapshot restore requires exactly one argument")
    bump = invocation.get_int("bump-revision")
    if bool(bump) != invocation.get_bool("mark-compacted"):
        raise bad_args("--mark-compacted required if --revision-bump > 0")
    path = Path(invocation.args[0])
    wal_dir = invocation.get_string("wal-dir")
    target = Target(
        Path(invocation.get_string("data-dir") or f"{invocation.get_string('name')}.etcd"),
        Path(wal_dir).absolute() if wal_dir else None,
        invocation.get_string("name"),
        invocation.get_string("initial-cluster"),
        invocation.get_string("initial-cluster-token"),
        tuple(invocation.get_string("initial-advertise-peer-urls").split(",")),
    )
    # If the data directory exists, `restore_to` checks that it is empty before it opens the file.
    if not target.data_dir.exists():
        _must_exist(path, "open")
    try:
        restored = restore_to(path, target, invocation.get_bool("skip-hash-check"), bump)
    except StrakeError as error:
        raise CtlError(
            error.message, ExitCode.ERROR, error.advice, command=error.command
        ) from error
    for line in restored.lines():
        ctx.warn(line)


def _must_exist(path: Path, syscall: str) -> None:
    if not path.exists():
        raise CtlError(f"{syscall} {path}: no such file or directory")
