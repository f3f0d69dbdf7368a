"""`strakectl relabel`: label the files that were moved or restored into protected paths.

Users control some of these directories. So the walk holds each directory open, and follows no link.
"""

from __future__ import annotations

import argparse
import errno
import json
import os
import sys
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from services.lib.cli.exits import report_errors
from services.lib.errors import StrakeError
from services.lib.machine import label_table, problems
from services.lib.machine.label_table import Rule
from services.lib.machine.problems import Problem
from services.selinux import rules

EVERYTHING = ("/etc", "/var")
ARRIVALS = (
    *("/etc", "/var/local/bin", "/var/local/sbin", "/var/local/libexec", "/var/local/lib/systemd"),
    *("/var/roothome", "/var/home"),
)
"""The paths of `--arrivals`, a quick run for files that have just been moved in.

They contain the small, sensitive directories that /usr/lib/strake/find-arrivals watches.
"""

_ATTRIBUTE = "security.selinux"
_UPPER = "/state/etc/upper"
"""The files of /etc that are not the image's. Labelling any other would copy it to STATE."""
_GONE = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.EOPNOTSUPP)
_MAX_DEPTH = 100


class Change(NamedTuple):
    """A file with the wrong type. `error` says why it has kept that."""

    path: str
    old: str
    new: str
    error: str = ""


class Relabeller:
    """Works on the machine whose files are below `root`."""

    def __init__(self, table: Sequence[Rule], root: Path, *, dry_run: bool = False) -> None:
        self._table = table
        self._root = root
        self._dry_run = dry_run

    def run(self, tops: Iterable[str]) -> Iterator[Change]:
        """Correct the labels in and below paths that have no symlinks."""
        tops = list(tops)
        for top, place in (("/etc", _UPPER), ("/var", "/var")):
            yield from self._visit(f"{self._root}{place}", top, tops)

    def read(self, file: str) -> str:
        """Return a file's type. Raises OSError."""
        return os.getxattr(file, _ATTRIBUTE, follow_symlinks=False).decode().split(":")[2]

    def write(self, file: str, new: str) -> None:
        """Set a file's label. Raises OSError."""
        os.setxattr(file, _ATTRIBUTE, label_table.context(new).encode(), follow_symlinks=False)

    def _visit(self, file: str, path: str, tops: Sequence[str]) -> Iterator[Change]:
        """Visit a file and what is below it. `file` opens it, and `path` is what the rules know."""
        is_inside = any(f"{path}/".startswith(f"{top.rstrip('/')}/") for top in tops)
        leads_to_top = any(top.startswith(f"{path}/") for top in tops)
        if not is_inside and not leads_to_top:
            return
        rule = rules.rule_for(self._table, path)
        if rule and path.count("/") > rule.path.count("/") and _is_other_disk(file):
            return  # The owner has mounted data in a protected path, on purpose.
        if is_inside and rule:
            yield from self._correct(file, path)
        if path.count("/") > _MAX_DEPTH or not rules.leads_to_rule(self._table, path):
            return
        try:
            directory = os.open(file, os.O_DIRECTORY | os.O_NOFOLLOW)
        except OSError:
            return
        try:
            for name in sorted(os.listdir(directory)):
                yield from self._visit(f"/proc/self/fd/{directory}/{name}", f"{path}/{name}", tops)
        finally:
            os.close(directory)

    def _correct(self, file: str, path: str) -> Iterator[Change]:
        try:
            old = self.read(file)
        except OSError:
            return
        if not (new := rules.correction(self._table, path, old)):
            return
        try:
            if not self._dry_run:
                self._write_through(file, path, new)
        except OSError as error:
            if error.errno not in _GONE:
                yield Change(path, old, new, error.strerror or str(error))
        else:
            yield Change(path, old, new)

    def _write_through(self, file: str, path: str, new: str) -> None:
        """Set a label, in /etc also through the overlay, which caches labels."""
        if f"{path}/".startswith("/etc/"):
            with suppress(OSError):  # It is deleted there, or a confext has made /etc read-only.
                self.write(f"{self._root}{path}", new)
        self.write(file, new)


def _is_other_disk(file: str) -> bool:
    try:
        return os.lstat(file).st_dev != os.stat(os.path.dirname(file)).st_dev
    except OSError:
        return False


def as_problems(changes: Iterable[Change]) -> list[Problem]:
    """Return one problem for all files that could not be labelled."""
    failed = [change for change in changes if change.error]
    if not failed:
        return []
    first = failed[0]
    more = f", and so have {len(failed) - 1} more" if len(failed) > 1 else ""
    message = f"{first.path} has the label {first.old} instead of {first.new} ({first.error}){more}"
    hint = "free some space or undo `chattr +i`, and then run: sudo strakectl relabel"
    return [Problem("wrong-labels", message, hint, subject=first.path)]


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        "strakectl relabel",
        description="Give files that were moved into protected paths the SELinux labels of those "
        "paths. Labels from the volume options :z and :Z stay.",
        allow_abbrev=False,
    )
    parser.add_argument("paths", nargs="*", metavar="PATH", help="only look below these paths")
    parser.add_argument("-n", "--dry-run", action="store_true", help="only list the wrong labels")
    parser.add_argument("--json", action="store_true", help="print a JSON list")
    parser.add_argument("--arrivals", action="store_true", help=argparse.SUPPRESS)
    parser.add_argument("--unattended", action="store_true", help=argparse.SUPPRESS)
    return parser


@report_errors()
def main(arguments: Sequence[str]) -> int:
    """Run the command and return its exit status."""
    options = _parser().parse_args(arguments)
    if os.geteuid() != 0:
        raise StrakeError("this command requires root", "run it with sudo")
    if not Path("/sys/fs/selinux/enforce").exists():
        raise StrakeError("SELinux is not enabled in this kernel")
    tops = [os.path.realpath(path, strict=True) for path in options.paths]
    table = label_table.parse(Path("/", label_table.TABLE).read_text())
    relabeller = Relabeller(table, Path("/"), dry_run=options.dry_run)
    changes = list(relabeller.run(tops or (ARRIVALS if options.arrivals else EVERYTHING)))
    if not options.dry_run and not tops:
        _post_problems(changes, arrivals=options.arrivals)
    if options.json:
        rows = [change._asdict() | {"error": change.error or None} for change in changes]
        print(json.dumps(rows, indent=1))
    elif changes or not options.unattended:
        print(_as_text(changes, dry_run=options.dry_run))
    has_failed = any(change.error for change in changes)
    return 1 if has_failed and not options.unattended else 0


def _post_problems(changes: Sequence[Change], *, arrivals: bool) -> None:
    # A full run covers the arrivals too, so it clears their problems and posts its own.
    problems.post("labels-arrivals", as_problems(changes) if arrivals else [])
    if not arrivals:
        problems.post("labels", as_problems(changes))


def _as_text(changes: Sequence[Change], *, dry_run: bool) -> str:
    verb = "Would relabel" if dry_run else "Relabelled"
    lines = (
        f"Cannot relabel {path!r}: {error}" if error else f"{verb} {path!r} from {old} to {new}"
        for path, old, new, error in changes
    )
    return "\n".join(lines) or "No file in a protected path has a wrong label."


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
