"""`strakectl etc`: compare /etc with the release, resolve conflicts, and go back to snapshots."""

from __future__ import annotations

import argparse
import difflib
import json
import os
import shlex
import sys
from collections.abc import Sequence
from contextlib import suppress

from services.etcmerge import (
    accounts,
    certificates,
    changes,
    ctl_history,
    disks,
    history,
    merge,
    record,
    revert,
)
from services.etcmerge.command import run_as_root
from services.etcmerge.history import HistoryEntry
from services.etcmerge.machine import LocalFiles
from services.etcmerge.snapshot import EtcFile, Kind, Snapshot
from services.lib.certificates import ca_store
from services.lib.errors import StrakeError
from services.lib.text.controls import valid_utf8

_NAME = "strakectl etc"


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(_NAME, description="Compare /etc with the release's version.")
    commands = parser.add_subparsers(dest="command", metavar="COMMAND", required=True)
    diff = commands.add_parser(
        "diff",
        help="list your changes, or show those of some files",
        description="List the files that are modified (M), added (A) or deleted (D), or that lack "
        "changes of the release (C). With paths, show the differences.",
    )
    diff.add_argument(
        "paths", nargs="*", metavar="PATH", type=_etc_path, help="files in /etc to compare"
    )
    diff.add_argument("--json", action="store_true", help="print the list as JSON")
    diff.set_defaults(action=_diff)
    for name, action, summary in (
        ("restore", _restore, "replace files with the release's version"),
        ("keep", _keep, "resolve conflicts by keeping your version of the files"),
    ):
        command = commands.add_parser(name, help=summary, description=f"{summary.capitalize()}.")
        command.add_argument(
            "paths", nargs="+", metavar="PATH", type=_etc_path, help="files in /etc"
        )
        command.set_defaults(action=action)
    commands.choices["restore"].add_argument(
        "--from",
        dest="source",
        metavar="SNAPSHOT",
        help=f"use an earlier version of yours: `previous`, {ctl_history.SELECTOR_HELP}",
    )
    log = commands.add_parser(
        "log",
        help="list the snapshots, or those with versions of a file",
        description="List the snapshots, or those with versions of a file.",
    )
    log.add_argument("path", nargs="?", metavar="PATH", type=_etc_path, help="a file in /etc")
    log.add_argument("--json", action="store_true", help="print the list as JSON")
    log.set_defaults(action=ctl_history.log)
    snapshot = commands.add_parser("snapshot", help="take a snapshot of your changes now")
    snapshot.add_argument("--reason", default="manual", help="a note for `log`")
    snapshot.set_defaults(action=ctl_history.snapshot)
    back = commands.add_parser("revert", help="make all of /etc what it was in a snapshot")
    back.add_argument("snapshot", metavar="SNAPSHOT", help=ctl_history.SELECTOR_HELP)
    back.set_defaults(action=ctl_history.go_back)
    summary = "merge the release's changes now, as the boot after an update does"
    commands.add_parser("merge", help=summary, description=summary).set_defaults(action=_merge)
    return parser


def _etc_path(text: str) -> str:
    path = os.path.abspath(text)
    if not f"{path}/".startswith("/etc/"):
        raise argparse.ArgumentTypeError(f"{path} is not in /etc")
    return path


def _diff(machine: LocalFiles, options: argparse.Namespace) -> int:
    image = record.load_image(machine)
    prefixes = tuple(f"{path}/" for path in options.paths or ["/etc"])
    for path in options.paths:
        if path not in image and not os.path.lexists(machine.path(path)):
            raise StrakeError(f"{path} exists neither here nor in the release")
    selected = [
        (path, state)
        for path, state in changes.find(machine, image)
        if f"{path}/".startswith(prefixes)
    ]
    if options.json:
        rows = [{"path": path, "state": state} for path, state in selected]
        print(json.dumps({"files": rows, "notes": list(record.load(machine).notes())}, indent=2))
        return 0
    for path, state in selected:
        if path in options.paths:  # A file that was named, and not just found in a directory.
            _print_differences(machine, path, state, image)
        else:
            print(f"{changes.LETTERS[state]} {valid_utf8(path)}")
    return 0


def _print_differences(machine: LocalFiles, path: str, state: str, image: Snapshot) -> None:
    print(valid_utf8(_unified_diff(path, image.get(path), machine.read(path))), end="")
    if state == "conflict":
        print(
            f"hint: edit the file, then run `sudo {_NAME} keep {path}`; to use the release's "
            f"version instead, run `sudo {_NAME} restore {path}`",
            file=sys.stderr,
        )


def _unified_diff(path: str, shipped: EtcFile | None, local: EtcFile | None) -> str:
    def lines(entry: EtcFile | None) -> list[str]:
        if entry is None:
            return []
        return (
            [f"symlink to {entry.text}"] if entry.kind is Kind.SYMLINK else entry.text.splitlines()
        )

    def title(side: str, entry: EtcFile | None) -> str:
        if entry is None or entry.kind is not Kind.FILE:
            return f"{path}\t({side})"
        return f"{path}\t({side}, mode {entry.mode:04o}, owner {entry.uid}:{entry.gid})"

    header = [f"--- {title('release', shipped)}", f"+++ {title('local', local)}"]
    if any(entry and b"\0" in entry.content for entry in (shipped, local)):
        body = ["Binary files differ"]
    else:
        diff = list(difflib.unified_diff(lines(shipped), lines(local), lineterm=""))
        body = diff[2:]  # Without difflib's own header.
    return "".join(f"{line}\n" for line in (*header, *body))


def _restore(machine: LocalFiles, options: argparse.Namespace) -> int:
    image = record.load_image(machine)
    sources = {path: _source(machine, path, options.source, image) for path in options.paths}
    for path, (entry, _) in sources.items():
        if machine.read(path) != entry and disks.holds_key(machine, path, entry):
            raise StrakeError(
                f"{path} is not restored, because it is the key of a volume that is in use",
                "to replace it all the same, store a copy elsewhere and delete it first",
            )
    disk_warnings = disks.in_use(machine)  # Printed for the disks that /etc sets up no longer.
    with machine.locked():
        _restore_files(machine, sources, image)
        if ca_store.SELECTION in options.paths:
            certificates.update(machine, image, image)
        if options.source:  # A snapshot's version may lack changes of the running release.
            for note in merge.merge(machine).notes:
                print(valid_utf8(note))
    for name in sorted(disk_warnings.keys() - disks.in_use(machine).keys()):
        print(f"warning: {valid_utf8(disk_warnings[name])}", file=sys.stderr)
    return 0


def _source(
    machine: LocalFiles, path: str, selector: str | None, image: Snapshot
) -> tuple[EtcFile, HistoryEntry | None]:
    """Return what a path is restored to, and the snapshot that it is from. Raises StrakeError."""
    if path in accounts.FILES or path == "/etc/machine-id":
        raise StrakeError(
            f"{path} is not restored, because the machine's accounts or identity would be lost"
        )
    if machine.path(path).is_dir() and not machine.path(path).is_symlink():
        raise StrakeError(f"{path} is a directory", "name the files", command=f"sudo {_NAME} diff")
    if selector is None:
        return _shipped(path, image), None
    is_previous = selector == "previous"
    saved = (
        ctl_history.previous(machine, path)
        if is_previous
        else ctl_history.select(machine, selector)
    )
    entry = revert.entry_in(saved.changes, path, image)
    if entry is None or path in (*saved.changes.skipped, ca_store.BUNDLE):
        raise StrakeError(
            f"snapshot {saved.number} does not have {path}",
            "to list those that do",
            command=f"sudo {_NAME} log {path}",
        )
    return entry, saved


def _shipped(path: str, image: Snapshot) -> EtcFile:
    if path.startswith(f"{ca_store.STORE}/"):
        raise StrakeError(
            f"{ca_store.STORE} is generated from {ca_store.SELECTION} and your certificates",
            "to rebuild it",
            command="sudo update-ca-certificates",
        )
    if path not in image:
        raise StrakeError(
            f"the release has no file {path}",
            "to list the files that you changed",
            command=f"sudo {_NAME} diff",
        )
    return image[path]


def _restore_files(
    machine: LocalFiles, sources: dict[str, tuple[EtcFile, HistoryEntry | None]], image: Snapshot
) -> None:
    if machine.has_files_in_memory():  # First store what a merge on a full disk could not.
        merge.merge(machine)
    if any(machine.read(path) != entry for path, (entry, _) in sources.items()):
        with suppress(OSError):  # the disk is full; the backup of each file is checked
            history.take(machine, "restore")
    for path, (entry, saved) in sources.items():
        _restore_file(machine, path, entry, saved)
        record.forget(machine, [path])
        if saved is not None:
            revert.rebase(machine, saved.changes, [path], image)


def _restore_file(
    machine: LocalFiles, path: str, wanted: EtcFile, saved: HistoryEntry | None
) -> None:
    local = machine.read(path)
    if local == wanted:
        version = f"as in snapshot {saved.number}" if saved else "the release's version"
        print(f"{valid_utf8(path)} is {version} already.")
        return
    record.back_up(machine, path)
    machine.check_stored()
    if saved is not None:
        parents = (folder for folder in saved.changes.directories if path.startswith(f"{folder}/"))
        missing = [folder for folder in parents if not machine.path(folder).exists()]
        revert.make_directories(machine, saved.changes, missing)
    machine.put(path, wanted)
    machine.check_stored()
    source = f" from snapshot {saved.number}" if saved else ""
    backup = f" Yours is in {record.BACKUP}{path}." if local else ""
    print(valid_utf8(f"Restored {path}{source}.{backup}"))


def _keep(machine: LocalFiles, options: argparse.Namespace) -> int:
    stored = record.load(machine)
    for path in options.paths:
        if path not in (*stored.conflicts, *stored.account_notes):
            raise StrakeError(
                f"there is no note about {path}", "to list the notes", command="strakectl status"
            )
    with machine.locked():
        record.forget(machine, options.paths)
    return 0


def _merge(machine: LocalFiles, _options: argparse.Namespace) -> int:
    with machine.locked():
        outcome = merge.merge(machine)
    print(valid_utf8("\n".join([*outcome.messages, *outcome.notes])) or "/etc is up to date.")
    if failures := certificates.run_hooks(machine):
        raise StrakeError("; ".join(failures))
    return 0


def main(arguments: Sequence[str], machine: LocalFiles) -> int:
    options = _parser().parse_args(arguments)
    name = f"{_NAME} {shlex.join(arguments)}"
    return run_as_root(name, machine, lambda: int(options.action(machine, options)))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:], LocalFiles()))
