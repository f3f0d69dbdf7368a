"""`fleetd`: this machine's agent, an engine that leads when it is its turn, and the API.

Nothing that happens to this process stops a unit.
"""

from __future__ import annotations

import argparse
import asyncio
import faulthandler
import logging
import math
import os
import signal
import sys
from collections.abc import Sequence
from pathlib import Path

from services.fleet.agent import host, settings, watchdog
from services.fleet.agent.agent import PAUSE_S, Agent
from services.fleet.agent.unit_files import UnitFiles
from services.fleet.agent.systemd import connected
from services.fleet.agent.unit_manager import UnitManager
from services.fleet.api import access, journal_relay
from services.fleet.api.handler import Api
from services.fleet.api.server import Listener, activated_sockets, listen, serve
from services.fleet.api.registry_cluster import RegistryCluster
from services.fleet.engine.leader import TTL_S, Engine
from services.fleet.model import VERSION, Machine
from services.fleet.registry import Registry, Store, StoreError
from services.fleet.registry.gateway_client import GatewayClient
from services.fleet.registry.gateway import GatewayStore
from services.fleet.registry.migration import PREFIX as OLD
from services.update.agent.bus import notify
from tools.errors import StrakeError

log = logging.getLogger("strake.fleet")

SERVICE = "fleet.service"
SOCKET = "unix:///run/fleet.sock"
"""Where the API is, unless systemd listens for it."""


class Daemon:
    """Everything that one process does."""

    def __init__(self, file: Path | None) -> None:
        self._file, self._number = file, host.number()
        self._read()

    def _read(self) -> None:
        self.settings = settings.load(os.environ, self._file)
        path = self.settings.access_file
        self._access = access.read(Path(path)) if path else access.Access()

    def reload(self) -> None:
        """Take new settings; those about etcd hold from the next start."""
        log.info("Reloading configuration from %s", self._file or settings.PATH)
        try:
            self._read()
        except StrakeError as error:
            log.warning("the settings stay as they are: %s", error)

    def machine(self) -> Machine:
        """This machine as it is now."""
        return host.machine(self._number, self.settings)

    async def run(self) -> None:
        """Serve until a signal comes. Raises StrakeError, also in groups."""
        loop, stop = asyncio.get_running_loop(), asyncio.Event()
        for number in (signal.SIGINT, signal.SIGTERM):
            loop.add_signal_handler(number, stop.set)
        loop.add_signal_handler(signal.SIGHUP, self.reload)
        etcd = GatewayClient(self.settings.etcd)
        store, old = GatewayStore(etcd, self.settings.etcd_key_prefix), GatewayStore(etcd, OLD)
        registry = Registry(store)
        sockets = activated_sockets()
        listeners = [Listener(sockets)] if sockets else [listen(SOCKET)]
        async with connected() as systemd:
            files = UnitFiles()
            units = UnitManager(self._number, files, systemd)
            await units.open()
            agent = Agent(registry, self.machine, units, files, self.settings.agent_ttl)
            api = Api(RegistryCluster(registry), lambda: self._access, fault=lambda: agent.fault)
            notify("READY=1")
            async with asyncio.TaskGroup() as group:
                following = group.create_task(units.follow())
                answering = journal_relay.answer(store, self._number, journal_relay.from_systemd)
                serving = _serve_api(api, listeners, agent.tried)
                parts = (agent.run(), answering, serving, watchdog.feed(os.environ))
                work = [group.create_task(one) for one in parts]
                if not self.settings.disable_engine:
                    engine = Engine(registry, self._number, self._engine_ttl())
                    work.append(group.create_task(_lead(registry, old, engine, agent)))
                await stop.wait()
                notify("STOPPING=1")
                for task in work:
                    task.cancel()
                if await systemd.ends(SERVICE):
                    await units.leave()
                following.cancel()
        etcd.close()

    def _engine_ttl(self) -> int:
        """Another engine leads before the units of a machine that led, and died, are to move."""
        return min(TTL_S, math.ceil(self.settings.agent_ttl / 2))


async def _serve_api(api: Api, listeners: list[Listener], tried: asyncio.Event) -> None:
    """Serve the API, once it is known whether this machine takes part."""
    await tried.wait()
    server = await serve(api, listeners)
    try:
        await asyncio.Event().wait()
    finally:
        await server.stop(1.0)


async def _lead(registry: Registry, old: Store, engine: Engine, agent: Agent) -> None:
    """Decide for the cluster whenever nobody else does, on a machine that takes part."""
    await agent.tried.wait()
    while agent.fault:
        await asyncio.sleep(PAUSE_S)
    told = ""
    while True:
        try:
            await registry.open(old)
            break
        except StoreError as error:
            if error.message != told:
                log.info("the engine waits: %s", error)
            told = error.message
            await asyncio.sleep(PAUSE_S)
    await engine.run()


def parser() -> argparse.ArgumentParser:
    """The flags."""
    made = argparse.ArgumentParser("fleetd", description=__doc__, allow_abbrev=False)
    about = f"settings, instead of {settings.PATH}"
    made.add_argument("--config", "-config", type=Path, metavar="FILE", help=about)
    version = f"fleetd version {VERSION}"
    made.add_argument("--version", "-version", action="version", version=version)
    return made


def main(argv: Sequence[str] | None = None) -> int:
    """The program; returns its exit status."""
    wanted = parser().parse_args(argv)
    logging.basicConfig(format="%(message)s", level=logging.INFO)
    faulthandler.enable()  # Where it hung is in the journal, when the watchdog has ended it.
    failure = ""
    try:
        asyncio.run(Daemon(wanted.config).run())
    except* StrakeError as errors:
        failure = _first(errors)
    if failure:
        print(failure, file=sys.stderr)
    return 1 if failure else 0


def _first(error: BaseException) -> str:
    """The lines for a user about the first error of a group."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return StrakeError(str(error), getattr(error, "hint", "")).render()


if __name__ == "__main__":
    sys.exit(main())
