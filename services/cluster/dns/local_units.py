"""The health, the address and the ports of this machine's units.

A unit with containers gets its address and ports from them, and counts as starting until one of
them runs. Its health is the worst of its containers' and that of its own `HealthCheck=`. A
container counts as starting until its check has passed, whatever start period its image has.
"""

from __future__ import annotations

import asyncio
import json
import logging
import pwd
import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from ipaddress import IPv4Network
from pathlib import Path

from services.cluster.dns import endpoints, health_check
from services.cluster.dns.container_watch import ContainerWatch
from services.cluster.dns.inspection import Container
from services.fleet import unit as units
from services.fleet.agent.containers import Containers
from services.fleet.agent.unit_files import now
from services.fleet.model import Health, Unit
from services.fleet.unit import discovery, service
from services.fleet.unit.discovery import Discovery
from services.fleet.unit_state import UnitState
from services.lib import files
from services.lib.runtime.tasks import Owner

log = logging.getLogger("strake.fleet.dns")

CONTAINER_WAIT_S = 120.0
"""A unit whose container is not found within this time gets the machine's address."""
_SUBNET = re.compile(r"^FLANNEL_SUBNET=(\S+)", re.MULTILINE)
_WORST_FIRST = (Health.UNHEALTHY, Health.STARTING, Health.OK)


@dataclass(slots=True)
class _Run:
    """One run of a unit, from the time at which systemd regards it as started."""

    identity: str
    """The hash of the unit file, and the time at which fleet started it."""
    restarts: int
    settings: Discovery
    container_names: frozenset[str]
    needs_container: bool
    uid: int = 0
    """The UID of the unit's `User=`. Only this user's containers and root's can belong to the
    unit."""
    wait_until: float = 0.0
    """The deadline for a container to appear, or 0 while none is being waited for."""
    checked: Health = Health.STARTING
    """The result of `HealthCheck=`."""
    check: asyncio.Task[None] | None = None
    checked_address: str = ""
    were_healthy: frozenset[str] = frozenset()
    """The IDs of the containers whose check has passed at least once."""


class LocalUnits:
    """Adds the health, the address and the ports to the states of units.

    It calls `changed` when one of those may have changed, so that the caller runs `amend` again.
    """

    def __init__(
        self,
        machine_address: Callable[[], str],
        changed: Callable[[], None],
        directory: Path,
        engines: Containers,
        run: Path = Path("/run"),
    ) -> None:
        self._machine_address = machine_address
        self._changed = changed
        self._path = directory / "dns-checks"
        self._subnet_path = run / "flannel/subnet.env"
        self.containers = ContainerWatch(
            engines, self._on_containers, directory / "dns-containers", run
        )
        self._subnet = self._read_subnet()
        self._runs: dict[str, _Run] = {}
        self._checks = Owner()
        self._is_closed = False
        self._saved: dict[str, tuple[str, Health, float, list[str]]] = {}
        """What the previous fleetd process knew, by unit: the run's `identity`, `checked`,
        `wait_until` and `were_healthy`. Without it, a restart of fleetd would make healthy units
        count as starting, and remove their DNS records for a moment."""
        with suppress(OSError, ValueError, TypeError, AttributeError):
            rows = json.loads(self._path.read_bytes()).items()
            self._saved = {
                name: (identity, Health(checked), wait_until, healthy_ids)
                for name, (identity, checked, wait_until, *healthy_ids) in rows
            }

    async def close(self) -> None:
        """End all health checks for good. Their last results stay, also for the next process."""
        self._is_closed = True
        await self._checks.cancel()

    def amend(self, unit: Unit, state: UnitState) -> UnitState:
        """Return a state with the unit's current health, address and ports.

        The address is that of the unit's container in the container network. Without such a
        container it is "", and DNS then answers with the machine's address.

        A service whose program has exited (`RemainAfterExit=`) is different: with the address "",
        it gets no DNS records. That is right for a plain oneshot unit, but not after `docker run
        -d`. So if such a service has a container or a health check, "" is replaced by the machine's
        address.
        """
        if not (endpoints.can_have_name(unit.name) and endpoints.is_up(state)):
            self.forget(unit.name)
            return replace(state, health=Health.OK, address="", ports=())
        run = self._run_of(unit, state)
        containers = list(self._containers_of(unit.name, run))
        has_exited = state.sub == "exited"
        if not containers and not has_exited and self._awaits_container(run):
            self._stop_check(run)
            return replace(state, health=Health.STARTING, address="", ports=())
        # This stays "" for a plain oneshot unit, which therefore gets no address below.
        machine = self._machine_address() if containers or run.settings.check else ""
        address, ports = endpoints.locate(run.settings, containers, self._subnet, machine)
        healths = [self._health_of(run, container) for container in containers]
        if run.settings.check:
            self._keep_checking(unit.name, run, address or machine)
            healths.append(run.checked)
        if has_exited:
            address = address or machine
        health = min(healths, key=_WORST_FIRST.index, default=Health.OK)
        return replace(state, health=health, address=address, ports=ports)

    def forget(self, name: str) -> None:
        """End the checks of a unit that has stopped or is gone."""
        self._saved.pop(name, None)
        if run := self._runs.pop(name, None):
            self._stop_check(run)
            self._save(run)

    def _health_of(self, run: _Run, container: Container) -> Health:
        """Return a container's health, which is STARTING until its check has passed once."""
        health = self.containers.health.get(container.id, Health.OK)
        if container.id in run.were_healthy or not container.health:
            return health
        if health is not Health.OK:
            return Health.STARTING
        run.were_healthy |= {container.id}
        self._save(run)
        return health

    def _run_of(self, unit: Unit, state: UnitState) -> _Run:
        """Return a unit's current run. If the unit has started again, begin a new one."""
        identity = f"{state.hash} {state.since}"
        run = self._runs.get(unit.name)
        if run is None or run.identity != identity or run.restarts < state.restarts:
            saved = self._saved.get(unit.name)
            self.forget(unit.name)
            run = _new_run(unit, identity)
            self._runs[unit.name] = run
            self.containers.include_user(run.uid)
            if saved and saved[0] == identity:
                _, run.checked, run.wait_until, healthy_ids = saved
                run.were_healthy = frozenset(healthy_ids)
                self._change_at(run.wait_until)
        run.restarts = state.restarts
        return run

    def _containers_of(self, name: str, run: _Run) -> Iterator[Container]:
        """Yield a unit's running containers. Finding one ends the run's wait for a container."""
        for container in self.containers.running.values():
            is_named = container.unit == name or container.name in run.container_names
            if is_named and container.uid in (0, run.uid):
                run.wait_until = 0.0
                owner = self._network_owner(container)
                yield replace(container, addresses=owner.addresses, network=owner.network)

    def _network_owner(self, container: Container) -> Container:
        """Return the container whose addresses `container` has.

        With `--network container:OTHER`, that is OTHER, if root runs it. Otherwise it is
        `container` itself.
        """
        joined = container.network.partition("container:")[2]
        for candidate in self.containers.running.values():
            if joined in (candidate.id, candidate.name) and not candidate.uid:
                return candidate
        return container

    def _awaits_container(self, run: _Run) -> bool:
        """Return whether a unit without a running container still counts as starting.

        That is so for `CONTAINER_WAIT_S` if its unit file starts a container. Until the container
        runs, the unit would be published with the machine's address, which may be wrong.
        """
        if not run.needs_container:
            return False
        if not run.wait_until:
            run.wait_until = now() + CONTAINER_WAIT_S
            self._change_at(run.wait_until)
            self._save(run)
        return now() < run.wait_until

    def _change_at(self, when: float) -> None:
        """Call `changed` just after a time, if that is in the future."""
        if when > now():
            asyncio.get_running_loop().call_later(when - now() + 0.01, self._changed)

    def _keep_checking(self, name: str, run: _Run, address: str) -> None:
        """Start a run's health check, or start it again if the unit's address has changed."""
        if not self._is_closed and (run.check is None or run.checked_address != address):
            self._stop_check(run)
            report = partial(self._on_checked, run)
            checks = health_check.follow(name, run.settings, address, run.checked, report)
            run.check = self._checks.start(checks)
            run.checked_address = address

    def _stop_check(self, run: _Run) -> None:
        if run.check is not None:
            run.check.cancel()
            run.check = None
            run.checked = Health.STARTING

    def _on_checked(self, run: _Run, health: Health) -> None:
        run.checked = health
        self._save(run)
        self._changed()

    def _on_containers(self) -> None:
        self._subnet = self._read_subnet()
        self._changed()

    def _read_subnet(self) -> IPv4Network | None:
        with suppress(OSError, ValueError):
            if match := _SUBNET.search(self._subnet_path.read_text()):
                return IPv4Network(match[1], strict=False)
        return None

    def _save(self, changed: _Run) -> None:
        """Save the runs for the next process, unless the run `changed` has nothing to save.

        A run is saved if it has a `HealthCheck=`, awaits a container, or has a container whose
        check has passed.
        """
        if changed.settings.check or changed.wait_until or changed.were_healthy:
            rows = {
                name: (run.identity, run.checked, run.wait_until, *run.were_healthy)
                for name, run in self._runs.items()
                if run.settings.check or run.wait_until or run.were_healthy
            }
            with suppress(OSError):
                files.write(self._path, json.dumps(self._saved | rows).encode(), mode=0o600)


def _new_run(unit: Unit, identity: str) -> _Run:
    try:
        name = units.check_name(unit.name)
        options = units.parse(unit.contents)
        settings = discovery.read(name, options)
    except units.UnitError as error:  # An older fleetd accepts any value for keys it does not know.
        log.warning("%s: ignoring its ports and its health check: %s", unit.name, error.message)
        return _Run(identity, 0, Discovery(), frozenset(), needs_container=False)
    started = frozenset(map(name.expand, service.started_containers(options)))
    uid = _uid(name.expand(service.setting(options, "User")))
    return _Run(identity, 0, settings, started, service.runs_container(options), uid)


def _uid(user: str) -> int:
    """Return the UID for the value of `User=`, or 0 if that is empty or names no known user."""
    with suppress(KeyError, ValueError):
        if user.isdecimal():
            return int(user)
        if user:
            return pwd.getpwnam(user).pw_uid
    return 0
