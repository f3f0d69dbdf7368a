"""The commands for installed containers and for environments.

A command goes on after one host's error, and prints the errors at the end.
"""

from __future__ import annotations

import sys
from argparse import ArgumentParser, Namespace
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from services.containers.api.errors import Conflict, Invalid, NotFound
from services.containers.api.messages import Response
from services.containers.cli.names import add_allow_shared, add_names, locators
from services.containers.cli.output import print_json, print_stream, report_errors
from services.containers.cli.parser import UsageError
from services.containers.client import (
    LOCAL,
    Client,
    Host,
    Locator,
    Outcome,
    logins,
    parse_host,
    parse_locator,
    projects,
)
from services.containers.model import documents, environment
from services.containers.model.names import check_name
from services.lib.cli.table import format_table

rollback_arguments = status_arguments = add_names

_MAX_ENV_FILE_BYTES = 4 << 20
"""With comments and escapes, a file is larger than its variables."""
_OUTCOMES = {
    "fixed": "Fixed",
    "fixable": "Would fix",
    "needs-repair": "Needs --repair",
    "manual": "Left to you",
    "failed": "Cannot fix",
}


def start_arguments(parser: ArgumentParser) -> None:
    add_names(parser)
    add_allow_shared(parser)
    parser.add_argument(
        "--allow-empty", action="store_true", help="start even if a directory's disk is not mounted"
    )


restart_arguments = start_arguments


def start(args: Namespace, client: Client) -> int:
    """Start containers, now and after every reboot.

    A NAME can also be a Compose project or one of its services, here and for stop, restart, update,
    status and logs. Without a NAME, they take the project of the working directory.
    """
    _default_to_project(args, client)
    query = _flags(shared=args.allow_shared, empty=args.allow_empty)
    return show(_each(args, client, "PUT", "/started", query=query), args)


def stop_arguments(parser: ArgumentParser) -> None:
    add_names(parser)
    parser.add_argument("-n", "--no-wait", action="store_true", help="return before they stop")


def stop(args: Namespace, client: Client) -> int:
    """Stop containers. They stay stopped after a reboot."""
    _default_to_project(args, client)
    return show(_each(args, client, "PUT", "/stopped", {"Wait": not args.no_wait}), args)


def restart(args: Namespace, client: Client) -> int:
    """Restart containers with their current variables. Stopped ones are started."""
    _default_to_project(args, client)
    query = _flags(shared=args.allow_shared, empty=args.allow_empty)
    return show(_each(args, client, "POST", "/restart", query=query), args)


def rollback(args: Namespace, client: Client) -> int:
    """Return containers to the image and settings that they had before the last install.

    A Compose project or a service returns to the project's previous deployment.
    """
    _default_to_project(args, client)
    others = _change_projects(args, client, rollback=True)
    return show(_each(args, client, "POST", "/rollback", targets=others), args)


def update_arguments(parser: ArgumentParser) -> None:
    add_names(parser)
    parser.add_argument(
        "--scheduled",
        action="store_true",
        help="skip a stopped container, and an image that has failed or was rolled back",
    )


def update(args: Namespace, client: Client) -> int:
    """Pull the tags of containers' images again, and switch to the new images.

    All settings stay. If a new version is unhealthy, the old one comes back. But a new version that
    is still starting keeps running if it can write to a volume or a database, because it may be
    migrating data. A Compose project or a service is updated by a deployment, so its release steps
    run. Edits to the project's file take `gear deploy --pull`.
    """
    _default_to_project(args, client)
    query = _flags(scheduled=args.scheduled)

    def send(target: Locator) -> Response:
        path = f"/container/{check_name(target.name)}"
        return logins.retried(
            lambda login: client.request(target.host, "POST", f"{path}/update", login, query=query),
            lambda: client.request(target.host, "GET", path).data["Image"],
        )

    return show(client.each(_change_projects(args, client, rollback=False), send), args)


def status(args: Namespace, client: Client) -> int:
    """Show the state and settings of containers, and test their health and their links."""
    _default_to_project(args, client)
    outcomes = _each(args, client, "GET", "/status", query={"probe": "1"})
    _warn(outcomes)
    return show(outcomes, args, between="\n")


def delete_arguments(parser: ArgumentParser) -> None:
    add_names(parser)
    _add_volumes(parser)


def delete(args: Namespace, client: Client) -> int:
    """Stop and remove containers or Compose projects. Their images and volumes stay."""
    others = _remove_projects(args, client)
    query = _flags(volumes=args.volumes)
    return report_errors(_each(args, client, "DELETE", "", query=query, targets=others))


def _default_to_project(args: Namespace, client: Client) -> None:
    """As in Compose, a command without names is about the project of the working directory.

    If the directory has no project, or several, the names stay empty.
    """
    if not (args.names or args.deployment):
        candidates = projects.of_working_directory(client)
        args.names = candidates if len(candidates) == 1 else []


def _change_projects(args: Namespace, client: Client, *, rollback: bool) -> list[Locator]:
    """Update or roll back the projects and services among the names, and return the other names.

    Each project gets one deployment, which is limited to the services that were named. A scheduled
    update skips the projects and services that are stopped.
    """
    others = []
    by_project: dict[Locator, tuple[Any, list[set[str]]]] = {}
    for outcome in client.each(locators(args), lambda target: projects.find(client, target)):
        if isinstance(outcome.error, Invalid):
            raise outcome.error
        # The caller's own request reports an unreachable host.
        document, services = outcome.value or (None, set())
        if not document:
            others.append(outcome.item)
        elif rollback or not args.scheduled or projects.is_active(client, outcome.item):
            project = outcome.item._replace(name=document["Name"])
            _, selections = by_project.setdefault(project, (document, []))
            selections.append(services)
    for project, (document, selections) in by_project.items():
        from services.containers.cli.commands import deploy  # It is slow to load.

        # An empty selection stands for the whole project.
        named = frozenset().union(*selections) if all(selections) else frozenset()
        is_scheduled = not rollback and args.scheduled
        deploy.change_project(
            args,
            client,
            project,
            document,
            rollback=rollback,
            pull=not rollback,
            services=named,
            is_scheduled=is_scheduled,
        )
    return others


def _remove_projects(args: Namespace, client: Client) -> list[Locator]:
    """Remove the projects among the names, and return the other names.

    A project that has been removed already counts only for `gear delete --volumes`, which then
    removes the volumes that the project has left.
    """
    hosts = dict.fromkeys(parse_locator(name).host for name in args.names)
    # The caller's own request reports an unreachable host.
    outcomes = client.each(hosts, lambda host: projects.records(client, host))
    records = {outcome.item: outcome.value or {} for outcome in outcomes}
    others = []
    for target in locators(args, stopping=True):
        document = records.get(target.host, {}).get(target.name)
        if document and projects.is_project(document, or_removed=args.volumes):
            from services.containers.cli.commands import deploy  # It is slow to load.

            deploy.change_project(
                args, client, target, document, remove=True, remove_volumes=args.volumes
            )
        else:
            others.append(target)
    return others


def purge_arguments(parser: ArgumentParser) -> None:
    _add_hosts(parser)
    _add_volumes(parser)


def purge(args: Namespace, client: Client) -> int:
    """Stop and remove all of gear's containers. Their images and volumes stay."""
    outcomes = _on_hosts(args, client, "DELETE", "/containers", _flags(volumes=args.volumes))
    for outcome in outcomes:
        if outcome.value:
            print(f"Stopped and removed all containers from {_server(outcome.item) or 'this host'}")
    return report_errors(outcomes)


def list_units_arguments(parser: ArgumentParser) -> None:
    _add_hosts(parser)
    parser.add_argument("-a", "--all", action="store_true", help="include stopped containers")
    parser.add_argument("-q", "--quiet", action="store_true", help="print only the names")


def list_units(args: Namespace, client: Client) -> int:
    """List the containers of hosts."""
    outcomes = _on_hosts(args, client, "GET", "/containers", _flags(all=args.all))
    return _list(args, outcomes, _gathered(outcomes, "Containers"))


def ps_arguments(parser: ArgumentParser) -> None:
    parser.add_argument("name", nargs="?", metavar="[HOST/]PROJECT", help="default: all containers")
    parser.add_argument("-a", "--all", action="store_true", help="include stopped containers")
    parser.add_argument("-q", "--quiet", action="store_true", help="print only the names")


def ps(args: Namespace, client: Client) -> int:
    """List the containers of a Compose project or of a service, or all of this host."""
    target = parse_locator(args.name) if args.name else None
    args.hosts = [str(target.host)] if target and not target.host.is_local else []
    outcomes = _on_hosts(args, client, "GET", "/containers", _flags(all=args.all, health=True))
    rows = _gathered(outcomes, "Containers")
    if target:
        members = projects.members(client, target, services=True)
        if not members:  # The name may be a container's. This request raises NotFound if it is not.
            client.request(target.host, "GET", f"/container/{check_name(target.name)}")
        wanted = members or [target]
        rows = [row for row in rows if target._replace(name=row["Id"]) in wanted]
    return _list(args, outcomes, rows, like_compose=True)


def _list(
    args: Namespace,
    outcomes: Sequence[Outcome[Host, Response]],
    rows: list[dict[str, Any]],
    *,
    like_compose: bool = False,
) -> int:
    _warn(outcomes)
    names = ["/".join(filter(None, (row.get("Server"), row["Id"]))) for row in rows]
    if args.json:
        print_json({"Containers": rows})
    elif args.quiet:
        sys.stdout.writelines(f"{name}\n" for name in names)
    elif any(outcome.value for outcome in outcomes):
        cells = [
            [name, *_cells(row, like_compose=like_compose)]
            for name, row in zip(names, rows, strict=True)
        ]
        header = ["ID", "ACTIVE", "SUB", "LOAD", "TYPE", "PORTS", "IMAGE"]
        if like_compose:
            header += ["HEALTH", "NAME"]
        print(format_table([header, *cells]))
    return report_errors(outcomes)


def _cells(row: dict[str, Any], *, like_compose: bool) -> list[str]:
    states = (row.get(key, "-") for key in ("ActiveState", "SubState", "LoadState", "JobType"))
    ports = map(documents.port_from_json, row["Ports"])
    port_texts = (port.in_compose_order if like_compose else str(port) for port in ports)
    compose_cells = [row.get(key) or "-" for key in ("Health", "Name")] if like_compose else []
    return [*states, ",".join(port_texts) or "-", row["Image"], *compose_cells]


def logs_arguments(parser: ArgumentParser) -> None:
    add_names(parser, about="containers, Compose projects or services")
    parser.add_argument(
        "--since", metavar="TIME", help="only lines since then: 1h30m, or an ISO 8601 time"
    )
    parser.add_argument(
        "-t",
        "--timestamps",
        action="store_true",
        help="as in Compose; lines always have their time",
    )
    parser.add_argument("-f", "--follow", action="store_true", help="wait for more lines")
    parser.add_argument(
        "-n", "--lines", "--tail", default="all", metavar="N", help="only the last N lines"
    )


def logs(args: Namespace, client: Client) -> None:
    """Show the output of containers, services or projects, with their starts and stops."""
    _default_to_project(args, client)
    targets = locators(args)
    if len({target.host for target in targets}) > 1:
        raise UsageError("the names are on several hosts", "ask one host at a time")
    query = {"lines": args.lines, **_flags(follow=args.follow, json=args.json)}
    if args.since:
        query["since"] = args.since
    names = ",".join(check_name(target.name) for target in targets)
    path = f"/container/{names}/log"
    if stream := client.request(targets[0].host, "GET", path, query=query).stream:
        print_stream(stream)


def set_env_arguments(parser: ArgumentParser) -> None:
    parser.add_argument("words", nargs="+", metavar="[HOST/]ID", help="IDs, and NAME=VALUE")
    parser.add_argument("--reset", action="store_true", help="remove all other variables")
    add_env_file(parser)


def set_env(args: Namespace, client: Client) -> int:
    """Set variables in environments. Containers get them when they next start.

    The name of a container stands for the environment that it uses. A running service of a Compose
    project gets the variables at once, by a deployment.
    """
    names, variables = read_variables(args, args.words)
    if not names or not (variables or args.reset or args.env_file):
        raise UsageError("an environment and a variable are required", "write ID NAME=VALUE")
    method = "PUT" if args.reset else "PATCH"
    body = {"Variables": documents.variables_to_json(variables)}
    targets = [target for name in names for target in _environments(client, parse_locator(name))]
    selections = projects.running(client, targets)
    for project, (document, services) in selections.items():
        from services.containers.cli.commands import deploy  # It is slow to load.

        checked = environment.checked(variables)
        named = set(services.values())
        deploy.set_variables(client, project, document, named, checked, reset=args.reset)
    deployed = projects.containers_in(selections)
    others = [target for target in targets if target not in deployed]
    return report_errors(_on_environments(others, client, method, body))


def _environments(client: Client, target: Locator) -> list[Locator]:
    """Return a service's containers if no environment has its name, or else the name itself."""
    check_name(target.name, "environment ID")
    outcome = _on_environments([target], client, "GET")[0]
    if not isinstance(outcome.error, NotFound):
        return [target]
    _, services = projects.find(client, target)
    return projects.members(client, target, services=True) if services else [target]


def env_arguments(parser: ArgumentParser) -> None:
    parser.add_argument(
        "names", nargs="+", metavar="[HOST/]ID", help="an environment, or a container"
    )


def env(args: Namespace, client: Client) -> int:
    """Print the variables of environments, in the form that --env-file reads."""
    return show(_on_environments(map(parse_locator, args.names), client, "GET"), args)


def clean_arguments(parser: ArgumentParser) -> None:
    _add_hosts(parser)
    parser.add_argument("--dry-run", action="store_true", help="only say what would be done")
    parser.add_argument("--repair", action="store_true", help="also stop and restart containers")


def clean(args: Namespace, client: Client) -> int:
    """Remove what interrupted changes have left, and compare containers with their records.

    No volume is removed.
    """
    query = _flags(**{"dry-run": args.dry_run, "repair": args.repair})
    outcomes = _on_hosts(args, client, "POST", "/clean", query)
    findings = _gathered(outcomes, "Findings")
    if args.json:
        print_json({"Findings": findings})
    elif findings:
        for finding in findings:
            parts = (
                finding.get("Server"),
                _OUTCOMES[finding["Outcome"]],
                finding["Problem"],
                finding.get("Reason"),
            )
            print(": ".join(filter(None, parts)))
    elif all(outcome.value for outcome in outcomes):
        print("Nothing to clean")
    has_failure = any(finding["Outcome"] == "failed" for finding in findings)
    return report_errors(outcomes) or int(has_failure)


def add_env_file(parser: ArgumentParser) -> None:
    parser.add_argument(
        "--env-file", action="append", default=[], metavar="FILE", help="a file of NAME=VALUE lines"
    )


def read_variables(args: Namespace, words: Sequence[str]) -> tuple[list[str], dict[str, str]]:
    """Return the words that are not NAME=VALUE, and the variables of the files and the words."""
    others, from_words = environment.split_words(words)
    variables: dict[str, str] = {}
    for file in args.env_file:
        from services.containers.deploy.local_files import read_text

        from_file, warnings = environment.parse_file(
            read_text(Path(file), _MAX_ENV_FILE_BYTES), file
        )
        variables |= from_file
        sys.stderr.writelines(f"warning: {warning}\n" for warning in warnings)
    return others, variables | from_words


def show(outcomes: Sequence[Outcome[Locator, Response]], args: Namespace, between: str = "") -> int:
    """Print the answers as text or as a JSON list, then the errors. Return the exit status."""
    answers = [(outcome.item.host, outcome.value) for outcome in outcomes if outcome.value]
    if args.json:
        print_json([_with_server(answer.data, host) for host, answer in answers])
    else:
        several_hosts = len({outcome.item.host for outcome in outcomes}) > 1
        texts = (
            (f"# {_server(host) or 'this host'}\n" if several_hosts else "") + (answer.text or "")
            for host, answer in answers
        )
        print(between.join(texts), end="")
    return report_errors(outcomes)


def _each(
    args: Namespace,
    client: Client,
    method: str,
    suffix: str,
    body: object = None,
    query: Mapping[str, str] | None = None,
    targets: Sequence[Locator] | None = None,
) -> list[Outcome[Locator, Response]]:
    """Send a request to `/container/NAME` + `suffix` for each target, by default those in `args`.

    If a host has no container called NAME, NAME may be a Compose project or one of its services.
    The containers of that project or service then get the request instead.
    """

    def send(target: Locator) -> Response:
        path = f"/container/{target.name}{suffix}"
        return client.request(target.host, method, path, body, query=query)

    if targets is None:
        targets = locators(args, stopping=suffix == "/stopped")
    for target in targets:
        check_name(target.name)
    outcomes = []
    for outcome in client.each(targets, send):
        is_unknown = isinstance(outcome.error, NotFound)
        members = _project_members(client, outcome.item, suffix) if is_unknown else []
        if not members:
            outcomes.append(outcome)
            continue
        # A project's containers are restarted in one request if possible. That request takes no
        # flags, so with a flag such as --allow-shared, each container gets its own request.
        has_overrides = "1" in (query or {}).values()
        if suffix == "/restart" and not has_overrides and len(members) > 1:
            restarted = _restart_together(client, members)
            outcomes += restarted
            done = {result.item for result in restarted}
            members = [member for member in members if member not in done]
        outcomes += client.each(members, send)
    return outcomes


def _restart_together(
    client: Client, members: Sequence[Locator]
) -> list[Outcome[Locator, Response]]:
    """Restart one host's containers in one request. Return the outcomes of those restarted.

    The caller must send a separate request for each container that is not in the result.
    """
    body = {"Containers": [member.name for member in members]}
    try:
        results = client.request(members[0].host, "POST", "/containers/restart", body).data
    except Conflict:  # A member cannot start now.
        return []
    return [
        Outcome(member, Response(*results[member.name]))
        for member in members
        if member.name in results
    ]


def _project_members(client: Client, project: Locator, suffix: str) -> list[Locator]:
    """Return the containers that get a request in place of a Compose project, in order.

    `suffix` says which request it is:

    - Stop goes to all containers, in the reverse of their start order. Status goes to all too.
    - Delete, whose suffix is "", goes to none, because `_remove_projects` removes projects.
    - If there is only one container, it gets any other request.
    - Start and restart skip the containers that have finished, which means that they exited
      with status 0 during the deployment, as a database migration does.
    """

    def has_finished(member: Locator) -> bool:
        return "Finished" in client.request(member.host, "GET", f"/container/{member.name}").data

    members = projects.members(client, project, services=True) if suffix else []
    if suffix == "/stopped":
        return members[::-1]
    if suffix == "/status" or len(members) == 1:
        return members
    return [member for member in members if not has_finished(member)]


def _on_environments(
    targets: Iterable[Locator], client: Client, method: str, body: object = None
) -> list[Outcome[Locator, Response]]:
    paths = {
        target: f"/environment/{check_name(target.name, 'environment ID')}" for target in targets
    }
    return client.each(
        paths, lambda target: client.request(target.host, method, paths[target], body)
    )


def _on_hosts(
    args: Namespace, client: Client, method: str, path: str, query: Mapping[str, str]
) -> list[Outcome[Host, Response]]:
    hosts = list(dict.fromkeys(map(parse_host, args.hosts))) or [LOCAL]
    return client.each(hosts, lambda host: client.request(host, method, path, query=query))


def _gathered(outcomes: Sequence[Outcome[Host, Response]], key: str) -> list[dict[str, Any]]:
    """Return the rows that all hosts have sent under a key, each with the name of its host."""
    return [
        _with_server(row, outcome.item)
        for outcome in outcomes
        if outcome.value
        for row in outcome.value.data[key]
    ]


def _warn(outcomes: Sequence[Outcome[Any, Response]]) -> None:
    warnings = (
        text for outcome in outcomes if outcome.value for text in outcome.value.data["Warnings"]
    )
    sys.stderr.writelines(f"warning: {text}\n" for text in dict.fromkeys(warnings))


def _with_server(document: dict[str, Any], host: Host) -> dict[str, Any]:
    return document if host.is_local else {**document, "Server": str(host)}


def _server(host: Host) -> str:
    return "" if host.is_local else str(host)


def _flags(**flags: bool) -> dict[str, str]:
    return {name: str(int(value)) for name, value in flags.items()}


def _add_hosts(parser: ArgumentParser) -> None:
    parser.add_argument("hosts", nargs="*", metavar="HOST", help="default: this host")


def _add_volumes(parser: ArgumentParser) -> None:
    parser.add_argument(
        "--volumes",
        action="store_true",
        help="also remove the volumes that belong to the containers or to the project",
    )
