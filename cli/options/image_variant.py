"""The options that select the image to build or boot: its brand, flavor and architecture."""

import click
from click.core import ParameterSource

from cli.options.architectures import ARCHITECTURE, FLAVOR
from cli.options.completers import complete_brands
from services.lib.release import architectures, flavors
from services.lib.release.architectures import Architecture
from tools.brand import DEFAULT_BRAND, load_brand
from tools.workspace import repo_root

brand_option = click.option(
    "--brand",
    default="strake",
    envvar="STRAKE_BRAND",
    shell_complete=complete_brands,
    help="Use the image of this brand.  [default: strake]",
)


flavor_option = click.option(
    "--flavor",
    type=FLAVOR,
    help="The flavor of the image. lean compiles a kernel.  [default: the brand's first]",
)


architecture_option = click.option(
    "--arch",
    "architecture",
    default=architectures.DEFAULT.name,
    show_default=True,
    type=ARCHITECTURE,
    callback=lambda _context, _parameter, name: architectures.named(name),
    help="The CPU architecture of the image. arm64 has only the metal flavor.",
)


firmware_option = click.option(
    "--firmware",
    default="uefi",
    show_default=True,
    type=click.Choice(["uefi", "bios"]),
    help="The machine's firmware.",
)


def is_given(name: str) -> bool:
    """Return whether the running command's option `name` is on the command line."""
    return click.get_current_context().get_parameter_source(name) is ParameterSource.COMMANDLINE


def require_flavor_of(architecture: Architecture, flavor: str | None) -> None:
    """Raise click.UsageError if `--flavor` names a flavor that the architecture lacks."""
    if architecture != architectures.DEFAULT and flavor == flavors.LEAN:
        raise click.UsageError(f"{architecture} has only the metal flavor")


def flavor_of(brand: str, option: str | None = None) -> str:
    """Return the value of `--flavor` if it was given, and else the brand's first flavor.

    A brand that does not exist is no error here, and gets the metal flavor.
    """
    directory = repo_root() / "os/brands" / brand
    if option:
        return option
    if brand == DEFAULT_BRAND or not (directory / "brand.toml").is_file():
        return flavors.METAL
    return load_brand(directory).main_flavor
