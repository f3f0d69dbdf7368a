"""`./strake export image`: publish the releases' root file systems as container images."""

import json
from dataclasses import asdict
from pathlib import Path

import click

from cli.options.architectures import ARCHITECTURE
from cli.options.release_options import CHANNEL, keys_option, pinned_root
from cli.options.repository_reader import history_session, location_option, root_option
from cli.paths import CallerPath, resolve_from_caller
from release.publishing.export import tree_image
from services.lib.cli.table import table_row
from services.lib.oci import reference
from services.lib.oci.endpoints import Places
from services.lib.release import architectures
from services.lib.release.version import parse_version


@click.command()
@click.argument("destination")
@click.option(
    "--channel", "names", type=CHANNEL, multiple=True, help="Export this channel; may be repeated."
)
@click.option("--version", "requested", help="Export only this release.")
@click.option("--arch", type=ARCHITECTURE, help="The architecture for a .tar.  [default: x86-64]")
@location_option
@root_option
@click.option(
    "--authfile",
    type=CallerPath(dir_okay=False),
    help="The registry logins.  [default: podman's auth.json]",
)
@click.option("--json", "as_json", is_flag=True, help="Print the images as JSON.")
@keys_option
def image(
    destination: str,
    names: tuple[str, ...],
    requested: str | None,
    arch: str | None,
    repository: str | None,
    root: Path | None,
    authfile: Path | None,
    as_json: bool,
    keys: Path | None,
    brand: str,
) -> None:
    """Publish the root file systems of releases as container images.

    A registry gets every release that it lacks, tagged with its version, and a tag for each
    channel. A file that ends in .tar gets the newest release, for `podman load`.

    \b
    ./strake export image oci://registry.example.org/os-tree
    ./strake export image tree.tar --channel stable
    """
    is_registry = reference.is_registry(destination)
    if not is_registry and ("://" in destination or not destination.endswith(".tar")):
        raise click.UsageError("DESTINATION must be oci://HOST[:PORT]/NAME, or end in .tar")
    if is_registry and arch:
        raise click.UsageError("a registry gets all architectures: leave out --arch")
    architecture = architectures.named(arch) if arch else architectures.DEFAULT
    version = parse_version(requested) if requested else None
    with history_session(repository, brand, pinned_root(root, keys, brand)) as session:
        releases = tree_image.select(session, names or session.channel_names(), version)
        if is_registry:
            podman = Places(auth_file=str(authfile or ""))
            images = list(tree_image.to_registry(session, releases, destination, podman, _report))
        else:
            path = resolve_from_caller(Path(destination))
            newest, _ = releases[-1]
            _report(f"writing the files of {newest.version}")
            images = [tree_image.to_archive(session, newest, path, architecture)]
    if as_json:
        click.echo(json.dumps({"images": list(map(asdict, images))}, indent=2))
        return
    for image in images:
        cells = (image.version, image.id[:12], " ".join(image.tags))
        click.echo(table_row(cells, (11, 13), gap=1))


def _report(line: str) -> None:
    click.echo(line, err=True)
