"""`./strake sources`: collect or publish the corresponding source code of a release."""

import json
import os
from pathlib import Path

import click

from cli.options.release_options import (
    complete_versions,
    keys_option,
    now,
    open_repository,
    repository_option,
)
from cli.options.repository_reader import history_session
from cli.paths import CallerPath
from cli.progress.builds import log
from cli.progress.download_bar import download_bar
from release.assurance.rebuilds.published import PublishedRelease, find, find_withdrawn
from release.repository import Repository, add_supplements, supplements, withdrawn
from release.signing.sigstore.trusted import release_signers
from release.source_tree.git import WorkTree
from release.workflows.sources import archive, bundle
from release.workflows.sources.collect import Network
from services.lib.release.version import Version, parse_version
from services.lib.text.controls import printable
from services.lib.text.plural import counted
from services.lib.trust.layout import SOURCES
from tools.debian import commands, mirrors, settings, source_order
from tools.debian.catalogue import Catalogue
from tools.debian.transport import Transport
from tools.workspace import repo_root, store_dir


@click.command()
@click.argument("version", shell_complete=complete_versions)
@click.argument("output", metavar="[DIR]", required=False, type=CallerPath(file_okay=False))
@click.option("--publish", is_flag=True, help="Put the sources in the repository instead of DIR.")
@click.option("--accept-gaps", is_flag=True, help="Go on although some sources are missing.")
@repository_option
@keys_option
@click.option("--json", "as_json", is_flag=True, help="Print the files and the gaps as JSON.")
def sources(
    version: str,
    output: Path | None,
    publish: bool,
    accept_gaps: bool,
    repository: Path | None,
    keys: Path | None,
    brand: str,
    as_json: bool,
) -> None:
    """Collect the corresponding source code of release VERSION in DIR/VERSION.

    That is the Debian source of every package in the release and of the code linked into it, the
    source of its Python packages, the kernel's configuration, and the release's commit. One DIR can
    hold many releases, and stores each file once. If any source is missing, the command lists it
    and exits with status 1.

    \b
    ./strake sources 400.0.0 /srv/sources
    ./strake sources 400.0.0 --publish      beside the release, linked from its download page
    """
    has_output = output is not None
    if publish == has_output:  # both, or neither
        raise click.UsageError("give either DIR or --publish")
    wanted = parse_version(version)
    repo = open_repository(repository, keys, brand)
    release = _find(repo, wanted, brand)
    tree = WorkTree(repo_root())
    store = store_dir()
    if publish:
        for channel in bundle.channels_with(repo, wanted):
            repo.keys.require_threshold(channel)  # before the long download
    packages = archive.locked_at(tree, release.commit, release.brand)
    with download_bar("sources") as (note, progress):

        def catalogue() -> Catalogue:
            """Open the Debian mirror's indices. This is called only if they are needed."""
            archive.restore(packages, repo.store.directory, store)  # Only the catalogue reads them.
            # Expired indices do no harm, because only locked versions are looked up.
            return commands.open_catalogue(tree.root, store, note, progress, allow_expired=True)

        network = Network(
            catalogue=catalogue,
            connect=lambda: (
                mirrors.choose_with_debian(store),
                Transport(settings.network(store, os.environ)),
            ),
            note=note,
            progress=progress,
        )
        directory = output or repo.store.directory / bundle.DIRECTORY
        result = bundle.write(tree, repo, release, directory, network, accept_gaps=accept_gaps)
    if publish and result.directory:
        _sign(repo, release, result.directory)
    if as_json:
        where = str(result.directory) if result.directory else None
        click.echo(json.dumps({"directory": where, **result.index}, indent=2))
    else:
        for gap in result.gaps:
            click.echo(f"missing: {printable(str(gap))}")
    incomplete = counted(len({gap.component for gap in result.gaps}), "component")
    if result.directory is None:
        raise bundle.SourcesError(
            f"the sources of {incomplete} are missing, so {directory / version} was not written",
            "the downloads are kept; pass --accept-gaps, or set STRAKE_DEBIAN_MIRROR to a mirror "
            f"that has the rest, such as '{source_order.SNAPSHOT_URL}/archive/debian/DATE "
            f"{source_order.SNAPSHOT_URL}/archive/debian-security/DATE' "
            "with a DATE like 20270101T000000Z",
        )
    for path in result.private_keys:
        log(f"left out, because it has a private key: {path}")
    rows = result.index["files"]
    size_by_digest = {row["sha256"]: row["size"] for row in rows}  # Equal files are stored once.
    size_mb = sum(size_by_digest.values()) / 1e6
    state = f"WITHOUT the sources of {incomplete}" if result.gaps else "complete"
    log(f"{counted(len(rows), 'file')}, {size_mb:,.0f} MB, in {result.directory}: {state}")


def _find(repository: Repository, version: Version, brand: str) -> PublishedRelease:
    """Return a release, even a withdrawn one: those who got it have a right to its sources."""
    signers = release_signers(repository.keys)
    is_offered = bundle.channels_with(repository, version)
    if is_offered or not withdrawn.channels_of(repository.state(), version):
        return find(repository, version, signers)
    root = repository.keys.complete_roots()[-1].to_bytes()
    with history_session(str(repository.store.directory), brand, root) as session:
        return find_withdrawn(session, version, signers)


def _sign(repository: Repository, release: PublishedRelease, directory: Path) -> None:
    """Sign the index, which has the hashes of all files, in each channel that has the release."""
    version = release.manifest.version
    index = (directory / bundle.INDEX).read_bytes()
    name = f"{release.manifest.fields['brand']}_{version}-sources.json"
    channels = bundle.channels_with(repository, version)
    if not channels:
        log(f"warning: {version} was withdrawn, so its list of sources is not signed or linked")
    for channel in channels:
        file = supplements.File(name, index, version)
        add_supplements(repository, channel, SOURCES, [file], now())
        log(f"signed the list of sources in {channel}")
