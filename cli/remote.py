"""The global `--remote` options, and the Pants options that they translate to.

The options are stored in their environment variables, so that they apply to every build of the
command, in any thread.
"""

__lazy_modules__ = ["cli.caches.protos", "tools.remote", "tools.remote.endpoint"]

import os
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

import click

from cli.caches.protos import activate
from cli.paths import resolve_from_caller
from tools.buildsystem.interpreter import same_python
from tools.remote import client
from tools.remote.endpoint import Endpoint, parse_step_timeout
from tools.workspace import cache_dir, repo_root

URL_ENV = "STRAKE_REMOTE"
_OPTIONS = (
    ("--remote", URL_ENV, "URL", "Run build steps on this worker: grpc[s]://HOST:PORT."),
    ("--remote-ca", "STRAKE_REMOTE_CA", "FILE", "Trust this certificate for the worker."),
    ("--remote-token-file", "STRAKE_REMOTE_TOKEN_FILE", "FILE", "Send this token to the worker."),
    ("--remote-platform", "STRAKE_REMOTE_PLATFORM", "NAME=VALUE,…", "Select a kind of worker."),
    (
        "--remote-step-timeout",
        "STRAKE_REMOTE_STEP_TIMEOUT",
        "DURATION",
        "Let a step run this long on the worker.",
    ),
)
"""The flag, the environment variable, the metavar and the help text of each option."""
_PROTOS = "tools/remote/*.proto"
_DISPATCHER = "cli.remote_step"

_Command = TypeVar("_Command", bound=Callable[..., object])


def remote_options(function: _Command) -> _Command:
    """Add the `--remote` options to the top-level command."""
    for flag, variable, metavar, text in reversed(_OPTIONS):
        option = click.option(
            flag, envvar=variable, metavar=metavar, help=text, expose_value=False, callback=_export
        )
        function = option(function)
    return function


def _export(context: click.Context, option: click.Parameter, value: str | None) -> None:
    """Store an option in its environment variable until the command ends."""
    name = str(option.envvar)
    before = os.environ.get(name)
    if value is None or value == before:
        return
    os.environ[name] = value
    # `check_options` reads which flags were given.
    context.meta[__name__] = {*context.meta.get(__name__, ()), option.opts[0]}

    @context.call_on_close
    def restore() -> None:
        os.environ.pop(name, None)
        if before is not None:
            os.environ[name] = before


def check_options(context: click.Context) -> None:
    """Reject a malformed URL, and options that have no effect because there is no URL."""
    unused = sorted(context.meta.get(__name__, set()) - {"--remote"})
    if configured() is None and unused:
        raise click.UsageError(f"{unused[0]} requires --remote")


def configured() -> Endpoint | None:
    """Return the server that the user selected, if any. Raises RemoteError if it is malformed."""
    values = (os.environ.get(variable, "") for _, variable, _, _ in _OPTIONS)
    url, ca_file, token_file, platform, timeout = values
    if not url:
        return None
    return Endpoint(
        url,
        str(resolve_from_caller(Path(ca_file))) if ca_file else "",
        str(resolve_from_caller(Path(token_file))) if token_file else "",
        tuple(filter(None, map(str.strip, platform.split(",")))),
        step_timeout=parse_step_timeout(timeout),
    )


def stay_local(reason: str) -> None:
    """Ignore the selected server for the rest of this command, and say why."""
    if url := os.environ.pop(URL_ENV, ""):
        click.echo(f"note: building on this host, not on {url}: {reason}", err=True)


def load_protocol() -> None:
    """Make `tools.remote` importable, and keep gRPC's own log out of the user's terminal."""
    os.environ.setdefault("GRPC_VERBOSITY", "NONE")
    os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
    activate(repo_root(), cache_dir(), _PROTOS)


def pants_options(endpoint: Endpoint) -> tuple[str, ...]:
    """Check that a server is usable, and return the options that make Pants send steps to it.

    Raises:
        RemoteError: the server is unreachable, or rejects the credentials.
    """
    load_protocol()
    client.check(endpoint)
    command = [*same_python(), "-P", "-m", _DISPATCHER, "--endpoint", endpoint.dump()]
    env = {"PYTHONPATH": str(repo_root()), "XDG_CACHE_HOME": str(cache_dir().parent)}
    # Pants evaluates list and dict options as Python literals.
    return (f"--remote-steps-command={command!r}", f"--remote-steps-env={env!r}")
