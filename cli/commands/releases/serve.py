"""`./strake serve`: serve a release repository over HTTP, for testing."""

import signal
from contextlib import suppress
from pathlib import Path

import click

from cli.options.release_options import (
    RepositoryPath,
    brand_dir,
    existing_repository,
    keys_option,
    now,
    pinned_root,
)
from cli.options.repository_reader import root_option
from release.contents.artifacts import FORMATS_FILE
from release.errors import ReleaseError
from release.publishing import theme
from release.publishing.diff import read_slot
from release.publishing.serve import PageSettings, Server
from release.publishing.serve.watch import BackgroundVerifier
from tools.formats import table
from tools.workspace import repo_root


@click.command()
@click.argument(
    "location",
    type=RepositoryPath(),
    required=False,
    metavar="[DIRECTORY]",
)
@click.option(
    "--repository",
    type=RepositoryPath(),
    envvar="STRAKE_REPOSITORY",
    help="Alternative to DIRECTORY.",
)
@click.option("--host", default="127.0.0.1", help="The address to listen on.  [default: 127.0.0.1]")
@click.option(
    "--port",
    default=8080,
    type=click.IntRange(0, 65535),
    help="The port to listen on; 0 picks a free port.  [default: 8080]",
)
@root_option
@keys_option
def serve(
    location: Path | None,
    repository: Path | None,
    host: str,
    port: int,
    root: Path | None,
    keys: Path | None,
    brand: str,
) -> None:
    """Serve the release repository in DIRECTORY over HTTP, with its download pages.

    DIRECTORY defaults to the brand's repository: dist/repository or dist/repository-BRAND. It can
    also be the URL of a bucket, of which only the newest releases are verified.

    Machines can update from the printed URL, and ./strake verify can check it. The pages are the
    repository's static pages, plus a status that shows whether all files match their signatures.
    Stop the server with Ctrl-C.
    """
    path = existing_repository(location or repository, brand).resolve()
    formats = {row.name: row for row in table.load(repo_root() / FORMATS_FILE)}
    look = PageSettings(theme.load(brand_dir(brand)), formats, read_slot)
    watch = BackgroundVerifier(path, pinned_root(root, keys, brand), now)
    with _listen(path, watch, host, port, look) as server:
        # SIGTERM is the normal way to stop a server, so it is not a failure.
        signal.signal(signal.SIGTERM, signal.default_int_handler)
        watch.poll()  # This starts the first verification, in the background.
        click.echo(server.url)
        with suppress(KeyboardInterrupt):
            server.serve_forever()


def _listen(
    path: Path, watch: BackgroundVerifier, host: str, port: int, look: PageSettings
) -> Server:
    try:
        return Server(path, watch, host, port, look)
    except (OSError, UnicodeError) as error:
        reason = getattr(error, "strerror", None) or error
        raise ReleaseError(f"cannot listen on {host} port {port}: {reason}") from error
