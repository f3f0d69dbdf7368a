"""The theme of a brand's web pages.

The name, logo, colour and URLs come from brand.toml. An optional `page.toml` in the same directory,
which does not affect the image, can set two more values:

    about = "Linux for the tills of Acme"     a one-line description of the system
    colour = "#b04a00"                        the colour of links and buttons, adjusted for contrast
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from release.errors import ReleaseError
from services.lib.text import textfile, toml
from services.lib.text.toml import StringFormat
from services.lib.web import style_sheet
from tools.brand import DEFAULT_BRAND, Line, Security, load_brand
from tools.brand.parser import LINE

FILE = "page.toml"
ABOUT = "A minimal Linux for containers, with automatic updates and rollback."

_HEX = StringFormat(r"#[0-9a-fA-F]{6}", "a colour such as #0a6ebd")


class ThemeError(ReleaseError):
    """A brand's page.toml is not valid."""


@dataclass(frozen=True, slots=True)
class Theme:
    """The branding of the web pages.

    `servers` maps each channel to its repository URL. `brand` is the brand's name for `--brand`.
    `rules` is the brand's own CSS, and `lines` are its own channels.
    """

    name: str
    about: str = ABOUT
    colour: str = style_sheet.COLOUR
    logo: bytes = b""
    links: Mapping[str, str] = field(default_factory=dict)
    servers: Mapping[str, str] = field(default_factory=dict)
    brand: str = DEFAULT_BRAND
    rules: str = ""
    security: Security = Security()
    lines: Mapping[str, Line] = field(default_factory=dict)


def load(directory: Path, path: Path | None = None) -> Theme:
    """Load the theme of the brand in a directory. `path` is its page.toml, if that is elsewhere.

    Raises:
        BrandError: brand.toml is invalid.
        ThemeError: page.toml is invalid.
        TextError: the style sheet is not text.
    """
    brand = load_brand(directory)
    about = ABOUT
    colour = style_sheet.brand_colour(brand.colour)
    path = path or directory / FILE
    if path.exists():
        with toml.parse(textfile.read(path, ThemeError), str(path), ThemeError) as top:
            about = top.string("about", LINE, about)
            colour = top.string("colour", _HEX, colour)
    urls = brand.urls
    links = {"Home": urls.home, "Documentation": urls.documentation, "Support": urls.support}
    logo = brand.logo.read_bytes()
    rules = style_sheet.brand_rules(brand.overlay)
    return Theme(
        brand.name,
        about,
        colour,
        logo,
        links,
        brand.channels,
        directory.name,
        rules,
        brand.security,
        brand.lines,
    )
