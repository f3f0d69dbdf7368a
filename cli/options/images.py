"""The options that choose the images of a new brand or product."""

from __future__ import annotations

from collections.abc import Callable, Sequence

import click

from release.branding.brand.new import ImageChoice
from release.contents.artifacts import FORMATS_FILE, chosen_formats
from tools.formats import table
from tools.workspace import repo_root

_metal_only = click.option(
    "--metal-only",
    is_flag=True,
    help="Build only the metal flavor. It uses Debian's kernel, so none is compiled.",
)
_formats = click.option(
    "--format",
    "formats",
    metavar="NAME",
    multiple=True,
    help="Publish only this image format and the raw disk. Repeatable.  [default: all formats]",
)


def image_options(function: Callable[..., None]) -> Callable[..., None]:
    """Add `--metal-only` and `--format`."""
    return _metal_only(_formats(function))


def image_choice(metal_only: bool, formats: Sequence[str]) -> ImageChoice:
    """Return what the options choose. Raises ReleaseError for an unknown format."""
    if not formats:
        return ImageChoice(metal_only)
    names = tuple(dict.fromkeys(name.strip() for text in formats for name in text.split(",")))
    chosen_formats(table.load(repo_root() / FORMATS_FILE), names)  # Only to validate the names.
    return ImageChoice(metal_only, names)
