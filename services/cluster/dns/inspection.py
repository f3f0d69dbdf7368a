"""What service discovery needs to know about a container, from `podman` or `docker inspect`.

A unit's DNS records take their address, ports and health from its container. *Engine* here means
the container engine, podman or Docker, and not fleet's scheduler.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from ipaddress import ip_address
from pathlib import PurePath
from typing import Any

from services.fleet.agent.containers import LABEL
from services.fleet.model import Health

ERRORS = (ValueError, LookupError, TypeError, AttributeError)
"""The exceptions for JSON that is not as expected."""
_HEALTH = {"starting": Health.STARTING, "reset": Health.STARTING, "unhealthy": Health.UNHEALTHY}
_NO_CHECK: tuple[list[str], ...] = ([], [""], ["NONE"])


@dataclass(frozen=True, slots=True)
class Container:
    """A running container. The fields have JSON's types, because they are saved."""

    id: str
    name: str
    unit: str
    """The unit that its label names, if any."""
    pid: int
    started: str = ""
    network: str = ""
    """The network mode, such as `bridge`, `host` or `container:ID`."""
    addresses: tuple[str, ...] = ()
    exposed: tuple[str, ...] = ()
    """The ports inside the container, such as `80/tcp`, including the published ones."""
    published: tuple[tuple[str, str, int], ...] = ()
    """For each published port: the port inside the container, the host's address, and the host's
    port, such as ("80/tcp", "0.0.0.0", 8080)."""
    health: str = ""
    """The engine's word for the result of its health check, or empty if it has none."""
    health_file: str = ""
    """The file in which podman stores later results."""
    retries: int = 0
    """The number of failed checks in a row that make it unhealthy."""
    uid: int = 0
    """The user of a rootless container."""


def parse(row: Mapping[str, Any], uid: int = 0) -> Container | None:
    """Return a container, or None if it is not running. Raises one of `ERRORS`."""
    state = row["State"]
    config = row["Config"]
    if not (state["Running"] and state["Pid"]):
        return None
    settings = row.get("NetworkSettings") or {}
    check = config.get("Healthcheck") or {}
    ports = settings.get("Ports") or {}
    has_check = (check.get("Test") or []) not in _NO_CHECK
    is_podman = "OCIRuntime" in row
    return Container(
        id=row["Id"],
        name=row["Name"].removeprefix("/"),
        unit=(config.get("Labels") or {}).get(LABEL, ""),
        pid=int(state["Pid"]),
        started=str(state["StartedAt"]),
        network=str(row["HostConfig"].get("NetworkMode", "")),
        # A rootless container's networks are private, whatever addresses they use.
        addresses=() if uid else _addresses(settings),
        exposed=tuple({**(config.get("ExposedPorts") or {}), **ports}),
        published=tuple(_published(ports)),
        health=_health_word(state) if has_check else "",
        health_file=_health_file(row) if has_check and is_podman else "",
        retries=check.get("Retries", 0),
        uid=uid,
    )


def restore(fields: Mapping[str, Any]) -> Container:
    """Return the container whose fields were saved as JSON. Raises TypeError."""
    lists = {name: _tuple(value) for name, value in fields.items() if isinstance(value, list)}
    return Container(**{**fields, **lists})


def health(word: str) -> Health:
    """Interpret an engine's word for the result of a health check."""
    return _HEALTH.get(word, Health.OK)


def logged_health(stored: Mapping[str, Any], retries: int) -> Health:
    """Interpret the content of a container's `health_file`. Raises one of `ERRORS`.

    Docker Engine ends a container's start period at the first check that passes. podman ignores
    failures for the whole period, so it may say `healthy` although every check since has failed. A
    healthy container therefore counts as unhealthy here if the last `retries` checks in its log
    have all failed.
    """
    reported = health(stored["Status"] or "starting")
    last_checks = (stored.get("Log") or [])[-retries:]
    failures = sum(bool(check["ExitCode"]) for check in last_checks)
    all_failed = failures == retries and retries > 0
    return Health.UNHEALTHY if reported is Health.OK and all_failed else reported


def _tuple(value: Any) -> Any:
    return tuple(map(_tuple, value)) if isinstance(value, list) else value


def _addresses(settings: Mapping[str, Any]) -> tuple[str, ...]:
    networks = (settings.get("Networks") or {}).values()
    return tuple(str(ip_address(net["IPAddress"])) for net in networks if net.get("IPAddress"))


def _health_word(state: Mapping[str, Any]) -> str:
    return (state.get("Health") or {}).get("Status") or "starting"


def _published(ports: Mapping[str, Any]) -> Iterator[tuple[str, str, int]]:
    for inside, bindings in ports.items():
        for binding in bindings or ():
            if number := int(binding["HostPort"] or 0):
                yield inside, binding.get("HostIp", ""), number


def _health_file(row: Mapping[str, Any]) -> str:
    """Return the file to which podman writes a container's health, or "" if it cannot be found."""
    destination = row["Config"].get("HealthLogDestination") or ""
    if destination.startswith("/"):
        return f"{destination}/{row['Id']}-healthcheck.log"
    # By default the file is `.../ID/healthcheck.log`. podman does not report that directory, but it
    # reports paths below it, such as `.../ID/userdata/pidfile`.
    for key in ("PidFile", "ConmonPidFile", "HostnamePath"):
        path = PurePath(row.get(key) or "")
        if path.parent.parent.name == row["Id"]:
            return str(path.parent.with_name("healthcheck.log"))
    return ""
