"""`./strake export oci`: copy releases to a registry or a directory."""

import json
import tempfile
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import click

from cli.options.architectures import ARCHITECTURE
from cli.options.release_options import (
    CHANNEL,
    complete_versions,
    keys_option,
    now,
    pinned_root,
    source_location,
)
from cli.options.repository_reader import location_option, root_option
from cli.paths import CallerPath, resolve_from_caller
from cli.progress.byte_bar import DelayedProgressBar
from release.publishing.export import oci as exports
from release.repository.bucket import source_at
from services.lib import trust
from services.lib.cli.table import table_row
from services.lib.oci import reference
from services.lib.oci.artifact import File
from services.lib.oci.endpoints import Places
from services.lib.release import architectures
from services.lib.release.version import parse_version
from services.lib.text.sizes import megabytes_of


@click.command()
@click.argument("destination")
@click.option(
    "--channel", "names", type=CHANNEL, multiple=True, help="Export this channel; may be repeated."
)
@click.option(
    "--since",
    metavar="VERSION",
    shell_complete=complete_versions,
    help="Leave out releases older than VERSION, except those that machines still install.",
)
@click.option("--updates-only", is_flag=True, help="Leave out the disk images for new machines.")
@click.option("--arch", type=ARCHITECTURE, help="Leave out the files of other architectures.")
@location_option
@root_option
@click.option("--accept-expired", is_flag=True, help="Copy a source whose metadata has expired.")
@click.option(
    "--authfile",
    type=CallerPath(dir_okay=False),
    help="The registry logins.  [default: podman's auth.json]",
)
@click.option(
    "--replace", "overwrite", is_flag=True, help="Discard what DESTINATION's tag holds now."
)
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
@keys_option
def oci(
    destination: str,
    names: tuple[str, ...],
    since: str | None,
    updates_only: bool,
    arch: str | None,
    repository: str | None,
    root: Path | None,
    accept_expired: bool,
    authfile: Path | None,
    overwrite: bool,
    as_json: bool,
    keys: Path | None,
    brand: str,
) -> None:
    """Mirror releases to a registry, or to a directory such as a USB stick.

    DESTINATION is oci://HOST[:PORT]/NAME[:TAG] or a directory, which becomes an OCI image layout.
    Machines update from it with SERVER=oci://… or with strakectl update --from DIRECTORY.

    \b
    ./strake export oci oci://registry.example.org/os
    ./strake export oci /media/stick --channel stable --updates-only

    Without --channel, all channels are exported. Channels that DESTINATION already has are always
    kept up to date; those that --channel does not name keep their earlier --since, --arch and
    --updates-only. A copy of an export leaves out what that export left out.

    Only missing files are copied, each is verified against the signed metadata, and the metadata
    changes last. No signing key is needed. Export again after each refresh.
    """
    left_out_kinds = exports.installation_kinds() if updates_only else frozenset()
    left_out_architectures = frozenset(architectures.NAMES) - {arch} if arch else frozenset()
    oldest = parse_version(since) if since else None
    selection = exports.Selection(names, oldest, left_out_kinds, left_out_architectures)
    podman = Places(auth_file=str(authfile or ""))
    source = source_at(source_location(repository, brand), podman=podman)
    source = replace(source, expiry=trust.Expiry(ignore=accept_expired))
    pinned = pinned_root(root, keys, brand)
    with ExitStack() as stack:
        cache = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        try:
            session = stack.enter_context(trust.session(cache, pinned, source, now()))
        except trust.ExpiredError as error:
            hint = "pass --accept-expired to copy it anyway, or re-sign it if it is yours"
            raise trust.ExpiredError(error.message, hint, command="./strake refresh") from error
        for name in names:
            session.channel(name)  # fail before the destination is created
        target = _open(destination, podman, stack)
        bar = stack.enter_context(DelayedProgressBar("exporting"))
        summary = exports.export(session, target, selection, bar, overwrite=overwrite)
        expires = session.timestamp.expires
    if as_json:
        document = {
            "destination": str(target),
            "digest": summary.digest,
            "channels": {
                name: list(map(str, versions)) for name, versions in summary.releases.items()
            },
            "filters": {name: str(summary.filters[name]) for name in summary.releases},
            "blobs": len(summary.blobs),
            "bytes": _bytes(summary.blobs),
            "copied_blobs": len(summary.copied),
            "copied_bytes": _bytes(summary.copied),
            "expires": expires.isoformat(),
        }
        click.echo(json.dumps(document, indent=2))
        return
    _print_channels(summary)
    click.echo(
        f"copied {len(summary.copied)} of {len(summary.blobs)} blobs to {target}"
        f" ({megabytes_of(_bytes(summary.copied), _bytes(summary.blobs))})"
    )
    click.echo(
        f"the metadata {'expires' if expires > now() else 'expired'} on {expires:%Y-%m-%d %H:%M}"
        " UTC; after that, machines need --accept-expired or MAX_METADATA_AGE"
    )


def _print_channels(summary: exports.Summary) -> None:
    for name, versions in summary.releases.items():
        older = f" and {len(versions) - 1} older" if len(versions) > 1 else ""
        filters = str(summary.filters[name])
        options = f" ({filters})" if filters else ""
        newest = versions[0] if versions else "no release"
        click.echo(table_row((name, f"{newest}{older}{options}"), (7,), gap=1))


def _open(destination: str, podman: Places, stack: ExitStack) -> exports.Destination:
    if reference.is_registry(destination):
        return exports.RegistryDestination(destination, podman)
    if not destination or "://" in destination or destination.startswith(("oci:", "dir:")):
        raise exports.ExportError(
            "the destination is neither an oci:// URL nor a directory",
            "write oci://HOST[:PORT]/NAME, or a path",
        )
    directory = resolve_from_caller(Path(destination))
    return stack.enter_context(exports.DirectoryDestination.opened(directory))


def _bytes(blobs: tuple[File, ...]) -> int:
    return sum(blob.size for blob in blobs)
