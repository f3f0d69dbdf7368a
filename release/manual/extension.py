"""A Sphinx extension that puts the brand's name into the pages, and writes the search index.

Sphinx is in its own lock file, which the type checker does not see. So this module imports none of
it, and tells nodes apart by their tag names.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from release.manual.pages import GROUP_PREFIX
from tools.brand.image_files import BASE_HOME

_BASE_NAME = re.compile(r"\bStrake\b")
_BEFORE_TITLES_ARE_COLLECTED = 100
"""The priority of an event handler. Lower numbers run first, and Sphinx's default is 500."""


def setup(app: Any) -> None:
    """Register the extension."""
    sections: dict[str, list[dict[str, str]]] = {}

    def collect(_: Any, document: Any, name: str) -> None:
        if f"/{GROUP_PREFIX}" not in name:  # A group's page repeats a section of its index.
            sections[name] = list(_sections(document, name))

    def write_index(_: Any, error: Exception | None) -> None:
        if error is None:
            index = json.dumps([entry for name in sorted(sections) for entry in sections[name]])
            # A script, unlike JSON, also loads when the site is opened from a file.
            Path(app.outdir, "searchindex.js").write_text(f"const SECTIONS = {index};\n")

    app.add_config_value("home_url", "", "env")
    app.connect("builder-inited", _skip_own_index)
    app.connect("doctree-read", _rebrand, _BEFORE_TITLES_ARE_COLLECTED)
    app.connect("doctree-resolved", collect)
    app.connect("build-finished", write_index)


def _skip_own_index(app: Any) -> None:
    """Turn off Sphinx's own search index, which this extension replaces."""
    app.builder.index_page = app.builder.dump_search_index = lambda *_: None


def _rebrand(app: Any, document: Any) -> None:
    def branded(text: str) -> str:
        text = text.replace(BASE_HOME.decode(), app.config.home_url)
        return _BASE_NAME.sub(lambda _: str(app.config.project), text)

    for node in list(document.findall()):
        if node.tagname == "#text":
            if (text := branded(node.astext())) != node.astext():
                node.parent.replace(node, type(node)(text))
        else:
            node.rawsource = branded(node.rawsource)  # Code is highlighted only if the two agree.
            for name in {"alt", "title", "reftitle", "refuri"} & node.attributes.keys():
                node[name] = branded(node[name])


def _sections(document: Any, name: str) -> Iterator[dict[str, str]]:
    """Yield the search entry of each section, without the text of its subsections.

    The first section is the page itself, so it has no anchor and no heading of its own.
    """
    page_title = ""
    for section in document.findall(lambda node: node.tagname == "section"):
        shown = (child for child in section.children if child.tagname not in ("section", "raw"))
        title, *body = (child.astext() for child in shown)
        yield {
            "url": f"{name}.html" + (f"#{section['ids'][0]}" if page_title else ""),
            "page": page_title or title,
            "heading": title if page_title else "",
            "text": " ".join(" ".join(body).split()),
        }
        page_title = page_title or title
