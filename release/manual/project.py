"""Lay the manual out as a Sphinx project."""

from __future__ import annotations

import posixpath
import re
import shutil
from collections.abc import Sequence
from html import escape
from pathlib import Path

from release.manual import pages
from release.manual.pages import INDEX, ManualError
from release.publishing.theme import Theme
from services.lib.release.version import Version
from services.lib.web import colours, style_sheet

_HERE = Path(__file__).resolve().parent
# Matches a relative link to a README.md. Group 1 is all that comes before the file name.
_INDEX_LINK = re.compile(r"(\]\([^):\s]*)README\.md")
_SHARED_COLOURS = {
    "color-background-primary": "page",
    "color-background-secondary": "card",
    "color-foreground-primary": "text",
    "color-foreground-secondary": "soft",
    "color-foreground-muted": "soft",
}
"""furo's variables that take their value from the palette of all web pages."""


def write(docs: Path, theme: Theme, version: Version, directory: Path) -> None:
    """Write the sources and conf.py into an empty directory.

    Raises:
        ManualError: a page is not in the navigation, or links to a file outside of `docs`.
    """
    found = pages.load(docs)
    children = pages.navigation(found)
    for path, page in found.items():
        for target, _ in page.links():
            is_image = target.startswith("images/") and (docs / target).is_file()
            if target not in found and not is_image:
                raise ManualError(f"docs/{path} links to {target}, which is not in the manual")
        text = page.text
        if path == INDEX:
            text = _with_version(text, version)
        if path in children:
            text += _toctree(_write_groups(page, children[path], directory))
        _write_page(directory, path, text)
    if (docs / "images").is_dir():
        shutil.copytree(docs / "images", directory / "images")
    (directory / "logo.svg").write_bytes(theme.logo)
    (directory / "static").mkdir()
    (directory / "static/brand.css").write_text(theme.rules, "utf-8")
    lines = (f"{key} = {value!r}\n" for key, value in _settings(theme, version).items())
    (directory / "conf.py").write_text("".join(lines), "utf-8")


def _with_version(text: str, version: Version) -> str:
    title, _, rest = text.partition("\n")
    about = (
        f"This manual describes version {version}."
        " The versions in its examples, such as 400.0.0, are made up."
    )
    return f"{title}\n\n{about}\n{rest}"


def _write_groups(index: pages.Page, children: Sequence[str], directory: Path) -> list[str]:
    """Make a page of each section of an index, so that the sidebar has the same groups.

    `children` are the pages below the index. A child goes into the group of the first `##` section
    that links to it. A section that links to no remaining child gets no page.

    Returns:
        the sidebar's entries directly below the index: the children that are in no group, and then
        the pages of the groups.
    """
    ungrouped = list(children)
    groups = []
    for section in index.text.split("\n## ")[1:]:
        name = re.sub(r"\W+", "-", section.partition("\n")[0].lower())
        path = posixpath.join(posixpath.dirname(index.path), f"{pages.GROUP_PREFIX}{name}.md")
        linked = {target for target, _ in pages.Page(path, section).links()}
        if members := [child for child in ungrouped if child in linked]:
            _write_page(directory, path, f"# {section}\n{_toctree(members)}")
            ungrouped = [child for child in ungrouped if child not in linked]
            groups.append(path)
    return ungrouped + groups


def _toctree(paths: Sequence[str]) -> str:
    entries = "".join(f"/{_document(path)}\n" for path in paths)
    return f"\n```{{toctree}}\n:hidden:\n\n{entries}```\n"


def _write_page(directory: Path, path: str, text: str) -> None:
    file = directory / f"{_document(path)}.md"
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(_INDEX_LINK.sub(r"\1index.md", text), "utf-8")


def _document(path: str) -> str:
    """Return Sphinx's name of a page, such as `operate/logs` for operate/logs.md.

    operate/README.md becomes `operate/index`, because a web server looks for index.html.
    """
    folder, name = posixpath.split(path)
    return posixpath.join(folder, "index" if name == INDEX else name.removesuffix(".md"))


def _settings(theme: Theme, version: Version) -> dict[str, object]:
    return {
        "project": theme.name,
        "home_url": theme.links.get("Home", ""),
        "extensions": ["myst_parser", "sphinx_copybutton", "release.manual.extension"],
        "nitpicky": True,
        "smartquotes": False,
        "highlight_language": "text",
        # Examples have placeholders, which a strict lexer rejects.
        "suppress_warnings": ["misc.highlighting_failure"],
        "myst_heading_anchors": 4,
        "copybutton_exclude": ".linenos, .gp, .go",
        "templates_path": [str(_HERE / "templates")],
        "html_theme": "furo",
        "html_title": escape(f"{theme.name} {version} manual"),  # furo inserts it as HTML.
        "html_logo": "logo.svg",
        "html_favicon": "logo.svg",
        "html_static_path": [str(_HERE / "static"), "static"],
        "html_css_files": ["manual.css", "brand.css"],
        "html_copy_source": False,
        "html_show_copyright": False,
        "html_show_sphinx": False,
        "html_use_index": False,
        "html_theme_options": {
            "light_css_variables": _colours(theme, scheme=0),
            "dark_css_variables": _colours(theme, scheme=1),
            "top_of_page_buttons": [],
        },
    }


def _colours(theme: Theme, scheme: int) -> dict[str, str]:
    """Return furo's CSS variables. `scheme` is 0 for the light theme, and 1 for the dark one."""
    palette = {name: both[scheme] for name, both in style_sheet.PALETTES.items()}
    backgrounds = (colours.parse(palette[name]) for name in ("page", "card"))
    accent = colours.to_hex(colours.with_contrast(colours.parse(theme.colour), *backgrounds))
    branded = ("color-brand-primary", "color-brand-content", "color-brand-visited")
    shared = {variable: palette[name] for variable, name in _SHARED_COLOURS.items()}
    return shared | dict.fromkeys(branded, accent)
