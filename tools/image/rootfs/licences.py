"""Collect the copyright notices of a tree's contents, before its documentation is dropped.

Statically linked code has no copyright file in the package that contains it. Its notices come from
`notices.json`, which is written together with the lock (see `tools.debian.source_lock`). A *source*
is a Debian source package, written as `NAME VERSION`.
"""

from __future__ import annotations

import email
import gzip
import json
import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from pathlib import Path

from services.lib.release import notices
from services.lib.release.notices import Notice
from tools.debian import origins
from tools.debian.deb import Deb
from tools.image.errors import ImageError
from tools.image.tree.nodes import Kind, Node, content, file, real_path

LOCKED = "notices.json"
"""The name of the file with the notices of linked code, and of the step input that holds it."""

_PACKAGES = f"{notices.DIRECTORY}/packages{notices.SUFFIX}"
_WHEEL_NOTICE = re.compile(r"(?i)licen[cs]e|copying|notice|authors")


def archive(name: str, found: Iterable[Notice]) -> Node:
    """Return the archive of notices with this name."""
    return file(f"{notices.DIRECTORY}/{name}{notices.SUFFIX}", notices.pack(found), "licences")


def in_tree(tree: Mapping[str, Node]) -> tuple[Notice, ...]:
    """Return the notices in the archive `packages` of a base tree."""
    return notices.unpack(content(tree, _PACKAGES), _PACKAGES) if _PACKAGES in tree else ()


def of_packages(
    tree: Mapping[str, Node],
    debs: Mapping[str, Path],
    locked: Path | None,
    others: Iterable[Notice] = (),
) -> list[Notice]:
    """Return the notices of the packages that were merged into `tree`, and of the code linked in.

    A package without a copyright file shares that of another package from the same source, which
    may be among `others`.
    """
    controls = {name: Deb(path).control() for name, path in sorted(debs.items())}
    own = [
        Notice(name, control["version"], _copyright(tree, name), str(origins.source(control)))
        for name, control in controls.items()
    ]
    texts = {notice.source: notice.text for notice in (*others, *own) if notice.text}
    if locked:
        locked_texts, _ = _load(locked)
        texts |= locked_texts
    linked_into: dict[origins.Source, list[str]] = {}  # The packages with each source's code.
    for name, control in controls.items():
        for source in origins.embedded(control):
            linked_into.setdefault(source, []).append(name)
    result = [replace(notice, text=notice.text or texts.get(notice.source, "")) for notice in own]
    for source, packages in linked_into.items():
        text = texts.get(str(source), "")
        result.append(Notice(source.name, source.version, text, str(source), tuple(packages)))
    return result


def of_boot_code(locked: Path | None) -> Iterator[Notice]:
    """Yield the notices of the kernel and the boot loader, which are not in the root tree."""
    texts, boot = _load(locked) if locked else ({}, [])
    for source in boot:
        name, _, version = source.partition(" ")
        yield Notice(name, version, texts.get(source, ""), source)


def completed(found: Iterable[Notice], locked: Path) -> Iterator[Notice]:
    """Yield the notices that lack a text which the file `locked` has, with that text."""
    texts, _ = _load(locked)
    for notice in found:
        if not notice.text and notice.source in texts:
            yield replace(notice, text=texts[notice.source])


def of_wheels(site: Path) -> Iterator[Notice]:
    """Yield the notice of each Python package in `site`. Raises ImageError if one has none."""
    for folder in sorted(site.glob("*.dist-info")):
        fields = email.message_from_bytes((folder / "METADATA").read_bytes())
        files = (path for path in sorted(folder.rglob("*")) if path.is_file())
        texts = [
            path.read_text("utf-8", "replace")
            for path in files
            if _WHEEL_NOTICE.search(path.relative_to(folder).as_posix())
        ]
        if not texts:
            raise ImageError(
                f"the wheel {folder.stem} has no licence file for the image's notices",
                "use a version that has one, or Debian's package",
            )
        yield Notice(str(fields["Name"]), str(fields["Version"]), "\n".join(texts))


def _copyright(tree: Mapping[str, Node], package: str) -> str:
    """Return a package's copyright file, followed by the NOTICE file of the Apache licence."""
    parts = []
    for name in ("copyright", "NOTICE", "NOTICE.gz"):
        path = real_path(tree, f"usr/share/doc/{package}/{name}")
        if path is not None and path in tree and tree[path].kind is not Kind.DIRECTORY:
            data = content(tree, path)
            parts.append(gzip.decompress(data) if name.endswith(".gz") else data)
        elif name == "copyright":
            return ""
    return b"\n".join(parts).decode("utf-8", "replace")


def _load(path: Path) -> tuple[dict[str, str], list[str]]:
    """Return the texts by source, and the boot code's sources. A source is `NAME VERSION`."""
    try:
        data = json.loads(path.read_bytes())
        return dict(data["texts"]), list(data["boot"])
    except (ValueError, KeyError, TypeError) as error:
        raise ImageError(
            f"{LOCKED} is damaged: {error}", "restore it from version control"
        ) from error
