"""`./strake container`: build container images with BuildKit."""

__lazy_modules__ = ["cli.commands.system", "tools.buildkit.daemon"]

import gc
from collections.abc import Callable
from functools import partial
from typing import Any

import click

from cli.caches.protos import activate
from cli.commands.system import container_build
from cli.groups import SubcommandGroup
from cli.paths import CallerPath
from tools.buildkit.daemon import remove_state
from tools.workspace import cache_dir, repo_root

_Function = Callable[..., None]


def _list(*names: str, metavar: str, text: str) -> Callable[[_Function], _Function]:
    return click.option(*names, multiple=True, metavar=metavar, help=text)


def _file(name: str, text: str) -> Callable[[_Function], _Function]:
    return click.option(name, type=CallerPath(dir_okay=False), metavar="FILE", help=text)


_OLD_FLAGS = ("rm", "force-rm", "compress")
"""Options of Docker's old builder that make no difference with BuildKit."""
_OLD_SETTINGS = (
    "cpu-period", "cpu-quota", "cpu-shares", "cpuset-cpus", "cpuset-mems", "isolation", "memory",
    "memory-swap", "security-opt",
)  # fmt: skip
"""Options of the old builder that take a value. They are ignored with a warning."""
_UNSUPPORTED = ("call", "cgroup-parent", "policy")


def _warn(_context: click.Context, option: click.Parameter, value: object) -> None:
    if value:
        click.echo(f"warning: BuildKit ignores {option.opts[0]}", err=True)


def _refuse(_context: click.Context, option: click.Parameter, value: object) -> None:
    if value:
        raise click.UsageError(f"{option.opts[0]} is not supported; use `docker buildx build`")


def _other_buildx_options(function: _Function) -> _Function:
    """Accept the options that buildx ignores, and name those that only buildx has."""
    hidden = partial(click.option, hidden=True, expose_value=False)
    short = {"memory": ["-m"], "cpu-shares": ["-c"]}
    for option in (
        *(hidden(f"--{name}", is_flag=True) for name in _OLD_FLAGS),
        *(hidden(f"--{name}", *short.get(name, ()), callback=_warn) for name in _OLD_SETTINGS),
        hidden("--squash", is_flag=True, callback=_warn),
        *(hidden(f"--{name}", callback=_refuse) for name in _UNSUPPORTED),
        *(hidden(f"--{name}", is_flag=True, callback=_refuse) for name in ("check", "debug")),
    ):
        function = option(function)
    return function


@click.group(cls=SubcommandGroup)
def container() -> None:
    """Build container images with BuildKit."""


@container.command()
@click.argument("context")
@click.option("-f", "--file", metavar="FILE", help="The Dockerfile, or - for standard input.")
@_list("-t", "--tag", "tags", metavar="NAME", text="A name of the image.")
@_list("-o", "--output", "outputs", metavar="OUTPUT", text="A destination, such as oci=app.tar.")
@click.option("--push", is_flag=True, help="Push the image to the registries of its tags.")
@click.option("--load", is_flag=True, help="Store the image in dockerd.")
@click.option("--target", default="", metavar="STAGE", help="The stage to build.")
@_list("--build-arg", "args", metavar="NAME[=VALUE]", text="A value for ARG.")
@_list("--build-context", "contexts", metavar="NAME=SOURCE", text="A further context or base.")
@_list("--label", "labels", metavar="NAME=VALUE", text="A label of the image.")
@_list("--annotation", "annotations", metavar="NAME=VALUE", text="An annotation of the image.")
@_list("--platform", "platforms", metavar="OS/ARCH,...", text="The platforms to build for.")
@_list("--secret", "secrets", metavar="id=ID,src=FILE", text="A secret for RUN --mount.")
@_list("--ssh", "agents", metavar="default|ID=SOCKET", text="An SSH agent for RUN --mount.")
@_list("--cache-from", metavar="CACHE", text="A cache to use, such as type=local,src=DIR.")
@_list("--cache-to", metavar="CACHE", text="A cache to write, such as type=local,dest=DIR.")
@click.option("--no-cache", is_flag=True, help="Run all steps again.")
@_list("--no-cache-filter", metavar="STAGE,...", text="Run the steps of these stages again.")
@click.option("--pull", is_flag=True, help="Look for newer base images.")
@click.option(
    "--network",
    type=click.Choice(["default", "host", "none"]),
    default="default",
    help="The network of RUN.",
)
@_list("--add-host", "hosts", metavar="HOST=IP", text="An entry of /etc/hosts during RUN.")
@_list("--allow", metavar="ENTITLEMENT", text="network.host or security.insecure.")
@click.option("--shm-size", metavar="SIZE", help="The size of /dev/shm during RUN.")
@_list("--ulimit", "ulimits", metavar="NAME=SOFT[:HARD]", text="A resource limit of RUN.")
@_list("--attest", metavar="type=TYPE,...", text="An attestation to attach.")
@click.option("--provenance", metavar="true|OPTIONS", help="Short for --attest type=provenance.")
@click.option("--sbom", metavar="true|OPTIONS", help="Short for --attest type=sbom.")
@click.option(
    "--timestamp",
    type=click.IntRange(0),
    metavar="SECONDS",
    help="Give the image and its new files this time, for a reproducible digest.",
)
@click.option(
    "--builder",
    metavar="ADDRESS",
    help="unix:///PATH, tcp://HOST:PORT, or private.  [default: a running daemon, else private]",
)
@_file("--tlscacert", "The CA of a buildkitd with TLS.")
@_file("--tlscert", "The client certificate for it.")
@_file("--tlskey", "The key of the client certificate.")
@_file("--iidfile", "Write the image's digest to this file.")
@_file("--metadata-file", "Write the result to this file, as JSON.")
@click.option(
    "--progress",
    type=click.Choice(["auto", "plain", "tty", "quiet", "rawjson"]),
    default="auto",
    envvar="BUILDKIT_PROGRESS",
    help="The display on standard error.",
)
@click.option("-q", "--quiet", is_flag=True, help="Print only the image's digest.")
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
@_other_buildx_options
def build(**options: Any) -> None:
    """Build a container image from a Dockerfile.

    \b
    ./strake container build . -t app:1 --output oci=app.tar
    ./strake container build . -t registry.example.org/app:1 --push
    ./strake container build . --target site --output local=public

    CONTEXT is a directory, or the URL of a Git repository or an archive. It takes most options of
    `docker buildx build`. The build runs in the buildkitd or dockerd of this machine, or else in a
    private daemon from locked packages, which needs no root.
    """
    activate(repo_root(), cache_dir())  # This makes the generated protobuf modules importable.
    # Importing the build's modules creates many objects and no garbage, so collecting would only
    # cost time.
    gc.disable()
    run = container_build.run  # This first use imports them.
    gc.freeze()
    gc.enable()
    run(container_build.Options(**options))


@container.command()
def prune() -> None:
    """Delete the build cache of the private daemon."""
    activate(repo_root(), cache_dir())
    state = container_build.private_state()
    existed = state.exists()
    remove_state(state)
    click.echo(f"deleted {state}" if existed else "the private daemon has no cache")
