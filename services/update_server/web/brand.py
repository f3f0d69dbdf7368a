"""The name, colour, logo and style rules of the web interface."""

from __future__ import annotations

import base64
import binascii
import html
import re
from dataclasses import dataclass
from pathlib import Path

from services.lib.errors import StrakeError
from services.lib.text import textfile
from services.lib.web import style_sheet

_COLOUR = "#[0-9a-fA-F]{6}"
_PNG = b"\x89PNG\r\n\x1a\n"
_GENERATED = '<meta name="generator" content="release pages">'
_LOGO = (
    b'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 32 32"><path d="M3 27h9v-8h8v-8h9V4"'
    b' fill="none" stroke="#7d8590" stroke-width="4" stroke-linejoin="round"/></svg>'
)


class BrandError(StrakeError):
    """The brand's colour or logo is not valid."""


@dataclass(frozen=True, slots=True)
class Brand:
    """A product's appearance. `colour` is `#rrggbb`, and `logo` is an SVG or PNG image."""

    name: str = ""
    colour: str = style_sheet.COLOUR
    logo: bytes = _LOGO
    rules: str = ""

    @classmethod
    def load(
        cls,
        repository: Path | None,
        name: str | None = None,
        colour: str | None = None,
        logo_path: Path | None = None,
        css_path: Path | None = None,
    ) -> Brand:
        """Return the brand of a repository's download page, with the given values replaced.

        Raises:
            BrandError: `colour`, `logo_path` or `css_path` is not valid.
        """
        if colour is not None and not re.fullmatch(_COLOUR, colour):
            raise BrandError(f"{colour!r} is not a colour", "use six hex digits, as in '#0a6ebd'")
        of_page = _of_download_page(repository / "index.html") if repository else cls()
        logo = _read_logo(logo_path) if logo_path else of_page.logo
        rules = textfile.read(css_path, BrandError) if css_path else of_page.rules
        return cls(of_page.name if name is None else name, colour or of_page.colour, logo, rules)

    @property
    def logo_type(self) -> str:
        """The media type of the logo."""
        return "image/png" if self.logo.startswith(_PNG) else "image/svg+xml"


def _of_download_page(path: Path) -> Brand:
    """Return the brand of a generated page. A missing or custom page gives the neutral brand."""
    try:
        page = path.read_text("utf-8", "replace")
    except OSError:
        return Brand()
    name = re.search("<h1>([^<]*)</h1>", page)
    colour = re.search(f"--accent: ({_COLOUR});", page)
    logo = re.search(r'rel="icon" href="data:image/svg\+xml;base64,([^"]*)"', page)
    if _GENERATED not in page or not (name and colour and logo):
        return Brand()
    rules = page.partition('<style id="brand">')[2].partition("</style>")[0]
    try:
        return Brand(html.unescape(name[1]), colour[1], base64.b64decode(logo[1]) or _LOGO, rules)
    except binascii.Error:
        return Brand()


def _read_logo(path: Path) -> bytes:
    try:
        logo = path.read_bytes()
    except OSError as error:
        raise BrandError(f"cannot read the logo {path}: {error.strerror}") from error
    if not logo.startswith(_PNG) and b"<svg" not in logo:
        raise BrandError(f"the logo {path} is neither an SVG nor a PNG image")
    return logo
