"""`./strake docs`: build and serve the manual, and regenerate its reference."""

__lazy_modules__ = [
    "cli.app",
    "cli.caches.protos",
    "cli.commands.testing.try_setup",
    "tests.recordings.sessions",
]

import tempfile
from contextlib import suppress
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import click

from cli.app import strake
from cli.builds import run_build
from cli.caches.protos import activate
from cli.commands.testing.try_setup import scenario
from cli.groups import SubcommandGroup
from cli.options.completers import complete_brands
from cli.options.release_options import brand_dir
from cli.paths import CallerPath
from release.contents.artifacts import DEFAULT_BRAND, brand_target
from release.manual.pages import ManualError
from release.manual.step import ARCHIVE, unpack
from services.lib.files import write
from tests.recordings.sessions import SESSIONS
from tools.brand import load_brand
from tools.workspace import cache_dir, repo_root

TARGET = "release/manual:site"


class _Handler(SimpleHTTPRequestHandler):
    def log_message(self, *args: Any, **kwargs: Any) -> None:
        """Log no requests."""


@click.group(cls=SubcommandGroup, invoke_without_command=True)
@click.option("--host", default="127.0.0.1", show_default=True, help="The address to listen on.")
@click.option(
    "--port",
    default=8090,
    show_default=True,
    type=click.IntRange(0, 65535),
    help="The port to listen on; 0 picks a free port.",
)
@click.option(
    "--output",
    type=CallerPath(file_okay=False),
    help="Write the site to this new or empty directory instead of serving it.",
)
@click.option(
    "--brand",
    default=DEFAULT_BRAND,
    show_default=True,
    envvar="STRAKE_BRAND",
    shell_complete=complete_brands,
    help="Use the name and colours of this brand.",
)
@click.pass_context
def docs(context: click.Context, host: str, port: int, output: Path | None, brand: str) -> None:
    """Build the manual as a site with navigation and search, and serve it.

    \b
    ./strake docs
    ./strake docs --brand acme --output public/docs

    The site has the brand's name and colours, and needs no network. A broken link fails the build.
    """
    if context.invoked_subcommand:
        return
    if output is not None:
        if output.is_dir() and any(output.iterdir()):
            raise ManualError(f"{output} is not empty", "choose a new or empty directory")
        unpack(_build(brand), output)
        click.echo(f"The manual is in {output / 'index.html'}")
        return
    with tempfile.TemporaryDirectory(prefix="manual-") as site:
        try:
            server = ThreadingHTTPServer((host, port), partial(_Handler, directory=site))
        except OSError as error:
            raise ManualError(
                f"cannot listen on {host}:{port}: {error.strerror}",
                "choose another --port or --host",
            ) from error
        with server:
            unpack(_build(brand), Path(site))
            click.echo(f"The manual is at http://{host}:{server.server_port}/ (stop with Ctrl-C)")
            with suppress(KeyboardInterrupt):
                server.serve_forever()


def _build(brand: str) -> Path:
    target = brand_target(repo_root(), load_brand(brand_dir(brand)), TARGET)
    return next(file for path in run_build(target).artifacts for file in path.rglob(ARCHIVE))


@docs.command()
@click.option(
    "--check", is_flag=True, help="Change nothing; exit with status 1 if one is outdated."
)
def generate(check: bool) -> None:
    """Rewrite the reference pages and the quoted figures from their definitions."""
    root = repo_root()
    files = _outdated(root)
    if check and files:
        raise ManualError(
            f"out of date: {', '.join(files)}", "regenerate", command="./strake docs generate"
        )
    for path, text in files.items():
        if text is None:
            (root / path).unlink()
        else:
            (root / path).parent.mkdir(exist_ok=True)
            write(root / path, text.encode())
        click.echo(f"{'deleted' if text is None else 'wrote'} {path}")
    if not files:
        click.echo("The generated pages are up to date.")


@docs.command()
@click.argument(
    "sessions",
    nargs=-1,
    type=click.Choice(["rollout", "cluster", "machine", "product", "downloads"]),
    metavar="[SESSION]...",
)
def record(sessions: tuple[str, ...]) -> None:
    """Record the transcripts and pictures of the README and the manual again.

    \b
    ./strake docs record            all sessions
    ./strake docs record rollout    the update server and its pictures, with simulated machines
    ./strake docs record cluster    four machines in a lab
    ./strake docs record machine    updates and rollbacks in a virtual machine
    ./strake docs record product    a new product, up to its first stable release
    ./strake docs record downloads  the download page in dist/repository-acme

    A block whose command fails stays as it was, and the exit status is then 1.
    """
    activate(repo_root(), cache_dir())
    with scenario() as context:
        for name in dict.fromkeys(sessions or SESSIONS):
            with context.step(f"record the session {name}"):
                SESSIONS[name](context, repo_root())


def _outdated(root: Path) -> dict[str, str | None]:
    """Return the new text of each outdated file, by its path. None means: delete the file."""
    activate(root, cache_dir())
    # Pants must not see this import. The generator imports the container service (gear), so each
    # change to gear would run the tests of all commands again.
    from cli.reference.generate import outdated  # pants: no-infer-dep

    return outdated(root, strake)
