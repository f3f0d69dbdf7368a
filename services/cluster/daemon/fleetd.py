"""The fleetd process: its settings, and the tasks of the agent, the engine and the API.

The *agent* runs this machine's units, and the *engine* schedules units across the cluster.

A worker of a secure cluster runs no engine, and forwards API requests to a member. fleetd also
hosts the features, such as the CA, DNS and backups. Each is supervised, so that its failure affects
nothing else.
"""

from __future__ import annotations

import asyncio
import logging
import os
import signal
from collections.abc import Callable, Coroutine
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

from services.cluster.daemon import features, local_machine, serving, watchdog
from services.cluster.daemon.worker import WorkerApi, WorkerStore, fetch_variables
from services.cluster.hosting import FeatureHost
from services.cluster.member_client import MemberClient
from services.cluster.supervision import supervise
from services.etcd.client.gateway import GatewayClient
from services.fleet.agent import last_address
from services.fleet.agent.agent import Agent
from services.fleet.agent.unit_files import UnitFiles
from services.fleet.agent.unit_manager import UnitManager
from services.fleet.api import access, journal_relay
from services.fleet.api.gates import Users
from services.fleet.api.routes import Route
from services.fleet.api.server import Listener, activated, listen
from services.fleet.client import fleet_conf, settings
from services.fleet.metrics import Metrics
from services.fleet.model import FleetMachine
from services.fleet.registry import Registry, variables
from services.fleet.registry.gateway import GatewayStore
from services.fleet.registry.members import Members
from services.fleet.scoped_tasks import TaskScope
from services.lib.errors import StrakeError
from services.lib.machine import identity
from services.lib.runtime.tasks import running, until_first_error
from services.lib.systemd import machine_id
from services.lib.systemd.manager import Systemd, connected
from services.lib.systemd.notify import sd_notify
from services.lib.transport.tls import make_context

log = logging.getLogger("strake.fleet")

SERVICE = "fleet.service"
SOCKET = "unix:///run/fleet.sock"
"""The API's socket if the daemon is not socket-activated."""
_STOP_EXTENSION_S = 30
_LAST_TARGET = "sysinit.target"
"""If systemd is stopping this target, the whole machine is shutting down.

The target stops only after fleetd has ended, so that job is still queued when fleetd asks.
"""


async def _extend_stop_timeout() -> None:
    """Keep systemd from killing fleetd while fleetd waits for its units to stop.

    That wait is limited by the units' own timeouts.
    """
    while True:
        sd_notify(f"EXTEND_TIMEOUT_USEC={_STOP_EXTENSION_S * 1_000_000}")
        await asyncio.sleep(_STOP_EXTENSION_S / 6)


async def _wind_down(systemd: Systemd, hosted: FeatureHost, agent: Agent) -> None:
    """Prepare for the expiry of the lease, after which the scheduler starts the units elsewhere.

    Units with `CutOff=stop` must not run twice, so they are stopped while the lease is still kept.
    """
    last_steps = [hosted.units.stop_cut_off_units()]
    if await systemd.is_stopping(_LAST_TARGET):
        last_steps.append(agent.report_shutdown())
    async with running(agent.keep_lease(), _extend_stop_timeout()):
        await until_first_error(*last_steps)


class Daemon:
    """The fleetd process: its settings, and the tasks of the agent, the engine and the API."""

    def __init__(self, file: Path | None) -> None:
        self._file = file
        self._machine_id = machine_id.read()
        self._identity = identity.load()
        self._is_worker = self._identity is not None and not self._identity.is_member
        self.settings, self._access = self._read()
        self._at_start = self.settings
        self._on_reload: list[Callable[[], object]] = []

    def _read(self) -> tuple[settings.Settings, access.Access]:
        loaded = settings.load(os.environ, self._file)
        if self._identity:
            loaded = settings.in_cluster(loaded, self._identity, self._machine_id)
        for warning in loaded.warnings:
            log.warning("%s", warning)
        if loaded.access_file:
            roles = access.read(Path(loaded.access_file))
            for warning in roles.warnings(in_cluster=self._identity is not None):
                log.warning("%s", warning)
            return loaded, roles
        # Without an access file, every TCP client is normally an administrator. But a machine of a
        # secure cluster may still have a TCP socket from when the cluster was open. Unless
        # `api_cafile` makes that socket check certificates, its clients get no role.
        refuses_clients = self._identity is not None and not loaded.api_cafile
        return loaded, access.Access(access.Role.NONE if refuses_clients else access.Role.ADMIN)

    def reload(self) -> None:
        """Reload the settings and the access file. Changes to the etcd settings need a restart."""
        log.info("Reloading configuration from %s", self._file or fleet_conf.PATH)
        try:
            loaded, roles = self._read()
            if loaded.api_tls != self.settings.api_tls:
                # The sockets keep their TLS settings until a restart. If the new settings added
                # `api_cafile`, clients would get their roles before certificates are checked.
                raise settings.SettingsError("changing the API's TLS settings requires a restart")
        except StrakeError as error:
            log.warning("keeping the previous settings: %s", error)
        else:
            self.settings = loaded
            self._access = roles
            for name in settings.needing_restart(self._at_start, loaded):
                log.warning("the change of %s takes effect after `systemctl restart fleet`", name)
            for callback in self._on_reload:
                asyncio.get_running_loop().call_soon(callback)

    def _machine(self, units: UnitManager) -> FleetMachine:
        return local_machine.machine(self._machine_id, self.settings, units.declared_disk)

    async def run(self) -> None:
        """Run until SIGINT or SIGTERM. Raises StrakeError, possibly inside an ExceptionGroup."""
        loop = asyncio.get_running_loop()
        stop = asyncio.Event()
        for signum in (signal.SIGINT, signal.SIGTERM):
            loop.add_signal_handler(signum, stop.set)
        loop.add_signal_handler(signal.SIGHUP, self.reload)
        tls = self.settings.api_tls
        if tls is not None:
            make_context(tls)  # Fail on invalid TLS files before notifying systemd of readiness.
        listeners = activated(tls is not None) or [listen(SOCKET)]
        async with connected() as systemd:
            hosted, agent = await self._assemble(systemd)
            active_features = features.create(hosted)
            routes = [route for feature in active_features.values() for route in feature.routes]
            etcd_members = Members(hosted.etcd, self.settings.etcd)
            store = hosted.registry.store
            parts = (
                agent.run(),
                etcd_members.follow(),
                journal_relay.serve_queries(store, self._machine_id, journal_relay.run_query),
                self._serve(hosted, agent, etcd_members, routes, listeners),
                watchdog.ping(os.environ),
                *(supervise(name, feature.run) for name, feature in active_features.items()),
            )
            sd_notify("READY=1")
            async with asyncio.TaskGroup() as group:
                monitor = group.create_task(hosted.units.monitor())
                tasks = [group.create_task(part) for part in parts]
                await stop.wait()
                sd_notify("STOPPING=1")
                for task in tasks:
                    task.cancel()
                # Wind down only for a stop, and with `monitor` still following the units. After a
                # mere restart, the next fleetd renews this machine's lease before it expires.
                if await systemd.is_stopping(SERVICE):
                    await _wind_down(systemd, hosted, agent)
                monitor.cancel()
        hosted.etcd.close()

    async def _assemble(self, systemd: Systemd) -> tuple[FeatureHost, Agent]:
        config = self.settings
        files = UnitFiles()
        etcd = GatewayClient(config.etcd, self._etcd_urls if self._identity else None)
        members = MemberClient(etcd=etcd)
        prefix = config.etcd_key_prefix
        registry = Registry(
            WorkerStore(etcd, prefix, members) if self._is_worker else GatewayStore(etcd, prefix)
        )
        read_variables = (
            partial(fetch_variables, members)
            if self._is_worker
            else partial(variables.read, registry.store)
        )
        units = UnitManager(self._machine_id, files, systemd, config.agent_ttl, read_variables)
        await units.open()
        machine = partial(self._machine, units)
        last = last_address.LastAddress(last_address.PATH)
        agent = Agent(registry, machine, units, files, config.agent_ttl, last)
        users = Users()
        self._on_reload.append(users.changed)  # A token may have left the access file.
        hosted = FeatureHost(
            machine_id=self._machine_id,
            settings=lambda: self.settings,
            machine=machine,
            etcd=etcd,
            registry=registry,
            systemd=systemd,
            units=units,
            identity=self._identity,
            leadership=TaskScope(),
            lease=agent.leases,
            retire=agent.retire,
            join_error=lambda: agent.join_error,
            members=members,
            metrics=Metrics(),
            users=users,
            start_barrier=agent.start_barrier,
            on_reload=self._on_reload,
            on_eviction=[],
        )
        return hosted, agent

    def _serve(
        self,
        hosted: FeatureHost,
        agent: Agent,
        etcd_members: Members,
        routes: list[Route],
        listeners: list[Listener],
    ) -> Coroutine[Any, Any, None]:
        if self._identity and self._is_worker:
            gate = serving.shared_gate(hosted.users, lambda: self._access, self._identity.paths)
            api = WorkerApi(hosted.members, lambda: self._access, hosted.metrics, routes, gate)
            return serving.serve_until_cancelled(api, listeners, self.settings.api_tls)
        from services.cluster.daemon import control_plane  # Imported late, to save a worker memory.

        return control_plane.run(
            hosted, agent, etcd_members, lambda: self._access, routes, listeners
        )

    def _etcd_urls(self) -> tuple[str, ...]:
        """Return the members' current URLs, which change while fleetd runs."""
        with suppress(StrakeError):
            if current := identity.load():
                return current.etcd_urls
        return self.settings.etcd.servers
