"""Read and write `strake.toml`, which holds a product's name and pins its base.

The file has these keys:

name = "acme"                                 the brand's directory, as in os/brands/acme
sources = "https://example.org/strake.git"    the git URL of the base; optional
base = "324.0.1 fa8e0f0c55…"                  the version and commit of the base
"""

import re
from dataclasses import dataclass
from pathlib import Path

from release.branding.product.errors import ProductError
from release.source_tree import settings
from services.lib.text import textfile, toml
from services.lib.text.toml import StringFormat

FILE = "strake.toml"

_NAME = StringFormat(r"[a-z][a-z0-9]{1,23}", "lowercase letters and digits, starting with a letter")
_BASE = StringFormat(
    r"\d+\.\d+\.\d+ [0-9a-f]{40,64}", "a version and a commit, such as 324.0.1 fa8e0f…"
)


@dataclass(frozen=True, slots=True)
class Base:
    """A revision of the Strake sources: its version number and its commit."""

    version: str
    commit: str

    def __str__(self) -> str:
        return f"{self.version} {self.commit}"


@dataclass(frozen=True, slots=True)
class Settings:
    """The contents of strake.toml."""

    name: str
    sources: str
    base: Base

    def __str__(self) -> str:
        sources = f"sources = {toml.quote(self.sources)}\n" if self.sources else ""
        return (
            "# The base that this product builds on. `strake base update` rewrites the last line.\n"
            f"name = {toml.quote(self.name)}\n"
            f"{sources}base = {toml.quote(str(self.base))}\n"
        )


def parse(text: str) -> Settings:
    """Parse the text of strake.toml. Raises ProductError."""
    with toml.parse(text, FILE, ProductError) as top:
        name = top.string("name", _NAME)
        sources = top.string("sources", toml.NON_EMPTY, "")
        version, _, commit = top.string("base", _BASE).partition(" ")
        return Settings(name, sources, Base(version, commit))


def load(root: Path) -> Settings:
    """Read strake.toml from a product's directory. Raises ProductError."""
    return parse(textfile.read(root / FILE, ProductError))


def set_base(root: Path, base: Base) -> None:
    """Change the base in strake.toml, preserving the rest of the file. Raises ProductError."""
    before = textfile.read(root / FILE, ProductError)
    line = f"base = {toml.quote(str(base))}"
    after = re.sub(r"^base\s*=\s*([\"']).*?\1", line, before, count=1, flags=re.MULTILINE)
    if parse(after).base != base:
        raise ProductError(f"{FILE}: cannot edit the base automatically", f"write it as {line}")
    settings.rewrite(root / FILE, after)
