"""`strakectl etc`: compare /etc with the release, and resolve what a merge could not."""

from __future__ import annotations

import argparse
import difflib
import json
import os
import shlex
import sys
from collections.abc import Iterator, Sequence

from services.etcmerge import accounts, certificates, merge, record
from services.etcmerge.command import printable, run_as_root
from services.etcmerge.machine import Machine
from services.etcmerge.snapshot import Entry, Kind, Snapshot
from services.lib import ca_store
from services.lib.errors import StrakeError

_NAME = "strakectl etc"
_LETTERS = {"added": "A", "deleted": "D", "modified": "M", "conflict": "C"}


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(_NAME, description="Compare /etc with the release's version.")
    commands = parser.add_subparsers(dest="command", metavar="COMMAND", required=True)
    diff = commands.add_parser(
        "diff",
        help="list your changes, or show those of some files",
        description="List the files that are modified (M), added (A) or deleted (D), or that lack "
        "changes of the release (C). With paths, show the differences.",
    )
    diff.add_argument("paths", nargs="*", metavar="PATH", type=_etc_path)
    diff.add_argument("--json", action="store_true", help="print the list as JSON")
    diff.set_defaults(action=_diff)
    for name, action, summary in (
        ("restore", _restore, "replace files with the release's version"),
        ("keep", _keep, "keep your version of files, and remove the notes about them"),
    ):
        command = commands.add_parser(name, help=summary, description=f"{summary.capitalize()}.")
        command.add_argument("paths", nargs="+", metavar="PATH", type=_etc_path)
        command.set_defaults(action=action)
    summary = "merge the release's changes now, as the boot after an update does"
    commands.add_parser("merge", help=summary, description=summary).set_defaults(action=_merge)
    return parser


def _etc_path(text: str) -> str:
    path = os.path.abspath(text)
    if not f"{path}/".startswith("/etc/"):
        raise argparse.ArgumentTypeError(f"{path} is not in /etc")
    return path


def _changes(machine: Machine, image: Snapshot) -> Iterator[tuple[str, str]]:
    """Yield the path and state of every file that differs from the image's."""
    conflicts = record.load(machine).conflicts
    found = (
        f"/{os.path.relpath(os.path.join(parent, name), machine.root)}"
        for parent, directories, names in os.walk(machine.path("/etc"))
        for name in (*directories, *names)
    )
    for path in sorted({*found, *image}):
        file, shipped = machine.path(path), image.get(path)
        if shipped is None and not file.is_symlink():
            if not file.is_dir():
                yield path, "added"
            continue
        local = machine.read(path)
        directory, _, name = path.rpartition("/")
        entry = local or shipped
        if directory == ca_store.STORE and entry and certificates.is_generated(name, entry):
            continue
        if local is None or shipped is None:
            yield path, "deleted" if local is None else "added"
        elif local != shipped:
            yield path, "conflict" if path in conflicts else "modified"


def _diff(machine: Machine, options: argparse.Namespace) -> int:
    image = record.load_image(machine)
    tops = tuple(f"{path}/" for path in options.paths or ["/etc"])
    for path in options.paths:
        if path not in image and not os.path.lexists(machine.path(path)):
            raise StrakeError(f"{path} exists neither here nor in the release")
    changes = [change for change in _changes(machine, image) if f"{change[0]}/".startswith(tops)]
    if options.json:
        rows = [{"path": path, "state": state} for path, state in changes]
        print(json.dumps({"files": rows, "notes": list(record.load(machine).notes())}, indent=2))
        return 0
    for path, state in changes:
        if path in options.paths:
            print(printable(_unified_diff(path, image.get(path), machine.read(path))), end="")
        else:
            print(f"{_LETTERS[state]} {printable(path)}")
        if state == "conflict" and path in options.paths:
            print(
                f"hint: edit the file, then run `sudo {_NAME} keep {path}`; to use the release's "
                f"version instead, run `sudo {_NAME} restore {path}`",
                file=sys.stderr,
            )
    return 0


def _unified_diff(path: str, shipped: Entry | None, local: Entry | None) -> str:
    def lines(entry: Entry | None) -> list[str]:
        if entry is None:
            return []
        return (
            [f"symlink to {entry.text}"] if entry.kind is Kind.SYMLINK else entry.text.splitlines()
        )

    def title(side: str, entry: Entry | None) -> str:
        is_file = entry is not None and entry.kind is Kind.FILE
        owner = (
            f", mode {entry.mode:04o}, owner {entry.uid}:{entry.gid}" if entry and is_file else ""
        )
        return f"{path}\t({side}{owner})"

    header = [f"--- {title('release', shipped)}", f"+++ {title('local', local)}"]
    if any(entry and b"\0" in entry.content for entry in (shipped, local)):
        body = ["Binary files differ"]
    else:
        body = list(difflib.unified_diff(lines(shipped), lines(local), lineterm=""))[2:]
    return "".join(f"{line}\n" for line in (*header, *body))


def _restore(machine: Machine, options: argparse.Namespace) -> int:
    image = record.load_image(machine)
    for path in options.paths:
        if path in accounts.FILES or path == "/etc/machine-id":
            raise StrakeError(
                f"{path} is not restored, because the machine's accounts or identity would be lost"
            )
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
    with machine.locked():
        if machine.has_files_in_memory():
            merge.merge(machine)
        for path in options.paths:
            _restore_file(machine, path, image[path])
        if ca_store.SELECTION in options.paths:
            certificates.update(machine, image, image)
        _forget(machine, options.paths)
    return 0


def _restore_file(machine: Machine, path: str, shipped: Entry) -> None:
    local = machine.read(path)
    if local == shipped:
        print(f"{path} is the release's version already.")
        return
    record.back_up(machine, path)
    machine.check_stored()
    machine.put(path, shipped)
    machine.check_stored()
    print(f"Restored {path}." + (f" Yours is in {record.BACKUP}{path}." if local else ""))


def _keep(machine: Machine, options: argparse.Namespace) -> int:
    stored = record.load(machine)
    for path in options.paths:
        if path not in (*stored.conflicts, *stored.account_notes):
            raise StrakeError(
                f"there is no note about {path}", "to list the notes", command="strakectl status"
            )
    with machine.locked():
        _forget(machine, options.paths)
    return 0


def _forget(machine: Machine, paths: Sequence[str]) -> None:
    """Make the running release the base of `paths`."""
    stored = record.load(machine)
    stored.conflicts = [path for path in stored.conflicts if path not in paths]
    for path in paths:
        stored.bases.pop(path, None)
        stored.account_notes.pop(path, None)
    record.save(machine, stored)
    machine.check_stored()


def _merge(machine: Machine, _options: argparse.Namespace) -> int:
    with machine.locked():
        outcome = merge.merge(machine)
    print(printable("\n".join([*outcome.messages, *outcome.notes])) or "/etc is up to date.")
    if failures := certificates.run_hooks(machine):
        raise StrakeError("; ".join(failures))
    return 0


def main(arguments: Sequence[str], machine: Machine) -> int:
    options = _parser().parse_args(arguments)
    name = f"{_NAME} {shlex.join(arguments)}"
    return run_as_root(name, machine, lambda: int(options.action(machine, options)))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:], Machine()))
