"""The options of commands that only read a release repository, and a session to read it with."""

import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import click

from cli.options.release_options import REPOSITORY_DEFAULT, now, source_location
from cli.paths import CallerPath
from release.repository.bucket import source_at
from services.lib import trust

location_option = click.option(
    "--repository",
    metavar="LOCATION",
    envvar="STRAKE_REPOSITORY",
    help=f"The source: a directory, a bucket, a URL or an OCI export.  {REPOSITORY_DEFAULT}",
)
root_option = click.option(
    "--root",
    type=CallerPath(dir_okay=False),
    help="The trusted TUF root.  [default: the newest in the key directory]",
)


@contextmanager
def history_session(repository: str | None, brand: str, root: bytes) -> Iterator[trust.Session]:
    """Open a repository to read its history. Signatures are verified; expiry only gives a note."""
    source = source_at(source_location(repository, brand))
    source = replace(source, expiry=trust.Expiry(ignore=True))
    with (
        tempfile.TemporaryDirectory() as cache,
        trust.session(Path(cache), root, source, now()) as session,
    ):
        if (expires := session.timestamp.expires) <= now():
            click.echo(
                f"note: the metadata expired on {expires:%Y-%m-%d}, so newer releases may exist",
                err=True,
            )
        yield session
