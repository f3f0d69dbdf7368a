"""Ask the update server for permission to reboot into a staged update.

Permission is needed only if the machine has an update server, and the staged update came from it.
The reboot then waits while the server objects, for example because the rollout is paused, and while
the server cannot be reached.

The request goes over D-Bus to the update agent, which contacts the server. The agent is the only
process that writes the server's last response to disk.
"""

from __future__ import annotations

import json

from services.lib import omaha, proc
from services.lib.errors import StrakeError
from services.update.agent import server_state
from services.update.agent.interface import CONTROL, NAME, PATH
from services.update.errors import UpdateError
from services.update.locksmith.errors import RebootPostponedError
from services.update.machine.status import State
from services.update.settings import Settings

_AGENT = (NAME, PATH, CONTROL)
_TIMEOUT_S = 300


class HeldError(UpdateError):
    """The update server has not allowed the reboot. The agent schedules it when it does."""


def hold(config: Settings, state: State) -> omaha.Reason | None:
    """Return why the reboot waits for the update server, as of the last check."""
    return server_state.load().hold(state) if _is_needed(config, state) else None


def obtain(config: Settings, state: State) -> None:
    """Have the agent ask the update server now, if the staged update came from it.

    Raises:
        HeldError: the server objects, or cannot be reached.
        RebootPostponedError: the agent did not answer.
    """
    if not _is_needed(config, state):
        return
    argv = ["busctl", "--json=short", f"--timeout={_TIMEOUT_S}", "call", *_AGENT, "ConfirmReboot"]
    try:
        (objection,) = json.loads(proc.run(argv).text)["data"]
    except StrakeError as error:
        if (reason := hold(config, state)) is not None:
            raise HeldError(reason.text) from error
        raise RebootPostponedError(f"the update server was not asked: {error.message}") from error
    if objection:
        raise HeldError(objection)


def announce_wait(config: Settings, state: State) -> None:
    """Start a check, which tells the update server that the machine is waiting and not silent."""
    if _is_needed(config, state):
        proc.run(["busctl", "call", *_AGENT, "Check"], check=False)


def _is_needed(config: Settings, state: State) -> bool:
    has_server = config.update_server_url(config.effective_channel(state))
    return bool(has_server) and server_state.load().governs(state)
