"""The structure of the manual's Markdown pages. Only the standard library is used."""

from __future__ import annotations

import posixpath
import re
import textwrap
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from release.errors import ReleaseError
from services.lib.text import textfile

INDEX = "README.md"
"""The page that introduces a folder. The order of its links is the order of the navigation."""
GROUP_PREFIX = "group-"
"""Begins the name of a page that the site makes from a section of an index, for its sidebar."""

_FENCE = re.compile(r"^( *)(`{3,})([^`\n]*)\n(.*?)^\1\2 *$", re.MULTILINE | re.DOTALL)
"""A fenced code block: its indentation, its fence, the words after the fence, and its body."""
_CODE_SPAN = re.compile(r"`[^`]+`")
_LINK = re.compile(r"\]\(([^)\s]+)(?: \"[^\"]*\")?\)")
"""The end of a link, `](TARGET)` or `](TARGET "title")`. The group is the target."""
_HEADING = re.compile(r"^#{1,6} +(.+)$", re.MULTILINE)


class ManualError(ReleaseError):
    """The manual's pages are inconsistent, or Sphinx rejects them."""


@dataclass(frozen=True, slots=True)
class Block:
    """A fenced code block. `marks` are the words that follow the language, such as `machine`."""

    language: str
    marks: tuple[str, ...]
    text: str
    line: int


@dataclass(frozen=True, slots=True)
class Page:
    """A page. `path` is relative to `docs/`."""

    path: str
    text: str

    @property
    def prose(self) -> str:
        """The text without its code blocks."""
        return _FENCE.sub("", self.text)

    def blocks(self) -> Iterator[Block]:
        """Yield the fenced code blocks."""
        for match in _FENCE.finditer(self.text):
            _indent, _fence, info, body = match.groups()
            language, *marks = info.split() or [""]
            line = self.text.count("\n", 0, match.start()) + 1
            yield Block(language, tuple(marks), textwrap.dedent(body), line)

    def links(self) -> Iterator[tuple[str, str]]:
        """Yield the path below `docs/` and the anchor of each link or image that is no URL."""
        for target in _LINK.findall(_CODE_SPAN.sub("code", self.prose)):
            if ":" not in target:
                file, _, anchor = target.partition("#")
                joined = posixpath.join(posixpath.dirname(self.path), file)
                yield posixpath.normpath(joined) if file else self.path, anchor

    def anchors(self) -> set[str]:
        """Return the anchors of the headings, as GitHub and MyST derive them."""
        titles = (_LINK.sub("", title) for title in _HEADING.findall(self.prose))
        slugs = Counter(re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-") for title in titles)
        # Repeated headings get the anchors `slug`, `slug-1`, `slug-2` and so on.
        return {
            f"{slug}-{number}" if number else slug
            for slug, count in slugs.items()
            for number in range(count)
        }


def load(docs: Path) -> dict[str, Page]:
    """Return the pages by path."""
    files = [docs / INDEX, *sorted(docs.glob("*/**/*.md"))]
    paths = (file.relative_to(docs).as_posix() for file in files)
    return {path: Page(path, textfile.read(docs / path, ManualError)) for path in paths}


def navigation(pages: Mapping[str, Page]) -> dict[str, list[str]]:
    """Return the pages that are listed below each folder's index, in order.

    Raises:
        ManualError: the index of a page's folder does not link to it.
    """
    children = {}
    for path, page in pages.items():
        if posixpath.basename(path) == INDEX:
            linked = dict.fromkeys(target for target, _ in page.links())
            children[path] = [link for link in linked if link in pages and _parent(link) == path]
    for path in pages:
        if path != INDEX and path not in children.get(_parent(path), ()):
            raise ManualError(
                f"docs/{path} is not in the navigation", f"link to it from docs/{_parent(path)}"
            )
    return children


def _parent(path: str) -> str:
    """Return the index that must list a page. The top index has none."""
    if path == INDEX:
        return ""
    folder, name = posixpath.split(path)
    return posixpath.join(posixpath.dirname(folder) if name == INDEX else folder, INDEX)
