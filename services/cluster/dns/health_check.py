"""Running a unit's `HealthCheck=` command.

fleetd runs `follow` for each unit on its machine that has such a command. The result becomes part
of the unit's reported state, and only a healthy unit gets DNS records.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable

from services.fleet.model import Health
from services.fleet.unit.discovery import Discovery
from services.lib.runtime.tasks import run_process

log = logging.getLogger("strake.fleet.dns")

FAILURES = 3
"""The number of failures in a row that make a healthy unit unhealthy."""
_START_INTERVAL_S = 0.5
_MIN_TIMEOUT_S = 5.0
_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/opt/bin"


async def follow(
    unit: str, settings: Discovery, address: str, health: Health, report: Callable[[Health], None]
) -> None:
    """Check a unit until cancelled, and `report` each change from its initial `health`.

    A unit is starting until a check passes. It becomes unhealthy after `FAILURES` failed checks in
    a row, and healthy again with one that passes. The command gets `address` in ADDRESS.
    """
    failures = 0
    while True:
        problem = await _check(settings.check, address, max(settings.interval, _MIN_TIMEOUT_S))
        failures = failures + 1 if problem else 0
        verdict = health
        if not problem:
            verdict = Health.OK
        elif health is Health.OK and failures >= FAILURES:
            verdict = Health.UNHEALTHY
        if verdict is not health:
            log.info("%s is %s", unit, f"unhealthy: its check {problem}" if problem else "healthy")
            health = verdict
            report(health)
        await asyncio.sleep(_START_INTERVAL_S if health is Health.STARTING else settings.interval)


async def _check(command: str, address: str, timeout: float) -> str:
    """Run a command, and return how it has failed or an empty string."""
    null = asyncio.subprocess.DEVNULL
    try:
        done = await run_process(
            ("/bin/sh", "-c", command),
            timeout=timeout,
            stdout=null,
            stderr=null,
            cwd="/",
            env={"PATH": _PATH, "ADDRESS": address},
            start_new_session=True,
        )
    except TimeoutError:
        return f"took more than {timeout:g} s"
    except (OSError, ValueError) as error:
        return f"cannot be run: {error}"
    return f"exited with status {done.returncode}" if done.returncode else ""
