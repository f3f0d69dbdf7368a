"""`gear run` and `gear exec`.

They need a terminal and streams in both directions, which the API does not carry. So they run
podman themselves, as root on the container's host.
"""

from __future__ import annotations

import os
import signal
import subprocess
from argparse import Namespace
from collections.abc import Mapping, Sequence
from dataclasses import replace

from services.containers.api.errors import Conflict, Invalid, NotFound
from services.containers.cli.parser import Parser, UsageError
from services.containers.client import Client, Locator, parse_locator, projects
from services.containers.client.locator import TLS_PORT
from services.containers.client.ssh import destination, remote_command
from services.containers.host import gear_command, network, systemd
from services.containers.lifecycle import data, one_off, store
from services.containers.model.container import Container
from services.containers.model.names import check_name
from services.lib import proc
from services.lib.machine import podman


def execute_arguments(parser: Parser) -> None:
    parser.usage = f"{parser.prog} [HOST/]NAME [OPTION...] [--] COMMAND..."
    parser.add_command(after=1)
    parser.add_argument("name", metavar="[HOST/]NAME", help="the container")
    parser.add_argument("-u", "--user", help="run as this user")
    parser.add_argument("-T", "--no-tty", action="store_true", help="allocate no terminal")
    parser.add_argument(
        "-e", "--env", action="append", default=[], metavar="NAME=VALUE", help="set a variable"
    )
    parser.add_argument("-w", "--workdir", metavar="DIR", help="run in this directory")
    parser.add_argument("-i", "--interactive", action="store_true", help="pass on input (default)")
    parser.add_argument(
        "-t", "--tty", action="store_true", help="use your terminal, if any (default)"
    )


def run_arguments(parser: Parser) -> None:
    execute_arguments(parser)
    parser.add_argument("--rm", action="store_true", help="remove it afterwards (default)")


def run(args: Namespace, client: Client) -> int:
    """Run a command in a new container, which is removed afterwards.

    It has the image, variables, secrets, volumes, links and networks of the container NAME, but not
    its ports. NAME need not be running. The exit status is the command's.
    """
    target, command = _target(args)
    if argv := _elsewhere("run", args, target, command):
        return _wait(argv)
    try:
        container = _container(client, target)
    except NotFound as error:
        # A Compose service with `profiles` gets no container unless one of them is active.
        hint = "if it is a service with `profiles`, deploy it, which also runs it"
        raise NotFound(
            error.message, hint, command="COMPOSE_PROFILES=PROFILE gear deploy"
        ) from None
    data.require_startable(container)
    settings = replace(
        container.settings,
        user=args.user or container.settings.user,
        working_directory=args.workdir or container.settings.working_directory,
    )
    container = replace(container, settings=settings)
    stored = store.find_variables(container.environment_id) or {}
    variables = {**stored, **dict(pair.split("=", 1) for pair in args.env)}
    # The empty name lets `prepared` choose a random one for the temporary container.
    with one_off.prepared(container, variables, command, "", *_streams(args)) as argv:
        return _wait(argv, podman.system_environment())


def execute(args: Namespace, client: Client) -> int:
    """Run a command in a running container. The exit status is the command's.

    NAME can also be a Compose service: SERVICE, PROJECT-SERVICE, or its container_name.
    """
    target, command = _target(args)
    if argv := _elsewhere("exec", args, target, command):
        return _wait(argv)
    container = _container(client, target)
    if container.started and container.socket_activated:
        systemd.start(container.service)
    if not network.process_of(container.name):
        hint = "start it, or use `gear run`"
        raise Conflict(f"the container {container.name} is not running", hint)
    argv = ["podman", "exec", *_streams(args), *_options(args), container.podman_name, *command]
    return _wait(argv, podman.system_environment())


def _container(client: Client, target: Locator) -> Container:
    """Return the container with this name, or else the first one of a Compose service."""
    if not store.find(target.name):
        target = projects.first_of_service(client, target)
    return store.get(target.name).container


def _options(args: Namespace) -> list[str]:
    """Return the options that gear and podman spell alike."""
    given = [("user", args.user), ("workdir", args.workdir), *(("env", pair) for pair in args.env)]
    return [f"--{flag}={value}" for flag, value in given if value]


def _target(args: Namespace) -> tuple[Locator, list[str]]:
    if not (command := args.command):
        raise UsageError(
            "a command is required", f"write one after the name, as in {args.name} -- sh"
        )
    for pair in args.env:
        if "=" not in pair or pair.startswith("="):
            raise UsageError(f"--env {pair} lacks a name or a value", "write NAME=VALUE")
    target = parse_locator(args.name)
    check_name(target.name)
    return target, command


def _has_terminal(args: Namespace) -> bool:
    return not args.no_tty and os.isatty(0) and os.isatty(1)


def _streams(args: Namespace) -> list[str]:
    """Return podman's options for input and the terminal. No key sequence detaches."""
    return ["--interactive", "--detach-keys=", *(["--tty"] if _has_terminal(args) else [])]


def _elsewhere(verb: str, args: Namespace, target: Locator, command: Sequence[str]) -> list[str]:
    """Return the sudo or ssh command that repeats this gear command as root on the right host.

    The list is empty if this process is already root on the container's host.
    """
    host = target.host
    words = [
        verb,
        target.name,
        *_options(args),
        *(["--no-tty"] if args.no_tty else []),
        "--",
        *command,
    ]
    if host.is_local:
        return ["sudo", *gear_command(), *words] if os.geteuid() != 0 else []
    transport = host.scheme or ("https" if host.port == TLS_PORT else args.transport)
    if transport != "ssh":
        raise Invalid(
            f"gear {verb} reaches other hosts only over ssh",
            f"write ssh://{host.name}/{target.name}",
        )
    terminal = "-t" if _has_terminal(args) else "-T"
    return ["ssh", terminal, "-oRemoteCommand=none", *destination(host), remote_command(words)]


def _wait(argv: Sequence[str], environment: Mapping[str, str] | None = None) -> int:
    """Run a program on this terminal, and return its exit status as a shell would."""
    try:
        process = subprocess.Popen(argv, env=environment)
    except FileNotFoundError:
        raise proc.ProgramNotFound(f"{argv[0]} is not installed") from None
    try:
        status = process.wait()
    except KeyboardInterrupt:
        process.send_signal(signal.SIGTERM)
        raise
    # Python reports death by signal 15 as -15, and a shell reports it as 128 + 15.
    return status if status >= 0 else 128 - status
