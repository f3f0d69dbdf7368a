"""One list of the machine's container services and root's other containers."""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Literal

from services.console.containers import podman, quadlets
from services.console.containers.quadlets import Quadlet
from services.lib import proc
from services.lib.errors import StrakeError
from services.lib.systemd import manager

_GEAR_PREFIX = "ctr-"
_GEAR_SOCKET = "/run/gear.sock"
_PLACEHOLDER_PREFIX = "gear-holds-"
"""gear creates such containers only to keep `podman prune` from removing images and volumes."""
_UNIT_LABEL = "PODMAN_SYSTEMD_UNIT"
_TIMEOUT_S = 120
_STATES = {"auto-restart": "restarting", "auto-restart-queued": "restarting", "dead": "stopped"}
_ACTIVE_STATES = {"activating": "starting", "deactivating": "stopping", "inactive": "stopped"}
_CONTAINER_STATES = {"exited": "stopped", "created": "stopped", "configured": "stopped"}


@dataclass(frozen=True, slots=True)
class Workload:
    """A service or a container.

    Attributes:
        key: the name of the service, or the ID of the container.
        unit: the unit that starts it, if that is known.
        container: podman's name for it. A stopped Quadlet service has no container.
        cgroup: the service or scope in which it runs.
        limits_in: where its limits are stored.
        lasting: whether its limits last across a restart.
        ports: for gear's services, the published ports as `HOST → CONTAINER`.
    """

    key: str
    name: str
    manager: Literal["gear", "Quadlet", "podman"]
    state: str
    image: str
    unit: str | None
    container: str | None
    cgroup: str | None
    limits_in: Literal["unit", "podman"] | None
    lasting: bool
    quadlet: Quadlet | None = None
    ports: tuple[str, ...] = ()


def read() -> tuple[list[Workload], list[StrakeError]]:
    """Return the entries, and the errors of the sources that could not be read."""
    services = [*quadlets.find(quadlets.GENERATED), *quadlets.find_gears(quadlets.GEAR_DEFINITIONS)]
    errors = []
    containers: list[dict[str, Any]] = []
    gear: list[dict[str, Any]] = []
    try:
        containers = podman.containers()
    except StrakeError as error:
        errors.append(error)
    try:
        # Without access to gear, podman's error has already said that the list is incomplete.
        has_access = os.geteuid() == 0 or os.access(_GEAR_SOCKET, os.W_OK)
        if has_access and any(service.unit.startswith(_GEAR_PREFIX) for service in services):
            listed = proc.run(["gear", "list-units", "--all", "--json"], timeout=_TIMEOUT_S)
            gear = json.loads(listed.text)["Containers"]
    except StrakeError as error:
        errors.append(error)
    states = asyncio.run(_states([service.unit for service in services])) if services else {}
    return sorted(combine(services, states, containers, gear), key=lambda it: it.name), errors


def combine(
    services: Iterable[Quadlet],
    states: Mapping[str, tuple[str, str]],
    containers: Sequence[Mapping[str, Any]],
    gear: Iterable[Mapping[str, Any]],
) -> Iterator[Workload]:
    """Join the services, their ActiveState and SubState, and the lists of podman and gear."""
    unclaimed = {
        container["Id"]: container
        for container in containers
        if not (container.get("IsInfra") or container["Names"][0].startswith(_PLACEHOLDER_PREFIX))
    }
    container_by_unit = {_unit_of(container): container for container in unclaimed.values()}
    gear_by_unit = {f"{_GEAR_PREFIX}{entry['Id']}.service": entry for entry in gear}
    for service in services:
        container = container_by_unit.get(service.unit)
        gear_entry = gear_by_unit.get(service.unit)
        if container:
            del unclaimed[container["Id"]]
        # gear reports the state of the socket while a socket-activated service waits.
        state = (
            (gear_entry["ActiveState"], gear_entry["SubState"])
            if gear_entry
            else states[service.unit]
        )
        yield _service_workload(service, _service_state(*state), container, gear_entry)
    yield from map(_container_workload, unclaimed.values())


def _service_workload(
    service: Quadlet,
    state: str,
    container: Mapping[str, Any] | None,
    gear_entry: Mapping[str, Any] | None,
) -> Workload:
    has_unit_limits = service.contains or service.passes_limits
    # Only gear's services pass their limits on, which identifies them if gear cannot be asked.
    managed_by_gear = gear_entry or service.passes_limits
    name = service.unit.removesuffix(".service")
    ports = gear_entry["Ports"] if gear_entry else ()
    cgroup = None
    if service.contains:
        cgroup = service.unit
    elif container:
        cgroup = _scope(container)
    limits_in: Literal["unit", "podman"] | None = None
    if has_unit_limits:
        limits_in = "unit"
    elif container:
        limits_in = "podman"
    return Workload(
        key=service.unit,
        name=name.removeprefix(_GEAR_PREFIX) if managed_by_gear else name,
        manager="gear" if managed_by_gear else "Quadlet",
        state=state,
        image=service.image,
        unit=service.unit,
        container=container["Names"][0] if container else None,
        cgroup=cgroup,
        limits_in=limits_in,
        lasting=has_unit_limits,
        quadlet=service,
        ports=tuple(f"{port['External']} → {port['Internal']}" for port in ports),
    )


def _container_workload(container: Mapping[str, Any]) -> Workload:
    return Workload(
        key=container["Id"],
        name=container["Names"][0],
        manager="podman",
        state=_CONTAINER_STATES.get(container["State"], container["State"]),
        image=container["Image"],
        unit=_unit_of(container),
        container=container["Names"][0],
        cgroup=_scope(container),
        limits_in="podman",
        lasting=not (container.get("AutoRemove") or _unit_of(container)),
    )


def _service_state(active: str, sub: str) -> str:
    return _STATES.get(sub) or _ACTIVE_STATES.get(active, sub)


def _unit_of(container: Mapping[str, Any]) -> str | None:
    return (container.get("Labels") or {}).get(_UNIT_LABEL)


def _scope(container: Mapping[str, Any]) -> str:
    return f"libpod-{container['Id']}.scope"


async def _states(units: Sequence[str]) -> dict[str, tuple[str, str]]:
    async with manager.connected() as systemd:
        found = await systemd.status(units)
    return {unit: (status.active, status.sub) for unit, status in found.items()}
