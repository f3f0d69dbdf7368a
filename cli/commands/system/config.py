"""`./strake config`: validate and convert provisioning configs before a machine uses them."""

import json
import sys
from pathlib import Path

import click

from cli.builds import run_build
from cli.commands.system import image_inventory
from cli.groups import SubcommandGroup
from cli.options.architectures import ARCHITECTURE, FLAVOR
from cli.options.image_variant import brand_option, flavor_of, flavor_option
from cli.paths import CallerPath
from services.config import butane, ctl, userdata
from services.config.errors import ConfigError
from services.config.kernel import arguments as kernel_arguments
from services.lib import files
from services.lib.disk import addon as addons
from services.lib.release import architectures, flavors
from tools.image.boot import authenticode
from tools.workspace import repo_root


@click.group(cls=SubcommandGroup)
def config() -> None:
    """Validate or convert a machine's provisioning config.

    A config is a cloud-config, Ignition or Butane file, or a script. See
    docs/configure/provisioning.md.
    """


_files_dir = click.option(
    "-d",
    "--files-dir",
    type=CallerPath(file_okay=False, exists=True),
    help="Directory of the local files that a Butane config refers to.",
)


@config.command()
@click.argument("file", type=CallerPath(dir_okay=False, exists=True))
@_files_dir
@brand_option
@flavor_option
@click.option("--json", "as_json", is_flag=True, help="Print the findings and the config as JSON.")
@click.option(
    "--show-contents",
    is_flag=True,
    help="With --json, include the texts of files, units and scripts, which may hold secrets.",
)
def check(
    file: Path,
    files_dir: Path | None,
    brand: str,
    flavor: str | None,
    as_json: bool,
    show_contents: bool,
) -> None:
    """Validate a config and predict what a new machine does with it.

    \b
    ./strake config check user-data
    ./strake boot --config user-data      try it in a virtual machine

    Exits with status 1 if the config has errors. On a machine, `strakectl config check --dry-run`
    also lists the changes that the config would make. See docs/configure/config-check.md.
    """
    flavor = flavor_of(brand, flavor)
    result = image_inventory.check(ctl.read_file(file), brand, flavor, files_dir)
    if as_json:
        click.echo(json.dumps(result.as_json(contents=show_contents)))
    else:
        click.echo("\n".join(result.lines()))
    sys.exit(result.exit_status)


@config.command()
@brand_option
@click.option("--flavor", type=FLAVOR, help="With metal, record what that flavor adds.")
@click.option(
    "--root-tar",
    type=CallerPath(dir_okay=False, exists=True),
    help="Read this root.tar instead of building the root tree.",
)
def inventory(brand: str, flavor: str | None, root_tar: Path | None) -> None:
    """Record the image's programs, units and users for `config check`.

    Run this after you change the image or add packages to a brand, and commit the result.
    """
    # Each brand has one inventory. The metal flavor has a further one for all brands, which lists
    # only what that flavor adds to the image.
    is_metal = flavor == flavors.METAL
    if is_metal and brand != "strake":
        raise click.UsageError("all brands share the inventory of a flavor: omit --brand")
    if root_tar is None:
        target = "os/image:metal-tree" if is_metal else image_inventory.tree_target(brand)
        built = run_build(target).artifacts
        root_tar = next(file for path in built for file in path.rglob("root.tar"))
    path, changed = (
        image_inventory.regenerate_metal(root_tar)
        if is_metal
        else image_inventory.regenerate(brand, root_tar)
    )
    click.echo(f"{path.relative_to(repo_root())} is {'updated' if changed else 'up to date'}")


@config.command()
@click.argument("file", type=CallerPath(dir_okay=False, exists=True))
@_files_dir
def convert(file: Path, files_dir: Path | None) -> None:
    """Convert a Butane config to Ignition and print the result.

    Errors and warnings go to standard error.
    """
    decoded = userdata.decode(ctl.read_file(file))
    text, findings = butane.translate(decoded.text, files_dir)
    for finding in (*decoded.findings, *findings):
        click.echo(finding, err=True)
    click.echo(text, nl=False)
    sys.exit(0 if text else 1)  # A config with errors translates to no text.


_input_file = CallerPath(dir_okay=False, exists=True)


@config.command()
@click.argument("arguments", nargs=-1, required=True)
@click.option("--key", type=_input_file, required=True, help="The private key, as a PEM file.")
@click.option("--certificate", type=_input_file, required=True, help="Its PEM certificate.")
@click.option(
    "-o", "--output", type=CallerPath(dir_okay=False), required=True, help="Write this file."
)
@click.option("--arch", type=ARCHITECTURE, help="The machine's architecture.  [default: x86-64]")
def addon(
    arguments: tuple[str, ...], key: Path, certificate: Path, output: Path, arch: str | None
) -> None:
    """Sign kernel arguments as a UKI add-on, for machines with Secure Boot.

    The firmware must trust the certificate. See docs/configure/kernel-arguments.md.
    """
    line = " ".join(word for argument in arguments for word in argument.split())
    for word in line.split():
        if reason := kernel_arguments.problem(word):
            raise ConfigError(f"{word} cannot be added to the kernel command line: {reason}")
    if not 0 < len(line) <= kernel_arguments.MAX_BYTES:
        raise ConfigError(f"the arguments must have 1 to {kernel_arguments.MAX_BYTES} bytes")
    signer = authenticode.openssl_signer(key)
    trusted = authenticode.read_certificate(certificate)
    unsigned = addons.build(line, architectures.named(arch) if arch else architectures.DEFAULT)
    files.write(output, authenticode.sign_pe(unsigned, trusted, signer))
