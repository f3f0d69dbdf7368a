"""Build step that creates the system extension `cockpit`, which is the web console.

Inputs: those of `sysext_step`, with `cockpit` for os/image/cockpit. `pages` holds further Cockpit
packages, and `python` the sources of their backends and of the token login. `static` has the part
of fleet's dashboard that the Cluster page shares.

Outputs: those of `sysext_step`. Systems that cannot mount a disk image use its cockpit.tar.
"""

from __future__ import annotations

import gzip
import re
import string
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path

from services.lib.text import textfile
from services.lib.web import colours, style_sheet
from tools.brand import Brand, load_brand
from tools.brand.image_files import rebrand
from tools.image import sysext_step
from tools.image.rootfs import apply, bytecode
from tools.image.tree.nodes import Blob, Node, content, file, from_directory
from tools.sandbox import guest

PACKAGES = "usr/share/cockpit"
PAYLOAD = "usr/lib/strake/console-python"
"""The backends and their imports. They are apart from the image's, so that they replace none."""

_BRIDGE = "usr/lib/python3/dist-packages"
"""The directory with the Python modules of cockpit-bridge."""
_PAGE = re.compile(rf"{PACKAGES}/(?!static/)[^/]+/[^/]+\.html")
_STYLESHEET = b'<link rel="stylesheet" href="../../static/branding.css" />\n'
_PAGE_STYLES = re.compile(rf"{PACKAGES}/[^/]+/[^/]+\.css\.gz")
_MISSING_FONTS = b"url(./assets/fonts/RedHat"
_FONTS = b"url(../../static/fonts/RedHat"
_DEFAULT_COLOUR = "#0066cc"
_BACKGROUNDS = {"light": ("#f2f2f2", "#c7c7c7"), "dark": ("#383838", "#5a5a5a")}
"""For each theme, the backgrounds against which the normal and the hover colour must be readable.

The first is the page background with the least contrast. The second demands more contrast.
"""


def build(step: guest.Step) -> None:
    """Build the extension image, its metadata and the archive."""
    sysext_step.build(step, _add_console)


def _add_console(tree: dict[str, Node], step: guest.Step) -> None:
    brand = load_brand(step.inputs["brand"])
    template = textfile.read(step.inputs["cockpit"] / "branding.css")
    apply.overlay(tree, _below(PACKAGES, step.inputs["pages"]))
    apply.overlay(
        tree, [file(f"{PACKAGES}/common/base.css", style_sheet.RULES.encode(), "services")]
    )
    apply.overlay(tree, _below(f"{PACKAGES}/cluster", step.inputs["static"]))
    apply.overlay(tree, _below(PAYLOAD, step.inputs["python"]))
    apply.overlay(tree, list(bytecode.nodes(tree, (_BRIDGE, PAYLOAD), strict_below=PAYLOAD)))
    apply.overlay(tree, list(branded(tree, brand, template)))
    apply.overlay(tree, list(with_served_fonts(tree)))


def with_served_fonts(tree: Mapping[str, Node]) -> Iterator[Node]:
    """Yield Cockpit's style sheets with working font URLs.

    They declare each font twice, once at a path of PatternFly's that Cockpit does not have.
    """
    for path, node in tree.items():
        if _PAGE_STYLES.fullmatch(path):
            text = gzip.decompress(content(tree, path)).replace(_MISSING_FONTS, _FONTS)
            yield replace(node, blob=Blob.of(gzip.compress(text, mtime=0)))


def _below(directory: str, source: Path) -> Iterator[Node]:
    """Yield the files of `source` as nodes in `directory`, without type stubs and gRPC stubs."""
    for node in from_directory(source, "services"):
        if not node.path.endswith((".pyi", "_pb2_grpc.py")):
            yield replace(node, path=f"{directory}/{node.path}")


def branded(tree: Mapping[str, Node], brand: Brand, template: str) -> Iterator[Node]:
    """Yield the brand's logo and style sheet, pages that load it, and units with the brand's URL.

    Cockpit looks for the first two in a directory that is named after the ID in os-release.
    """
    directory = f"{PACKAGES}/branding/{brand.id}"
    yield file(f"{directory}/logo.svg", brand.logo.read_bytes(), "brand")
    yield file(f"{directory}/branding.css", stylesheet(template, brand).encode(), "brand")
    for path, node in tree.items():
        if _PAGE.fullmatch(path):
            page = content(tree, path)
            if b"/branding.css" not in page:
                linked_page = page.replace(b"</head>", _STYLESHEET + b"</head>", 1)
                yield replace(node, blob=Blob.of(linked_page))
        elif path.startswith("usr/lib/systemd/") and node.blob is not None:
            yield replace(node, blob=Blob.of(rebrand(node.blob.read(), brand)))


def stylesheet(template: str, brand: Brand) -> str:
    """Fill in the brand's name, and shades of its colour that are readable in each theme.

    The brand's own rules follow.
    """
    colour = colours.from_ansi(brand.colour) or colours.parse(_DEFAULT_COLOUR)
    # The login page reads the name from a CSS string, and inserts it as HTML.
    escaped_name = re.sub(r"[^\w ]", lambda match: f"&#{ord(match[0])};", brand.name)
    values = {"name": escaped_name}
    for theme, (normal, hover) in _BACKGROUNDS.items():
        for key, background in ((theme, normal), (f"{theme}_hover", hover)):
            values[key] = colours.to_hex(colours.with_contrast(colour, colours.parse(background)))
    return string.Template(template).substitute(values) + style_sheet.brand_rules(brand.overlay)


if __name__ == "__main__":
    guest.main(build)
