"""Stopping a unit together with its containers, if necessary by force before a deadline."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress

from services.fleet import unit as units
from services.fleet.agent.containers import ContainerError, Containers, kill_processes
from services.fleet.agent.reconcile import RUNNING
from services.fleet.agent.unit_files import UnitFiles, now
from services.fleet.model import CutOff, Unit
from services.fleet.unit import service
from services.lib.runtime.tasks import cancel, running
from services.lib.systemd.manager import Systemd, SystemdError, UnitStatus

log = logging.getLogger("strake.fleet.agent")

REFUSED_BY_UNIT = "org.freedesktop.systemd1.OnlyByDependency"
"""The D-Bus error for a unit with `RefuseManualStop=` or `RefuseManualStart=`."""
_AFTER_EXEC_STOP = ("stop-sig", "stop-post", "final-")
"""The prefixes of the sub states that follow a service's `ExecStop=` commands."""
_POLL_S = 1.0
_KILL_AGAIN_S = 5.0

WaitFor = Callable[[Callable[[UnitStatus], bool]], Awaitable[None]]
"""Waits until the status of the unit satisfies a condition."""


class Stopper:
    """The procedure for stopping a unit. `margin` is how long before a deadline it uses force."""

    def __init__(
        self, files: UnitFiles, systemd: Systemd, containers: Containers, margin: float
    ) -> None:
        self._files = files
        self._systemd = systemd
        self._containers = containers
        self._margin = margin

    async def stop(self, unit: Unit, wait_for: WaitFor, deadline: float | None = None) -> None:
        """Stop a unit and its containers, and wait until nothing is left.

        A `CutOff=stop` unit always has the expiry of the machine's lease as a deadline, because the
        machine may be cut off in the middle of an ordinary stop.

        Raises:
            SystemdError, ContainerError: something may still be running.
        """
        has_deadline = deadline is not None or unit.requirements.cut_off is CutOff.STOP
        killer = asyncio.create_task(self._kill_before(unit, deadline)) if has_deadline else None
        try:
            await self._stop(unit, wait_for)
        except (SystemdError, OSError):
            if killer is not None and deadline is not None:
                # The stop has failed, so give the killer time to end the unit before the deadline.
                await asyncio.wait((killer,), timeout=max(0.0, deadline - now()) + _POLL_S)
            raise
        finally:
            await cancel(killer)

    async def _stop(self, unit: Unit, wait_for: WaitFor) -> None:
        await self.request(unit.name)
        options = units.parse(unit.contents)
        if not any(service.setting(options, key) for key in ("TimeoutStopSec", "TimeoutSec")):
            # Do not let a container that ignores SIGTERM use up systemd's default timeout.
            await wait_for(_is_past_exec_stop)
            with suppress(ContainerError):
                await self._containers.stop(unit)
        await wait_for(lambda status: status.active not in RUNNING)
        await self.stop_containers(unit)
        if unit.requirements.cut_off is not CutOff.KEEP:
            with suppress(SystemdError):  # Usually nothing is left, unless `KillMode=` spares it.
                await self._systemd.kill(unit.name)

    async def request(self, name: str) -> None:
        """Queue a stop job, also for a unit with `RefuseManualStop=`. Raises SystemdError."""
        try:
            await self._systemd.stop(name)
        except SystemdError as error:
            if error.name == REFUSED_BY_UNIT:
                self._files.write_drop_in(name, "[Unit]\nRefuseManualStop=no\n", "-stop")
                await self._systemd.reload()
                await self._systemd.stop(name)
                self._files.write_drop_in(name, "", "-stop")
                return
            # systemd also refuses to stop what it cannot load, which matters only if it is running.
            statuses = await self._systemd.status([name])
            status = statuses.get(name)
            if status is not None and status.active in RUNNING:
                raise

    async def stop_containers(self, unit: Unit) -> None:
        """Stop a unit's containers. Raises ContainerError."""
        try:
            await self._containers.stop(unit)
        except ContainerError as error:
            # A broken container engine must not block the units that do not use it.
            if "docker" in unit.contents or "podman" in unit.contents:
                raise
            log.warning("%s: %s", unit.name, error)

    async def _kill_before(self, unit: Unit, deadline: float | None) -> None:
        """Kill the unit `margin` before `deadline`, or without one before the lease expires."""

        def time_left() -> float:
            end = self._files.lease if deadline is None else deadline
            return end - self._margin - now()

        # On an overloaded machine, finding the processes takes longer than the margin. So they
        # are found in advance, and those of all units are killed before anything else is done.
        processes = self._containers.find_processes(unit)
        # `of` updates what `listed_processes` knows. It is not awaited, as the engine may hang.
        async with running(self._containers.of(unit)):
            while (seconds := time_left()) > 0:
                await asyncio.sleep(min(seconds, _POLL_S))
            kill_processes(processes | self._containers.listed_processes(unit))
            await asyncio.sleep(self._margin / 10)  # Let the other units' killers get this far.
            await self._keep_killing(unit)

    async def _keep_killing(self, unit: Unit) -> None:
        log.warning("killing %s, because the machine's lease is about to expire", unit.name)
        while True:
            # Kill the containers first, so that their clients can still clean up after them.
            self._containers.kill(unit)
            await asyncio.sleep(self._margin / 2)
            with suppress(SystemdError):
                await self._systemd.kill(unit.name)
            with suppress(ContainerError, TimeoutError):
                async with asyncio.timeout(_KILL_AGAIN_S):
                    await self._containers.stop(unit, "--time=0")
            self._containers.kill(unit)
            await asyncio.sleep(_KILL_AGAIN_S)


def _is_past_exec_stop(status: UnitStatus) -> bool:
    return status.active not in RUNNING or status.sub.startswith(_AFTER_EXEC_STOP)
