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
    found = installed(root)
    texts = [] if options.list and not options.names else list(_common_licences(root))
    chosen = _named([*found, *texts], options.names) if options.names else [*found, *texts]
    if options.json:
        rows = [dataclasses.asdict(each) for each in chosen]
        for row in rows if options.list else ():
            del row["text"]
        print(json.dumps(rows, indent=1))
    elif options.list:
        table = [(each.name, each.version, _remark(each)) for each in chosen]
        print(format_table([("NAME", "VERSION", "NOTE"), *table]))
    else:
        for each in chosen:
            print(_render(each))
    return 0


def installed(root: Path) -> list[Notice]:
    """Return the notices of all archives, and those that a vendor added as `NAME/FILE`.

    Raises:
        NoticesError: there are none, or an archive is damaged.
    """
    directory = root / notices.DIRECTORY
    found: dict[tuple[str, str, bool], Notice] = {}
    for path in sorted(directory.glob(f"*{notices.SUFFIX}")):
        for new in notices.unpack(path.read_bytes(), str(path)):
            key = new.name, new.version, bool(new.linked_into)
            old = found.get(key, new)
            users = tuple(sorted({*old.linked_into, *new.linked_into}))
            found[key] = dataclasses.replace(old, text=old.text or new.text, linked_into=users)
    added = [
        Notice(path.relative_to(directory).parts[0], "", path.read_text("utf-8", "replace"))
        for path in sorted(directory.glob("*/**/*"))
        if path.is_file()
    ]
    if not found and not added:
        raise NoticesError(f"there are no notices in {directory}")
    return sorted([*found.values(), *added])


def _common_licences(root: Path) -> Iterator[Notice]:
    for path in sorted((root / notices.COMMON).glob("*")):
        if not path.is_symlink():
            yield Notice(path.name, "", path.read_text("utf-8", "replace"))


def _named(found: Sequence[Notice], names: Sequence[str]) -> list[Notice]:
    """Return the notices with these names or source names, and those of the code linked in."""

    def keys(each: Notice) -> set[str]:
        return {each.name, each.source.partition(" ")[0], *each.linked_into} - {""}

    known = {key for each in found for key in keys(each)}
    for name in names:
        if name not in known:
            close = "".join(f"try {each}, or " for each in get_close_matches(name, known, 1))
            raise NoticesError(
                f"there is no notice for {printable(name)}",
                f"{close}list the names",
                command="strakectl licences --list",
            )
    chosen = (each for each in found if keys(each).intersection(names))
    return sorted(chosen, key=lambda each: bool(each.linked_into))


def _remark(each: Notice) -> str:
    words = [f"linked into {', '.join(each.linked_into)}"] if each.linked_into else []
    return "; ".join(words if each.text else [*words, "notice not available"])


def _render(each: Notice) -> str:
    header = [f"{each.name} {each.version}".strip()]
    if each.source:
        header.append(f"Debian source package: {each.source}")
    if each.linked_into:
        header.append(f"Linked into: {', '.join(each.linked_into)}")
    body = (each.text or _UNAVAILABLE).strip("\n").expandtabs().splitlines()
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
