"""The fleetd process: its settings, and the tasks of the agent, the engine and the API."""

from __future__ import annotations

import asyncio
import itertools
import logging
import math
import os
import signal
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path

from services.fleet.agent import features, host, settings, watchdog
from services.fleet.agent.agent import RETRY_DELAY_S, Agent
from services.fleet.agent.hosting import Host
from services.fleet.agent.member_client import MemberClient
from services.fleet.agent.unit_files import UnitFiles
from services.fleet.agent.unit_manager import UnitManager
from services.fleet.api import access, journal_relay
from services.fleet.api.gates import Users
from services.fleet.api.handler import Api
from services.fleet.api.registry_cluster import RegistryCluster
from services.fleet.api.server import Listener, activated, listen, serve
from services.fleet.engine.leader import TTL_S, Engine
from services.fleet.metrics import Metrics
from services.fleet.model import Machine
from services.fleet.registry import Registry, Store, StoreError
from services.fleet.registry.gateway import GatewayStore
from services.fleet.registry.gateway_client import GatewayClient
from services.fleet.registry.members import Members
from services.fleet.registry.migration import PREFIX as OLD_PREFIX
from services.fleet.registry.migration import V2Keys, migrate
from services.fleet.registry.store import PREFIX
from services.fleet.terms import Terms
from services.lib.errors import StrakeError
from services.lib.systemd.manager import connected
from services.lib.systemd.notify import sd_notify
from services.lib.transport.tls import TlsConfig, make_context

log = logging.getLogger("strake.fleet")

SERVICE = "fleet.service"
SOCKET = "unix:///run/fleet.sock"
"""The API's socket if the daemon is not socket-activated."""


class Daemon:
    """The fleetd process: its settings, and the tasks of the agent, the engine and the API."""

    def __init__(self, file: Path | None) -> None:
        self._file, self._machine_id = file, host.read_machine_id()
        self.settings, self._access = self._read()
        self._at_start = self.settings
        self._on_reload: list[Callable[[], object]] = []

    def _read(self) -> tuple[settings.Settings, access.Access]:
        loaded = settings.load(os.environ, self._file)
        for warning in loaded.warnings:
            log.warning("%s", warning)
        return loaded, access.read(
            Path(loaded.access_file)
        ) if loaded.access_file else access.Access()

    def reload(self) -> None:
        """Reload the settings and the access file. Changes to the etcd settings need a restart."""
        log.info("Reloading configuration from %s", self._file or settings.PATH)
        try:
            loaded, roles = self._read()
            if loaded.api_tls != self.settings.api_tls:
                # The new roles may rely on client certificate checks that are not active yet.
                raise settings.SettingsError("changing the API's TLS settings requires a restart")
        except StrakeError as error:
            log.warning("keeping the previous settings: %s", error)
        else:
            self.settings, self._access = loaded, roles
            for name in settings.needing_restart(self._at_start, loaded):
                log.warning("the change of %s takes effect after `systemctl restart fleet`", name)
            for callback in self._on_reload:
                asyncio.get_running_loop().call_soon(callback)

    def _machine(self, units: UnitManager) -> Machine:
        return host.machine(self._machine_id, self.settings, units.declared_disk)

    async def run(self) -> None:
        """Run until SIGINT or SIGTERM. Raises StrakeError, possibly inside an ExceptionGroup."""
        loop, stop = asyncio.get_running_loop(), asyncio.Event()
        for signum in (signal.SIGINT, signal.SIGTERM):
            loop.add_signal_handler(signum, stop.set)
        loop.add_signal_handler(signal.SIGHUP, self.reload)
        etcd = GatewayClient(self.settings.etcd)
        members = Members(etcd, self.settings.etcd)
        store = GatewayStore(etcd, self.settings.etcd_key_prefix)
        old = GatewayStore(etcd, _old_prefix(self.settings))
        registry = Registry(store)
        metrics, tls = Metrics(), self.settings.api_tls
        if tls is not None:
            make_context(tls)  # Fail on invalid TLS files before notifying systemd of readiness.
        listeners = activated(tls is not None) or [listen(SOCKET)]
        async with connected() as systemd:
            files = UnitFiles()
            units = UnitManager(self._machine_id, files, systemd, self.settings.agent_ttl)
            await units.open()
            machine = partial(self._machine, units)
            agent = Agent(registry, machine, units, files, self.settings.agent_ttl)
            hosted = Host(
                self._machine_id,
                lambda: self.settings,
                machine,
                etcd,
                registry,
                systemd,
                units,
                None,
                Terms(),
                agent.leases,
                agent.retire,
                MemberClient(etcd=etcd),
                metrics,
                Users(),
                agent.start_barrier,
                self._on_reload,
            )
            loaded = features.create(hosted)
            api = Api(
                RegistryCluster(registry, members.health),
                lambda: self._access,
                metrics,
                lambda: agent.join_error,
                [route for feature in loaded.values() for route in feature.routes],
            )
            sd_notify("READY=1")
            async with asyncio.TaskGroup() as group:
                monitor = group.create_task(units.monitor())
                relay = journal_relay.serve_queries(
                    store, self._machine_id, journal_relay.run_query
                )
                serving = _serve_api(api, listeners, tls, agent.join_attempted)
                parts = (agent.run(), members.follow(), relay, serving, watchdog.ping(os.environ))
                tasks = [group.create_task(part) for part in parts]
                tasks += [group.create_task(features.supervise(*pair)) for pair in loaded.items()]
                if not self.settings.disable_engine:
                    engine = Engine(
                        registry, self._machine_id, self._engine_ttl(), metrics, hosted.leadership
                    )
                    tasks.append(
                        group.create_task(_lead(registry, old, engine, agent, self.settings))
                    )
                await stop.wait()
                sd_notify("STOPPING=1")
                for task in tasks:
                    task.cancel()
                if await systemd.is_stopping(SERVICE):
                    await units.stop_cut_off_units()
                monitor.cancel()
        etcd.close()

    def _engine_ttl(self) -> int:
        """Return a leader TTL short enough that a dead leader is replaced before its units move."""
        return min(TTL_S, math.ceil(self.settings.agent_ttl / 2))


async def _serve_api(
    api: Api, listeners: list[Listener], tls: TlsConfig | None, join_attempted: asyncio.Event
) -> None:
    """Serve the API after the agent's first attempt to join the cluster."""
    await join_attempted.wait()
    server = await serve(api, listeners, tls)
    try:
        await asyncio.Event().wait()
    finally:
        await server.stop(1.0)


async def _lead(
    registry: Registry, old: Store, engine: Engine, agent: Agent, config: settings.Settings
) -> None:
    """Open the registry and run the engine, once this machine has no machine ID conflict."""
    await agent.join_attempted.wait()
    while agent.join_error:
        await asyncio.sleep(RETRY_DELAY_S)
    last_error = ""
    while True:
        try:
            await registry.open(old)
            break
        except StoreError as error:
            if error.message != last_error:
                log.info("engine is waiting for the registry: %s", error)
            last_error = error.message
            await asyncio.sleep(RETRY_DELAY_S)
    async with asyncio.TaskGroup() as group:
        group.create_task(_migrate_v2(registry.store, config), name="fleet-migration")
        await engine.run()


async def _migrate_v2(store: Store, config: settings.Settings) -> None:
    """Migrate fleet 1.0's units from an etcd v2 store.

    If `take_over_from` is set, retry until that etcd responds. Otherwise make at most one attempt
    per member of the cluster's own etcd.
    """
    endpoints, last_error = config.take_over_from, ""
    client = GatewayClient(replace(config.etcd, servers=endpoints or config.etcd.servers))
    for _ in itertools.count() if endpoints else config.etcd.servers:
        try:
            count = await migrate(store, V2Keys(client, _old_prefix(config)))
        except StoreError as error:
            if error.message != last_error:
                log.warning("cannot read the fleet 1.0 registry: %s", error.message)
            last_error = error.message
            await asyncio.sleep(RETRY_DELAY_S)
        else:
            if count or endpoints:
                log.info("migrated %d units from fleet 1.0", count)
            return


def _old_prefix(config: settings.Settings) -> str:
    """Return fleet 1.0's key prefix. A custom `etcd_key_prefix` applies to both versions."""
    return OLD_PREFIX if config.etcd_key_prefix == PREFIX else config.etcd_key_prefix
