"""`./strake worker`: run the build steps of other hosts."""

__lazy_modules__ = ["tools.remote.worker"]

import os
import signal
import socket
import time
from contextlib import suppress
from pathlib import Path

import click

from cli.hints import shell_path
from cli.paths import CallerPath
from cli.remote import load_protocol
from tools.debian.settings import config_path
from tools.remote.endpoint import is_loopback
from tools.remote.worker import credentials, server
from tools.workspace import cache_dir


@click.command()
@click.option("--host", default="127.0.0.1", help="The address to listen on.  [default: 127.0.0.1]")
@click.option(
    "--port",
    default=50051,
    type=click.IntRange(0, 65535),
    help="The port to listen on; 0 picks a free port.  [default: 50051]",
)
@click.option(
    "--name",
    "names",
    multiple=True,
    help="A host name or IP address that clients use, for the certificate. Can be repeated.",
)
@click.option("--tls", is_flag=True, help="Require TLS and the token on a loopback address too.")
@click.option(
    "--credentials",
    "keys",
    type=CallerPath(file_okay=False),
    help="The directory with worker.crt, worker.key and token.  [default: ~/.config/strake/worker]",
)
@click.option(
    "--directory",
    type=CallerPath(file_okay=False),
    help="The directory for inputs and results.  [default: ~/.cache/strake/worker]",
)
@click.option(
    "--jobs",
    default=1,
    type=click.IntRange(1),
    help="The number of steps to run at once. Each uses all CPUs.  [default: 1]",
)
@click.option(
    "--max-size",
    default=20,
    type=click.IntRange(1),
    metavar="GB",
    help="Remove the least recently used inputs and results beyond this size.  [default: 20]",
)
def worker(
    host: str,
    port: int,
    names: tuple[str, ...],
    tls: bool,
    keys: Path | None,
    directory: Path | None,
    jobs: int,
    max_size: int,
) -> None:
    """Run the build steps that other hosts send with --remote.

    \b
    ./strake worker                                            for this host, or an SSH tunnel
    ./strake worker --host 0.0.0.0 --name builds.example.org   for a team

    The worker needs no preparation, because each step arrives with all that it needs. On any
    address but loopback, it requires TLS and a token, and creates both on its first start.

    It prints its URL when it is ready. Stop it with Ctrl-C.
    """
    load_protocol()
    secrets = None
    asks_for_tls = bool(tls or names or keys)
    if asks_for_tls or not is_loopback(host):
        secrets = credentials.ensure(keys or config_path(os.environ).parent / "worker", names)
    if os.geteuid() == 0:
        click.echo(
            "warning: every client can run commands as root; run the worker as an ordinary user",
            err=True,
        )
    directory = directory or cache_dir() / "worker"
    settings = server.Settings(directory, host, port, jobs, max_size * 10**9, secrets)
    # SIGTERM is the normal way to stop a server, so it is not a failure.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with suppress(KeyboardInterrupt), server.serve(settings, _log) as bound_port:
        scheme = "grpcs" if secrets else "grpc"
        url = f"{scheme}://{_url_host(host, names)}:{bound_port}"
        options = f"--remote {url}"
        if secrets:
            options += f" --remote-ca {shell_path(secrets.certificate)}"
            options += f" --remote-token-file {shell_path(secrets.token)}"
        click.echo(url)
        copy = "copy the certificate and the token to a client, and " if secrets else ""
        click.echo(f"{copy}build with: ./strake {options} build", err=True)
        signal.pause()


def _url_host(host: str, names: tuple[str, ...]) -> str:
    if names:
        name = names[0]
    elif is_loopback(host):
        name = host
    else:
        name = socket.gethostname()
    return f"[{name}]" if ":" in name else name  # An IPv6 address needs brackets.


def _log(text: str) -> None:
    click.echo(f"{time.strftime('%F %T')} {text}", err=True)
