"""The table of etcdutl's commands. Each function imports what only it needs."""

from __future__ import annotations

import json
import sys
from dataclasses import asdict
from pathlib import Path
from types import SimpleNamespace

from services.etcd.ctl import completions
from services.etcd.ctl.command_table import API_VERSION, FORMATS, VERSION
from services.lib.cli.commands import Command, Handler
from services.lib.cli.flags import HELP, Flag, FlagError
from services.lib.cli.values import boolean, choice, integer
from services.lib.errors import StrakeError

GLOBAL_FLAGS = (
    Flag("write-out", f"Output format: {', '.join(FORMATS)}", choice(*FORMATS), "simple", "w"),
    HELP,
)
_DATA_DIR = Flag("data-dir", "Data directory of the member", Path, required=True)
_WAL_DIR = Flag("wal-dir", "WAL directory, if it is outside the data directory", Path)
_LOCAL_PEER = "http://localhost:2380"


def _command(name: str, handler: Handler, flags: tuple[Flag, ...] = (), usage: str = "") -> Command:
    """Return a command whose help is its handler's docstring.

    The handler gets the values of the flags, and the one `argument` that `usage` names, if any.
    """
    return Command(name, usage, (handler.__doc__ or "").partition("\n")[0], handler, flags)


def _version(_: SimpleNamespace) -> None:
    """Print the version."""
    print(f"etcdutl version: {VERSION}\nAPI version: {API_VERSION}")


def _completion(given: SimpleNamespace) -> None:
    """Print a completion script for bash, fish, powershell or zsh."""
    if given.argument not in completions.SCRIPTS:
        raise FlagError(f"unknown shell {given.argument!r}", "see etcdutl completion --help")
    # The words that may follow each command or group. The key "" is the top level.
    tree: dict[str, completions.Words] = {}
    for command in COMMANDS:
        tree[command.name] = completions.flag_words((*command.flags, *GLOBAL_FLAGS))
        group, _, word = command.name.rpartition(" ")
        tree.setdefault(group, []).append((word, command.summary))
    tree[""].append(("snapshot", "Save, inspect or restore a snapshot file."))
    print(completions.SCRIPTS[given.argument]("etcdutl", tree), end="")


def _status(given: SimpleNamespace) -> None:
    """Show the hash, revision, key count and size of a snapshot file."""
    from services.etcd.ctl.output.results import SnapshotStatus
    from services.etcd.offline.snapshot_file import status

    found = status(Path(given.argument))
    shown = SnapshotStatus(found.hash, found.revision, found.keys, found.size)
    _show("snapshot status", shown, given.write_out)


def _hashkv(given: SimpleNamespace) -> None:
    """Print a hash of a snapshot file's key-value history, like `etcdctl endpoint hashkv`."""
    from services.etcd.ctl.output.results import SnapshotHash
    from services.etcd.offline.restore import hash_kv

    _show("hashkv", SnapshotHash(*hash_kv(Path(given.argument), given.rev)), given.write_out)


def _show(command: str, result: object, format_name: str) -> None:
    from services.etcd.ctl.output import RenderContext, load

    if format_name == "protobuf":
        raise StrakeError(f"{command} has no protobuf output", "use another --write-out format")
    sys.stdout.buffer.write(load(format_name).render(result, RenderContext()))


def _migrate(_: SimpleNamespace) -> None:
    """Not supported: a data directory of this server does not depend on etcd's version."""
    raise StrakeError(
        "migrate is not supported: this server's data directory has no schema of upstream's",
        "to move data to or from upstream etcd, save a snapshot and restore it",
    )


def _restore(given: SimpleNamespace) -> None:
    """Restore a snapshot file into a new data directory.

    Run this once for each member of the new cluster, with the same snapshot file.
    """
    from services.etcd.offline.restore import Target, restore

    if bool(given.bump_revision) != given.mark_compacted:
        raise StrakeError(
            "--mark-compacted required if --revision-bump > 0",
            "pass both --bump-revision and --mark-compacted, or neither",
        )
    target = Target(
        Path(given.data_dir or f"{given.name}.etcd"),
        Path(given.wal_dir).absolute() if given.wal_dir else None,
        given.name,
        given.initial_cluster,
        given.initial_cluster_token,
        tuple(given.initial_advertise_peer_urls.split(",")),
    )
    restored = restore(Path(given.argument), target, given.skip_hash_check, given.bump_revision)
    for line in restored.lines():
        print(line, file=sys.stderr)
    identity = restored.identity
    print(f"{target.data_dir} is member {identity.member:x} of cluster {identity.cluster:x}")


def _save(given: SimpleNamespace) -> None:
    """Save a member's data directory as a snapshot file.

    This needs no quorum, and the member may be stopped. The snapshot lacks the writes that had not
    reached this member.
    """
    from services.etcd.offline.data_dir_backup import save_snapshot

    revision = save_snapshot(given.data_dir, given.wal_dir, Path(given.argument))
    print(f"Snapshot saved at {given.argument}, with revision {revision}")


def _backup(given: SimpleNamespace) -> None:
    """Copy a member's data into the data directory of a new one-member cluster."""
    from services.etcd.offline.data_dir_backup import save_data_dir

    if not given.with_v3:
        print("warning: the backup has the v3 keys too, as both APIs share them", file=sys.stderr)
    identity = save_data_dir(
        given.data_dir, given.wal_dir, given.backup_dir.absolute(), given.backup_wal_dir
    )
    print(f"{given.backup_dir} is member {identity.member:x} of cluster {identity.cluster:x}")


def _defrag(given: SimpleNamespace) -> None:
    """Defragment the data directory of a stopped member.

    This is a no-op for compatibility, because this server's files do not fragment.
    """
    from services.etcd.offline.inspect import defragment

    print(defragment(given.data_dir), file=sys.stderr)


def _verify(given: SimpleNamespace) -> None:
    """Verify the WAL and snapshots of a stopped member.

    Exit with status 1 if any file is corrupt.
    """
    from services.etcd.offline.inspect import verify

    found = verify(given.data_dir, given.wal_dir)
    if given.json:
        print(json.dumps(asdict(found)))
        return
    print(f"member {found.identity.member:x} of cluster {found.identity.cluster:x}")
    print(
        f"log: {found.segments} segments, entries {found.first_index} to {found.last_index}, "
        f"committed to {found.commit}"
    )
    print(f"snapshots: {found.snapshots}, the newest at revision {found.revision}")
    print("no corruption found")


def _dump(given: SimpleNamespace) -> None:
    """Print the WAL of a stopped member."""
    from services.etcd.offline.inspect import dump

    for line in dump(given.data_dir, given.wal_dir, given.start):
        print(line)


# fmt: off
COMMANDS = (
    _command("backup", _backup, (
        _DATA_DIR,
        _WAL_DIR,
        Flag("backup-dir", "Directory to create", Path, required=True),
        Flag("backup-wal-dir", "Separate WAL directory of the backup", Path),
        Flag("with-v3", "Ignored, since a backup always has the keys of both APIs", boolean, True),
    )),
    _command("completion", _completion, usage="SHELL"),
    _command("defrag", _defrag, (_DATA_DIR,)),
    _command("dump", _dump, (
        _DATA_DIR, _WAL_DIR, Flag("start", "Index of the first entry to print", integer, 0),
    )),
    _command("hashkv", _hashkv, usage="FILE", flags=(
        Flag("rev", "Hash up to this revision (default: the latest)", integer, 0),
    )),
    _command("migrate", _migrate, (
        Flag("data-dir"), Flag("target-version"), Flag("force", parse=boolean),
    )),
    _command("snapshot restore", _restore, usage="FILE", flags=(
        Flag("data-dir", "Data directory to create (default: NAME.etcd)"),
        Flag("wal-dir", "Separate WAL directory (default: inside the data directory)"),
        Flag("name", "Name of this member", default="default"),
        Flag("initial-cluster", "Members of the restored cluster, as NAME=PEER_URL pairs",
             default=f"default={_LOCAL_PEER}"),
        Flag("initial-cluster-token", "Unique token of the restored cluster",
             default="etcd-cluster"),
        Flag("initial-advertise-peer-urls", "Comma-separated peer URLs of this member",
             default=_LOCAL_PEER),
        Flag("skip-hash-check", "Skip the checksum, as a copied database file needs", boolean),
        Flag("bump-revision", "Increase the latest revision by this amount", integer, 0),
        Flag("mark-compacted", "Mark all earlier revisions as compacted, as --bump-revision needs",
             boolean),
        Flag("initial-memory-map-size", "Ignored; upstream etcdutl has it", integer),
    )),
    _command("snapshot save", _save, (_DATA_DIR, _WAL_DIR), "FILE"),
    _command("snapshot status", _status, usage="FILE"),
    _command("verify", _verify, (_DATA_DIR, _WAL_DIR, Flag("json", "Print JSON", boolean))),
    _command("version", _version),
)
# fmt: on
