"""What service discovery needs to know about a container, from `podman` or `docker inspect`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import PurePath
from typing import Any

from services.fleet.agent.containers import LABEL
from services.fleet.model import Health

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
    """A port inside the container, with an address and a port of the host."""
    health_file: str = ""
    """The file in which the engine stores the result of the container's health check, if any."""
    retries: int = 0
    """The number of failed checks in a row that make it unhealthy."""


def parse(row: Mapping[str, Any]) -> Container | None:
    """Return a container, or None if it is not running. Raises LookupError or TypeError."""
    state, config = row["State"], row["Config"]
    if not (state["Running"] and state["Pid"]):
        return None
    settings = row.get("NetworkSettings") or {}
    networks, ports = settings.get("Networks") or {}, settings.get("Ports") or {}
    return Container(
        row["Id"],
        row["Name"].removeprefix("/"),
        (config.get("Labels") or {}).get(LABEL, ""),
        state["Pid"],
        state["StartedAt"],
        row["HostConfig"].get("NetworkMode", ""),
        tuple(network["IPAddress"] for network in networks.values() if network.get("IPAddress")),
        tuple({**(config.get("ExposedPorts") or {}), **ports}),
        tuple(_published(ports)),
        _health_file(row),
        (config.get("Healthcheck") or {}).get("Retries", 0),
    )


def restore(fields: Mapping[str, Any]) -> Container:
    """Return the container whose fields were saved as JSON. Raises TypeError."""
    lists = {name: _tuple(value) for name, value in fields.items() if isinstance(value, list)}
    return Container(**{**fields, **lists})


def health(stored: Mapping[str, Any], retries: int) -> Health:
    """Interpret a container's `health_file`: podman's log, or Docker Engine's state."""
    fields = (stored["State"].get("Health") or {}) if "State" in stored else stored
    found = _HEALTH.get(fields.get("Status") or "starting", Health.OK)
    # Unlike Docker Engine, podman ignores failures for the whole start period, even after a pass.
    failures = sum(bool(entry["ExitCode"]) for entry in (fields.get("Log") or [])[-retries:])
    return Health.UNHEALTHY if found is Health.OK and failures == retries > 0 else found


def _tuple(value: Any) -> Any:
    return tuple(map(_tuple, value)) if isinstance(value, list) else value


def _published(ports: Mapping[str, Any]) -> Iterator[tuple[str, str, int]]:
    for inside, bindings in ports.items():
        for binding in bindings or ():
            yield inside, binding.get("HostIp", ""), int(binding["HostPort"])


def _health_file(row: Mapping[str, Any]) -> str:
    config = row["Config"]
    if ((config.get("Healthcheck") or {}).get("Test") or []) in _NO_CHECK:
        return ""
    if "OCIRuntime" not in row:
        return str(PurePath(row["HostnamePath"]).with_name("config.v2.json"))
    if (destination := config.get("HealthLogDestination") or "").startswith("/"):
        return f"{destination}/{row['Id']}-healthcheck.log"
    # podman names its directory for the container's runtime state only as part of other paths.
    for key in ("PidFile", "ConmonPidFile", "HostnamePath"):
        if (path := PurePath(row.get(key) or "")).parent.parent.name == row["Id"]:
            return str(path.parent.with_name("healthcheck.log"))
    return ""
