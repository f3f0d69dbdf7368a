"""The API's routes that report on containers and environments, and housekeeping.

gear implements the HTTP API of geard, an earlier container daemon, and keeps its defaults.
"""

from __future__ import annotations

import re
from datetime import datetime

from services.containers.api.errors import Invalid
from services.containers.api.messages import Request, Response
from services.containers.api.programs import output_of
from services.containers.host import systemd
from services.containers.lifecycle import clean as cleaning
from services.containers.lifecycle import data, deployments, environments, status, store
from services.containers.model import documents, environment
from services.containers.model.names import release_name
from services.containers.trust import admission

_GEARD_LOG_S = 30


def list_containers(request: Request) -> Response:
    """List the containers. With `all`, include the stopped ones, and with `health`, that too."""
    containers = status.summaries(
        include_inactive=request.flag("all"), with_health=request.flag("health")
    )
    return Response({"Containers": containers, "Warnings": admission.warnings()})


def container(request: Request) -> Response:
    """Describe a container. With `directories`, add what a backup needs to know.

    `Directories` says where each mount leads and who else writes there. `Peers` names the
    containers of the deployments to which this container belongs.
    """
    record = store.get(request.params["id"])
    document = status.describe(record)
    if request.flag("directories"):
        document["Directories"] = data.describe(record.container)
        document["Peers"] = sorted(deployments.peers_of(record.container.name))
    return Response(document)


def container_status(request: Request) -> Response:
    """Show a container's state. With `probe`, also run its checks."""
    document, text = status.report(request.params["id"], probe=request.flag("probe"))
    return Response(document, text, prefer_text=True)


def ports(request: Request) -> Response:
    """List the ports that a container publishes."""
    published = store.get(request.params["id"]).container.ports
    return Response({"Ports": documents.ports_to_json(published)})


def log(request: Request) -> Response:
    """Stream the journal of containers, Compose projects or services, separated by commas.

    A request without the parameter `follow` gets what geard sent: the log, followed for 30 seconds.
    With `follow=1` the log is followed without a limit, and with `follow=0` it is not followed.
    """
    matches = _journal_matches(_containers_named(request.params["id"].split(",")))
    lines = request.query.get("lines", "30")
    if lines != "all" and not (lines.isascii() and lines.isdecimal() and len(lines) < 10):
        raise Invalid(f"the number of lines must be a number or 'all', not {lines!r}")
    like_geard = "follow" not in request.query
    argv = ["journalctl", "--quiet", "--all", "--no-hostname", f"--lines={lines}"]
    argv.append("--output=json" if request.flag("json") else "--output=short-iso")
    argv += ["--follow"] if like_geard or request.flag("follow") else []
    if since := request.query.get("since"):
        argv.append(f"--since={_journal_time(since)}")
    argv += matches
    seconds = _GEARD_LOG_S if like_geard else None
    return Response(stream=output_of(argv, seconds=seconds))


def _containers_named(names: list[str]) -> list[str]:
    members: list[str] = []
    for name in names:
        # A container of that name comes before a project or a service. If the name means none of
        # the three, `store.get` raises the error for an unknown container.
        found = [] if store.find(name) else deployments.containers_named(name)
        members += found or [store.get(name).container.name]
    return members


def _journal_matches(members: list[str]) -> list[str]:
    # journalctl reads `+` as "or". Each container adds its own output, and that of its release
    # step: the one-off command, such as a migration, that runs before a new version starts.
    matches = []
    for member in members:
        matches += ["+", f"CONTAINER_NAME={release_name(member)}"]
        if record := store.find(member):
            own = systemd.journal_matches(record.container.service, record.container.podman_name)
            matches += ["+", *own]
    return matches[1:]  # The first match needs no `+` before it.


def _journal_time(text: str) -> str:
    """Return a duration before now, or a time, as journalctl takes it. Raises Invalid.

    `1h30m` becomes `-1h30m`, and a time in ISO format becomes `@` with the Unix time.
    """
    if re.fullmatch("([0-9]{1,9}[dhms])+", text):
        return f"-{text}"
    try:
        return f"@{datetime.fromisoformat(text).timestamp():.0f}"
    except ValueError:
        raise Invalid(f"{text!r} is no time", "write 1h30m, or 2027-01-04T10:00") from None


def get_environment(request: Request) -> Response:
    """Show an environment's variables."""
    name = request.params["id"]
    variables = environments.get(name)
    document = {
        "Id": environments.resolve(name),
        "Variables": documents.variables_to_json(variables),
    }
    return Response(document, environment.format_file(variables), prefer_text=True)


def clean(request: Request) -> Response:
    """Remove what interrupted changes have left, and compare containers with their records."""
    dry_run = request.flag("dry-run")
    repair = request.flag("repair")
    return Response({"Findings": cleaning.clean(request.progress, dry_run=dry_run, repair=repair)})
