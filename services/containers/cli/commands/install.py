"""`gear install`."""

from __future__ import annotations

import base64
import shlex
from argparse import Namespace
from collections.abc import Sequence
from typing import Any

from services.containers.api.errors import Conflict, Invalid
from services.containers.api.messages import Response
from services.containers.cli.commands.containers import add_env_file, read_variables, show
from services.containers.cli.names import add_allow_shared
from services.containers.cli.parser import Parser, UsageError
from services.containers.client import Client, Locator, logins, parse_locator, projects
from services.containers.model import documents, settings
from services.containers.model.container import (
    DEFAULT_HEALTH_TIMEOUT_S,
    DEFAULT_SLICE,
    Container,
    Health,
    parse_ports,
    parse_volumes,
)
from services.containers.model.link import parse_links


def install_arguments(parser: Parser) -> None:
    add = parser.add_argument
    parser.usage = "gear install IMAGE [HOST/]NAME... [NAME=VALUE...] [OPTION...] [-- COMMAND...]"
    parser.add_command()
    add("image", metavar="IMAGE", help="the image to run, such as nginx")
    add("words", nargs="+", metavar="[HOST/]NAME", help="names, and variables as NAME=VALUE")
    for short, long, metavar, text in (
        (
            "-p",
            "--ports",
            "INTERNAL:[ADDRESS:]EXTERNAL[/udp]",
            "publish ports; external port 0 is any free one",
        ),
        ("-n", "--net-links", "[ADDRESS:]PORT:HOST:PORT", "link local ports to other hosts"),
        ("-v", "--volumes", "[SOURCE:]PATH[:ro]", "keep directories, or mount them from the host"),
    ):
        add(short, long, action="append", default=[], metavar=f"{metavar},...", help=text)
    add("--start", action="store_true", help="start it now and after every reboot")
    add("--isolate", action="store_true", help="give it its own user namespace")
    add("--socket-activated", action="store_true", help="start it at the first connection")
    add("--pull", action="store_true", help="pull the image even if the host has it")
    add_allow_shared(parser)
    add("--auto-update", action="store_true", help="run `gear update` on it every day")
    add(
        "--network",
        action="append",
        metavar="NAME",
        help="join a private network, in which containers reach each other by name",
    )
    add(
        "--secret",
        action="append",
        default=[],
        metavar="NAME=FILE",
        help="give it a copy of a local file, as /run/secrets/NAME",
    )
    add_env_file(parser)
    add("--env-url", default="", metavar="URL", help="a file of variables that the host downloads")
    add("--env-id", default="", metavar="ID", help="a shared environment (default: its own)")
    add = parser.add_argument_group("process").add_argument
    add("--entrypoint", metavar="PROGRAM", help="replace the image's entry point")
    add("--user", metavar="USER[:GROUP]", help="run as this user")
    add("--workdir", metavar="PATH", help="start in this directory")
    add("--release", metavar="COMMAND", help="run this once in each new version, before the switch")
    add(
        "--stop-timeout",
        type=int,
        metavar="SECONDS",
        help=f"how long it may take to stop (default: {settings.DEFAULT_STOP_TIMEOUT_S})",
    )
    add("--stop-signal", metavar="SIGNAL", help="the signal that asks it to stop")
    add = parser.add_argument_group("limits").add_argument
    add("--memory", metavar="SIZE", help="the most memory that it may use, such as 2G")
    add("--cpus", type=float, metavar="NUMBER", help="the most CPUs that it may use, such as 0.5")
    add("--shm-size", metavar="SIZE", help="the size of /dev/shm")
    add(
        "--slice",
        default="",
        help=f"the slice whose limit it shares (default: {DEFAULT_SLICE}, which has none)",
    )
    add = parser.add_argument_group("health check").add_argument
    add("--health-cmd", default="", metavar="COMMAND", help="a shell command that must succeed")
    add("--health-path", default="", metavar="PATH", help="an HTTP path that must answer")
    add("--health-port", default=0, type=int, metavar="PORT", help="the internal port to check")
    add(
        "--health-timeout",
        default=DEFAULT_HEALTH_TIMEOUT_S,
        type=int,
        metavar="SECONDS",
        help="how long it may take to become healthy (default: %(default)s)",
    )


def install(args: Namespace, client: Client) -> int:
    """Install an image as one or more systemd services.

    An installed container is replaced if anything differs. If the new version is unhealthy, the
    old one comes back. Note that ports are written INTERNAL:EXTERNAL. A COMMAND after `--`
    replaces the image's.
    """
    names, variables = read_variables(args, args.words)
    if not names:
        raise UsageError("no container is named", "write gear install IMAGE NAME")
    targets = list(dict.fromkeys(map(parse_locator, names)))
    health = Health(args.health_cmd, args.health_path, args.health_port, args.health_timeout)
    wanted = Container(
        name="",
        image=args.image,
        ports=parse_ports(args.ports),
        volumes=parse_volumes(args.volumes),
        links=parse_links(args.net_links),
        slice=args.slice,
        isolate=args.isolate,
        socket_activated=args.socket_activated,
        health=health,
        started=args.start,
    )
    body = _request_body(args, wanted, variables)
    # Validate all requests first: a mistake in the last name must not leave the first installed.
    for target in targets:
        documents.install_request(target.name, body)
    _check_fixed_ports(wanted, targets)
    # The release step runs once, for the first container.
    releasing = targets[:1] if args.release else []

    def put(target: Locator) -> Response:
        _refuse_project_member(client, target)
        own_fields: dict[str, Any] = {}
        if args.release:
            own_fields["SkipRelease"] = target not in releasing
        if args.network:
            own_fields |= {
                "Networks": [{"Name": name, "Aliases": [target.name]} for name in args.network]
            }
        path = f"/container/{target.name}"
        return logins.retried(
            lambda login: client.request(target.host, "PUT", path, body | own_fields | login),
            lambda: args.image,
        )

    outcomes = client.each(releasing, put)
    if not any(outcome.error for outcome in outcomes):
        outcomes += client.each(targets[len(releasing) :], put)
    return show(outcomes, args)


def _request_body(args: Namespace, wanted: Container, variables: dict[str, str]) -> dict[str, Any]:
    """Return the fields that the requests for all containers share."""
    body: dict[str, Any] = documents.to_request(wanted) | {"Pull": args.pull} | _settings(args)
    body["Environment"] = {"Id": args.env_id, "Source": args.env_url}
    if variables or args.env_file:
        body["Environment"]["Variables"] = documents.variables_to_json(variables)
    if args.allow_shared:
        body["AllowShared"] = True
    if not args.net_links:
        del body["NetworkLinks"]  # Without the field, an installed container keeps its links.
    return body


def _refuse_project_member(client: Client, target: Locator) -> None:
    """Raise Conflict for a project's container: an install bypasses release steps and records."""
    for name, record in projects.records(client, target.host).items():
        if projects.service_of(target.name, record):
            message = f"{target.name} belongs to the Compose project {name}"
            raise Conflict(message, "change the project's file, and run `gear deploy`")


def _release_command(args: Namespace) -> list[str]:
    try:
        release = shlex.split(args.release or "")
    except ValueError as error:
        raise UsageError(f"--release is invalid: {str(error).lower()}") from None
    if args.release and (operators := {"&&", "||", "|", ";", ">"}.intersection(release)):
        hint = "write --release \"sh -c '...'\""
        raise UsageError(f"--release runs no shell, but has {min(operators)}", hint)
    return release


def _settings(args: Namespace) -> dict[str, Any]:
    """Return the fields of `model.settings` that were given."""
    release = _release_command(args)
    entrypoint: list[str] | None = None
    if args.entrypoint is not None:
        entrypoint = [args.entrypoint] if args.entrypoint else []
    fields = {
        "Command": args.command or None,
        "Entrypoint": entrypoint,
        "Release": release or None,
        "User": args.user,
        "WorkingDirectory": args.workdir,
        "Memory": args.memory,
        "Cpus": args.cpus,
        "SharedMemory": args.shm_size,
        "StopTimeout": args.stop_timeout,
        "StopSignal": args.stop_signal,
        "AutoUpdate": args.auto_update or None,
        "Networks": args.network,
        "Secrets": list(map(_secret, args.secret)) or None,
    }
    return {name: value for name, value in fields.items() if value is not None}


def _secret(text: str) -> dict[str, str]:
    name, _, path = text.partition("=")
    if not (name and path):
        raise UsageError("--secret needs a name and a file", "write --secret NAME=FILE")
    try:
        with open(path, "rb") as file:
            data = file.read(settings.MAX_SECRET_BYTES + 1)
    except OSError as error:
        # What follows the name may be the secret itself, given by mistake.
        raise Invalid(f"cannot read the file of the secret {name}: {error.strerror}") from None
    return {"Name": name, "Data": base64.b64encode(data).decode()}


def _check_fixed_ports(wanted: Container, targets: Sequence[Locator]) -> None:
    share_a_host = len({target.host for target in targets}) < len(targets)
    if share_a_host:
        for port in wanted.ports:
            if port.external:
                message = f"several containers on one host cannot share port {port.external}"
                raise Conflict(message, f"write {port.internal}:0 to give each a free port")
