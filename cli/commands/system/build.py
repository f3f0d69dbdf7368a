"""`./strake build`: build a Pants target, show its progress, and list its artifacts."""

import json

import click

from cli.builds import artifacts, check_target, image_target, run_build
from cli.options.completers import complete_targets
from cli.options.image_variant import (
    architecture_option,
    brand_option,
    flavor_option,
    is_given,
    require_flavor_of,
)
from services.lib.cli.table import table_row
from services.lib.release.architectures import Architecture
from tools.workspace import repo_root


@click.command()
@click.argument("target", required=False, shell_complete=complete_targets)
@brand_option
@flavor_option
@architecture_option
@click.option("--json", "as_json", is_flag=True, help="Print the artifacts as JSON.")
def build(
    target: str | None, brand: str, flavor: str | None, architecture: Architecture, as_json: bool
) -> None:
    """Build TARGET, a Pants target address, and list its artifacts.

    \b
    ./strake build                       the disk image, with Debian's kernel
    ./strake build os/image:metal-iso    its installation image
    ./strake build --arch arm64          the disk image for arm64
    ./strake build --brand acme          the disk image of os/brands/acme
    ./strake build --flavor lean         the disk image with Strake's own kernel

    The first build of the lean flavor compiles a kernel, which takes about an hour of CPU time.
    """
    if target and flavor:
        raise click.UsageError(
            "TARGET and --flavor exclude each other; targets of the metal flavor have names such "
            "as os/image:metal-iso"
        )
    if target and is_given("architecture"):
        raise click.UsageError(
            "TARGET and --arch exclude each other; targets for arm64 have names such as "
            "os/image:arm64-iso"
        )
    require_flavor_of(architecture, flavor)
    if target:
        check_target(target)
    target = target or image_target(brand, flavor, architecture)
    built = artifacts(run_build(target))
    root = repo_root()
    rows = [
        {"path": str(file.path.relative_to(root)), "size": file.size, "sha256": file.sha256}
        for file in built
    ]
    if as_json:
        click.echo(json.dumps({"target": target, "artifacts": rows}, indent=2))
        return
    for row in rows:
        click.echo(table_row((row["sha256"], row["size"], row["path"]), (0, 12), right=(1,)))
