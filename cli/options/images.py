"""The options that choose the images of a new brand or product."""

from collections.abc import Callable, Sequence

import click

from cli.options.architectures import FLAVOR
from release.branding.brand.new import USUAL_IMAGES, ImageChoice
from release.contents.artifacts import FORMATS_FILE, chosen_formats
from tools.formats import table
from tools.workspace import repo_root

_flavors = click.option(
    "--flavor",
    "listed_flavors",
    type=FLAVOR,
    multiple=True,
    help="Build this flavor. Repeatable. lean compiles a kernel.  [default: metal]",
)
_formats = click.option(
    "--format",
    "formats",
    metavar="NAME",
    multiple=True,
    help="Publish only this image format and the raw disk. Repeatable.  [default: all formats]",
)


def image_options(function: Callable[..., None]) -> Callable[..., None]:
    """Add `--flavor` and `--format`."""
    return _flavors(_formats(function))


def image_choice(listed_flavors: Sequence[str], formats: Sequence[str]) -> ImageChoice:
    """Return what the options choose. Raises ReleaseError for an unknown format."""
    chosen = tuple(dict.fromkeys(listed_flavors)) or USUAL_IMAGES.flavors
    if not formats:
        return ImageChoice(chosen)
    names = tuple(dict.fromkeys(name.strip() for text in formats for name in text.split(",")))
    chosen_formats(table.load(repo_root() / FORMATS_FILE), names)  # Only to validate the names.
    return ImageChoice(chosen, names)
