"""`strakectl licences`: the copyright notices of the system and its loaded extensions."""

from __future__ import annotations

import argparse
import dataclasses
import json
import sys
from collections.abc import Iterator, Sequence
from difflib import get_close_matches
from pathlib import Path

from services.lib.cli.exits import report_errors
from services.lib.cli.table import format_table
from services.lib.release import notices
from services.lib.release.notices import Notice, NoticesError
from services.lib.text.controls import printable

_UNAVAILABLE = "The notice was not available when this release was built. See the source package."
_RULE = "=" * 80


@report_errors()
def main(arguments: Sequence[str], root: Path = Path("/")) -> int:
    """Print the notices."""
    options = _parser().parse_args(arguments)
    own_notices = installed(root)
    # These are the full texts, such as GPL-2, to which notices refer. A plain list omits them.
    licences = [] if options.list and not options.names else list(_common_licences(root))
    available = [*own_notices, *licences]
    chosen = _named(available, options.names) if options.names else available
    if options.json:
        rows = [dataclasses.asdict(notice) for notice in chosen]
        if options.list:
            for row in rows:
                del row["text"]
        print(json.dumps(rows, indent=1))
    elif options.list:
        table = [(notice.name, notice.version, _remark(notice)) for notice in chosen]
        print(format_table([("NAME", "VERSION", "NOTE"), *table]))
    else:
        for notice in chosen:
            print(_render(notice))
    return 0


def installed(root: Path) -> list[Notice]:
    """Return the notices of all archives, and those that a vendor added as `NAME/FILE`.

    The image and each extension have an archive of notices. A notice that is in several is returned
    once. A library that is compiled into packages lists all of them in `linked_into`.

    Raises:
        NoticesError: there are none, or an archive is damaged.
    """
    directory = root / notices.DIRECTORY
    merged: dict[tuple[str, str, bool], Notice] = {}
    for path in sorted(directory.glob(f"*{notices.SUFFIX}")):
        for new in notices.unpack(path.read_bytes(), str(path)):
            key = new.name, new.version, bool(new.linked_into)
            old = merged.get(key, new)
            users = tuple(sorted({*old.linked_into, *new.linked_into}))
            merged[key] = dataclasses.replace(old, text=old.text or new.text, linked_into=users)
    added = [
        Notice(path.relative_to(directory).parts[0], "", path.read_text("utf-8", "replace"))
        for path in sorted(directory.glob("*/**/*"))
        if path.is_file()
    ]
    if not merged and not added:
        raise NoticesError(f"there are no notices in {directory}")
    return sorted([*merged.values(), *added])


def _common_licences(root: Path) -> Iterator[Notice]:
    for path in sorted((root / notices.COMMON).glob("*")):
        if not path.is_symlink():
            yield Notice(path.name, "", path.read_text("utf-8", "replace"))


def _named(available: Sequence[Notice], names: Sequence[str]) -> list[Notice]:
    """Return the notices with these names or source names, and those of the code linked in."""

    def keys(notice: Notice) -> set[str]:
        return {notice.name, notice.source.partition(" ")[0], *notice.linked_into} - {""}

    known = {key for notice in available for key in keys(notice)}
    for name in names:
        if name not in known:
            similar = get_close_matches(name, known, n=1)
            suggestion = f"try {similar[0]}, or " if similar else ""
            raise NoticesError(
                f"there is no notice for {printable(name)}",
                f"{suggestion}list the names",
                command="strakectl licences --list",
            )
    chosen = (notice for notice in available if keys(notice).intersection(names))
    return sorted(chosen, key=lambda notice: bool(notice.linked_into))


def _remark(notice: Notice) -> str:
    words = [f"linked into {', '.join(notice.linked_into)}"] if notice.linked_into else []
    if not notice.text:
        words.append("notice not available")
    return "; ".join(words)


def _render(notice: Notice) -> str:
    header = [f"{notice.name} {notice.version}".strip()]
    if notice.source:
        header.append(f"Debian source package: {notice.source}")
    if notice.linked_into:
        header.append(f"Linked into: {', '.join(notice.linked_into)}")
    body = (notice.text or _UNAVAILABLE).strip("\n").expandtabs().splitlines()
    return "\n".join(map(printable, [_RULE, *header, _RULE, *body, ""]))


def _parser() -> argparse.ArgumentParser:
    summary = "print the copyright notices and licences of the system and its loaded extensions"
    parser = argparse.ArgumentParser("strakectl licences", description=summary, allow_abbrev=False)
    names = "a package, a source package, or a licence such as GPL-2; the default is all"
    parser.add_argument("names", metavar="NAME", nargs="*", help=names)
    parser.add_argument("--list", action="store_true", help="print only names and versions")
    parser.add_argument("--json", action="store_true", help="print JSON")
    return parser


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
