"""`gear deploy`.

The flags and the file become a `DeployRequest`, which `on_hosts` or `on_fleet` carries out. Each
host stores a *record* of the deployment, so a rollback and a removal need only its name.
"""

from __future__ import annotations

import shlex
import sys
from argparse import ArgumentParser, Namespace
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import redirect_stdout, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from services.containers.api.errors import Invalid
from services.containers.cli import output
from services.containers.cli.names import add_allow_shared
from services.containers.cli.parser import UsageError
from services.containers.client import LOCAL, Client, Host, Locator, parse_host, projects
from services.containers.deploy import (
    file_format,
    on_hosts,
    plan,
    project_results,
    record,
    result,
    source,
)
from services.containers.deploy.description import Description
from services.containers.deploy.request import DEFAULT_TIMEOUT_S, DeployRequest, Report
from services.containers.host import queries
from services.containers.model.data_rules import Override
from services.containers.model.names import check_name
from services.lib.cli.table import format_table
from services.lib.errors import StrakeError
from services.lib.text.redaction import shown_location

_DEFAULT_FILES = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")


def deploy_arguments(parser: ArgumentParser) -> None:
    add = parser.add_argument
    add("source", nargs="?", metavar="FILE|URL", help="default: the Compose file in this directory")
    add("hosts", nargs="*", metavar="HOST", help="the hosts to deploy to")
    add("--dry-run", action="store_true", help="check and show the changes, but make none")
    add("--isolate", action="store_true", help="give each container its own user namespace")
    add("--move", action="append", metavar="INSTANCE=HOST", help="put an instance on this host")
    add("--abandon", action="append", metavar="HOST", help="go on without a host that is gone")
    add("--rollback", action="store_true", help="return to the deployment's previous version")
    add("--remove", action="store_true", help="delete all its containers; their volumes stay")
    add("--volumes", action="store_true", help="with --remove, also remove its own volumes")
    add("--build", action="store_true", help="as in Compose; images with a build are always built")
    add("--pull", action="store_true", help="pull the images even if the hosts have their tags")
    add(
        "--allow-empty",
        action="store_true",
        help="let a container start without the data that it had under another name or path",
    )
    add_allow_shared(parser)
    add(
        "--allow-host-access",
        action="store_true",
        help="accept privileged containers, devices, and the network of the host or a container",
    )
    add(
        "--use-outdated",
        action="store_true",
        help="go on with an outdated copy of the data that a move has left behind",
    )
    add(
        "--env-file",
        action="append",
        default=[],
        metavar="FILE",
        help="variables for a Compose file, in place of its .env",
    )
    add("--fleet", action="store_true", help="run fleet units, and let fleet choose the machines")
    add("--name", default="", help="the deployment's name, if the file should not decide it")
    add(
        "--timeout",
        type=int,
        metavar="SECONDS",
        help="how long to wait for each container (default: as its health check says), and for the"
        " URL and each fleet unit (default: 300)",
    )
    add("-k", "--insecure", action="store_true", help="do not verify the URL's certificate")


def deploy(args: Namespace, client: Client) -> int:
    """Run the containers that a JSON file or a Compose file describes.

    A later run changes only what differs. If a container exits, every change is undone. A
    container that is still starting at the timeout keeps running if it can write to a volume or a
    database, because it may be migrating data. Without a HOST, a deployment stays on the hosts that
    it has, and a new one runs here.

    The result of a JSON file is written to FILE.DATE-TIME in the working directory. You can deploy
    that file again, or pass it to other commands with --with.

    A Compose project runs on one host. To move it, name both hosts, and pass --move PROJECT=HOST.
    """
    if args.source is None:
        args.source = default_file()
    request, file = _request(args, client)
    # Only `gear up`, which also calls this function, has `services` and `force_recreate`.
    if services := frozenset(getattr(args, "services", ())):
        request = _limited(request, services, with_dependencies=not args.no_deps)
    if getattr(args, "force_recreate", False):
        request = replace(request, recreated=services or frozenset(request.description.components))
    _run(args, client, request, is_compose=file.is_compose)
    return 0


def _limited(
    request: DeployRequest, services: frozenset[str], *, with_dependencies: bool
) -> DeployRequest:
    """Return a request in which all but some services, and what they need, are inactive."""
    wanted = request.description
    if unknown := services - wanted.components.keys():
        raise Invalid(
            f"the file has no active service {min(unknown)}", f"use {', '.join(wanted.components)}"
        )
    needed = services.union(*map(wanted.dependencies_of, services))
    if not with_dependencies:  # Release steps still run.
        needed = services | {name for name in needed if wanted.components[name].is_job}
    components = {
        name: component for name, component in wanted.components.items() if name in needed
    }
    inactive = wanted.inactive | (wanted.components.keys() - needed)
    return replace(
        request, description=replace(wanted, components=components, inactive=frozenset(inactive))
    )


def default_file() -> str:
    """Return the file that Compose would choose in the working directory."""
    for name in _DEFAULT_FILES:
        if Path(name).exists():
            return name
    raise UsageError("this directory has no compose.yaml", "name a file or a URL")


def change_project(
    args: Namespace,
    client: Client,
    project: Locator,
    document: Any,
    *,
    edit: Callable[[Description], Description] | None = None,
    **options: Any,
) -> None:
    """Change, roll back or remove a project without its file. `options` are the request's fields.

    `document` is the JSON record that the project's host stores about it. With `args.json`, the
    text goes to stderr, which leaves stdout to the caller.
    """
    stored = record.from_json(document)
    hosts = [] if project.host.is_local else [project.host]
    rollback_words = ["gear", "deploy", "--rollback", "--name", stored.name, stored.origin]
    wanted = replace(stored.deployed, name=stored.name, instances=())
    request = DeployRequest(
        edit(wanted) if edit else wanted,
        stored.name,
        hosts,
        origin=stored.origin,
        rollback_command=shlex.join([*rollback_words, *map(str, hosts)]),
        **options,
    )
    if request.remove:
        request = replace(request, description=Description(name=stored.name))
    if request.pull and project.host.is_local and _is_edited(stored):
        _warn(f"{stored.origin} differs from what is deployed; to apply it: gear deploy --pull")
    flags = Namespace(json=False, fleet=False, source=stored.origin)
    with redirect_stdout(sys.stderr if getattr(args, "json", False) else sys.stdout):
        _run(flags, client, request, is_compose=True)


def set_variables(
    client: Client,
    project: Locator,
    document: Any,
    services: Collection[str],
    variables: Mapping[str, str],
    *,
    reset: bool,
) -> None:
    """Deploy a project again, with other variables for some of its services."""

    def edit(wanted: Description) -> Description:
        components = dict(wanted.components)
        for name in services:
            old = components[name]
            if reset:
                old = replace(old, variables={}, file_variables={}, added_names=())
            components[name] = old.with_added(variables)
        return replace(wanted, components=components)

    change_project(Namespace(), client, project, document, edit=edit, services=frozenset(services))


def set_image(client: Client, project: Locator, document: Any, service: str, image: str) -> None:
    """Deploy a project again, with another image for a service and for its own release steps.

    Those are the jobs that it waits for, and that run the same image. The image is a pusher's, so a
    job with access to the host keeps its own.
    """

    def edit(wanted: Description) -> Description:
        components = dict(wanted.components)
        replaced = components[service].template.image
        jobs = (name for name in wanted.dependencies_of(service) if components[name].is_job)
        for name in (service, *jobs):
            template = components[name].template
            if template.image == replaced and not template.settings.host_access:
                template = replace(template, image=image)
                components[name] = replace(components[name], template=template, pull=False)
        return replace(wanted, components=components)

    change_project(Namespace(), client, project, document, edit=edit, services=frozenset([service]))


def _is_edited(stored: record.Record) -> bool:
    """Return whether a project's file now reads differently. One that cannot be read does not."""
    if not stored.origin.startswith("/"):
        return False
    try:
        wanted = source.read(stored.origin, name=stored.name, host_access=True).description
    except StrakeError:
        return False
    # The variables from `gear set-env` are not in the file, and must not count as a difference.
    components = {
        name: component.with_additions_of(stored.deployed.components.get(name, component))
        for name, component in wanted.components.items()
    }
    wanted = replace(wanted, components=components)

    def active_components(version: Description) -> dict[str, Any]:
        return {
            component["Name"]: component
            for component in file_format.to_json(version, stored=True)["Containers"]
            if component["Name"] not in wanted.inactive
        }

    return active_components(stored.deployed) != active_components(wanted)


def _run(args: Namespace, client: Client, request: DeployRequest, *, is_compose: bool) -> None:
    """Carry out a request, write its result file, and print what has happened.

    Both kinds of file get a result file, which lists the containers for `--with`. That of a Compose
    project goes into the user's state directory, so its path is printed only with `--json`.
    """
    said: set[str] = set()

    def say(line: str) -> None:
        # Several stages may give the same warning, and the user sees it only once.
        if not (line.startswith("warning: ") and line in said):
            said.add(line)
            _print_progress(line, as_json=args.json)

    report = _carry_out(args, client, request, say)
    for warning in report.warnings:
        if f"warning: {warning}" not in said:
            _warn(warning)
    path = _write_result(args, request, report, is_compose=is_compose)
    if args.json:
        document = file_format.to_json(report.deployed)
        output.print_json({**document, "Steps": report.steps, "ResultFile": path or None})
    else:
        _print(request, report, "" if is_compose else path)


def _print_progress(line: str, *, as_json: bool) -> None:
    with suppress(OSError):  # A closed terminal must not stop a rollback.
        if line.startswith("warning: "):
            print(line, file=sys.stderr, flush=True)
        else:
            print(f"==> {line}", file=sys.stderr if as_json else sys.stdout, flush=True)


def _carry_out(
    args: Namespace, client: Client, request: DeployRequest, say: Callable[[str], None]
) -> Report:
    if args.fleet:
        # Imported lazily, because fleet's client is large.
        from services.containers.deploy import on_fleet

        return on_fleet.deploy(request, say)
    with queries.remembering():
        report = on_hosts.deploy(client, request, say)
    for name, component in report.deployed.components.items():
        if component.fleet_options:
            _warn(f"the field Fleet of {name} has no effect without --fleet")
    return report


def _write_result(
    args: Namespace, request: DeployRequest, report: Report, *, is_compose: bool
) -> str:
    """Write the result file if one is due, and return its path or an empty string."""
    # A request that amends some services, as with a variable, leaves the same containers.
    if request.dry_run or request.amends:
        return ""
    try:
        if is_compose:
            return project_results.update(report, args.source)
        if not request.remove:
            return str(result.write(report.deployed, args.source))
    except OSError as error:
        _warn(f"cannot write the result file {error.filename}: {error.strerror}")
    return ""


def _request(args: Namespace, client: Client) -> tuple[DeployRequest, source.Source]:
    """Check the flags, and return the request with the file that it was read from."""
    _check_flags(args)
    moves = _moves(args.move or ())
    hosts = list(map(parse_host, args.hosts))
    name = args.name and check_name(args.name, "deployment name")
    file = _read(args, name)
    if file.written_name and _is_deployed(client, hosts, file.written_name):
        # A Compose file with `name: My.Shop` is the project myshop, and its `written_name` is
        # My.Shop. An earlier release of gear deployed the file under that written name. Such a
        # deployment stays My.Shop, because the names of its volumes start with My.Shop.
        file = _read(args, file.written_name)
    request = DeployRequest(
        file.description,
        source.default_name(args.source),
        hosts,
        moves=moves,
        abandoned=list(map(parse_host, args.abandon or ())),
        isolate=args.isolate,
        rollback=args.rollback,
        remove=args.remove,
        remove_volumes=args.volumes,
        dry_run=args.dry_run,
        timeout=args.timeout or 0,
        origin=file.origin,
        has_derived_name=file.has_derived_name,
        has_chosen_name=bool(name),
        pull=args.pull,
        # Each override has a flag of the same name, such as --allow-empty for ALLOW_EMPTY.
        overrides=frozenset(override for override in Override if vars(args)[override.name.lower()]),
        warnings=file.warnings,
        rollback_command=_rollback_command(args, file.description.name),
    )
    return request, file


def _check_flags(args: Namespace) -> None:
    exclusive_modes = (args.rollback, args.remove, bool(args.move or args.isolate))
    if sum(exclusive_modes) > 1:
        raise UsageError("--rollback and --remove go neither together nor with --move or --isolate")
    if args.pull and (args.rollback or args.remove or args.fleet):
        raise UsageError("--pull goes with none of --rollback, --remove and --fleet")
    if args.fleet and (args.hosts or args.move or args.abandon or args.use_outdated):
        hint = "to choose the cluster, set FLEETCTL_ENDPOINT or FLEETCTL_TUNNEL"
        raise UsageError("with --fleet, fleet chooses the machines", hint)
    if args.volumes and (args.fleet or not args.remove):
        raise UsageError("--volumes goes only with --remove, and not with --fleet")
    if "" in args.hosts:
        raise UsageError("a host is empty")
    if args.timeout is not None and args.timeout < 1:
        raise UsageError("--timeout must be at least 1")


def _rollback_command(args: Namespace, name: str) -> str:
    words = ["gear", "deploy", "--rollback", shown_location(args.source), *args.hosts]
    if args.fleet:
        words.append("--fleet")
    if name:
        words += ["--name", name]
    return shlex.join(words)


def _is_deployed(client: Client, hosts: Sequence[Host], name: str) -> bool:
    return any(name in projects.records(client, host) for host in hosts or [LOCAL])


def _read(args: Namespace, name: str) -> source.Source:
    """Read the deployment file. `name` is the deployment's name, or "" if the file decides it.

    A rollback and a removal work from the hosts' record, and take only the deployment's name from
    the file. With `--name`, they therefore go on even if the file is missing or invalid. They also
    need no `--allow-host-access`, and drop the warnings about the file's contents.
    """
    uses_record = args.rollback or args.remove
    try:
        file = source.read(
            args.source,
            args.timeout or DEFAULT_TIMEOUT_S,
            args.insecure,
            name=name,
            env_files=args.env_file,
            host_access=args.allow_host_access or uses_record,
        )
    except Invalid as error:
        if not uses_record:
            raise
        if not name:
            raise Invalid(error.message, "to go on without the file, pass --name") from None
        warnings = [f"going on without the file: {error.message}"]
        return source.Source(
            Description(name=name), "", warnings, is_compose=source.has_compose_name(args.source)
        )
    return file._replace(warnings=()) if uses_record else file


def _moves(values: Iterable[str]) -> dict[str, Host]:
    moves = {}
    for value in values:
        instance, _, host = value.partition("=")
        if not (instance and host) or instance in moves:
            raise UsageError(
                f"--move {value!r} is invalid", "write INSTANCE=HOST, once per instance"
            )
        moves[instance] = parse_host(host)
    return moves


def _warn(text: str) -> None:
    print(f"warning: {text}", file=sys.stderr)


def _print(request: DeployRequest, report: Report, path: str) -> None:
    """Print the outcome. `path` is the result file, or "" to print the deployment's name."""
    changes = [step for step in report.steps if step["Action"] != plan.Action.KEEP.value]
    if request.dry_run:
        for step in changes:
            print(f"==> would {plan.describe(step)}")
    if not (changes or request.remove_volumes):
        print("==> Nothing to change")
    if rows := _instance_rows(report.deployed):
        print(format_table([("INSTANCE", "HOST", "PORTS", "LINKED AS"), *rows]))
    if not request.dry_run:
        name = report.deployed.name
        print(f"==> Removed {name}" if request.remove else f"==> Deployed as {path or name}")


def _instance_rows(deployed: Description) -> list[tuple[str, str, str, str]]:
    rows = []
    for instance in deployed.instances:
        if deployed.components[instance.component].is_job:
            continue
        ports = ",".join(
            port.in_compose_order if deployed.is_project else str(port)
            for port in plan.ports_of(deployed, instance)
        )
        linked_as = ",".join(
            f"{port.target.host}:{port.target.port}" for port in instance.ports if port.target
        )
        rows.append((instance.id, instance.on, ports or "-", linked_as or "-"))
    return rows
