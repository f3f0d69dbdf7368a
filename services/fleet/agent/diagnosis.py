"""Queries to systemd for the reason why a unit has failed or cannot be loaded."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress

from services.fleet.agent import outcomes
from services.lib.systemd.manager import Systemd, SystemdError, UnitStatus

_COMMANDS = ("ExecStartPre", "ExecStart", "ExecStartPost")


async def failure(systemd: Systemd, name: str, status: UnitStatus) -> str:
    """Return why a unit has failed, is being restarted or cannot be loaded, or "" if unknown."""
    kind = name.rpartition(".")[2].capitalize()
    with suppress(SystemdError):  # Not every unit type has these properties.
        if status.load != "loaded":
            _, message = await systemd.get(name, "LoadError")
            return f"systemd cannot load it: {message.rstrip('.') or status.load}"
        command = ""
        for setting in _COMMANDS if kind == "Service" else ():
            commands = await systemd.get(name, setting, kind)
            if command := outcomes.failed_command(setting, commands):
                break
        return outcomes.failure(await systemd.get(name, "Result", kind), command)
    return ""


async def failed_dependency(systemd: Systemd, required: Collection[str]) -> str:
    """Return the cause for a unit whose start job ended with the result `dependency`."""
    with suppress(SystemdError):
        states = await systemd.status(required)
        for active, text in (("failed", "failed"), ("inactive", "is not running")):
            if names := sorted(name for name, status in states.items() if status.active == active):
                return f"it requires {', '.join(names)}, which {text}"
    return f"{outcomes.DEPENDENCY_FAILED} on the machine"
