"""The options that select the image to build or boot: its brand, flavor and architecture."""

from __future__ import annotations

import click
from click.core import ParameterSource

from cli.options.architectures import ARCHITECTURE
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
    default=flavors.LEAN,
    show_default=True,
    type=click.Choice(flavors.ALL),
    help="The flavor of the image. metal has the drivers and tools for physical servers.",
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


def flavor_of(brand: str, option: str) -> str:
    """Return the value of `--flavor` if it was given, and else the brand's `main_flavor`."""
    return option if is_given("flavor") else main_flavor(brand)


def require_flavor_of(architecture: Architecture, flavor: str) -> None:
    """Raise click.UsageError if `--flavor` names a flavor that the architecture lacks.

    arm64 has only the metal flavor. `--arch arm64` alone is accepted, although `flavor` then has
    the option's default value. `--arch arm64 --flavor default` is an error.
    """
    if architecture != architectures.DEFAULT and is_given("flavor") and flavor != flavors.METAL:
        raise click.UsageError(f"{architecture} has only the metal flavor")


def main_flavor(brand: str) -> str:
    """Return the flavor that commands use for a brand unless told otherwise.

    That is the first flavor that the brand builds. A brand that does not exist is no error here,
    and gets the default flavor.
    """
    directory = repo_root() / "os/brands" / brand
    if brand == DEFAULT_BRAND or not (directory / "brand.toml").is_file():
        return flavors.LEAN
    return load_brand(directory).main_flavor
