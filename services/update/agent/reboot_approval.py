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
    """The update server has not allowed the reboot.

    The update agent keeps asking the server, and schedules the reboot once it is allowed.
    """


def last_objection(config: Settings, state: State) -> omaha.Reason | None:
    """Return the update server's objection to the reboot as of the last check, or None."""
    return server_state.load().reason_not_to_reboot(state) if _is_needed(config, state) else None


def obtain(config: Settings, state: State) -> None:
    """Have the agent ask the update server for permission now, if the reboot needs permission.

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
        # The agent did not answer. If the server objected at the last check, that still stands.
        if (reason := last_objection(config, state)) is not None:
            raise HeldError(reason.text) from error
        raise RebootPostponedError(f"the update server was not asked: {error.message}") from error
    # The agent answers with the server's reason, or with "" if the reboot may go ahead.
    if objection:
        raise HeldError(objection)


def announce_wait(config: Settings, state: State) -> None:
    """Start a check, which tells the update server that the machine is waiting and not silent."""
    if _is_needed(config, state):
        proc.run(["busctl", "call", *_AGENT, "Check"], check=False)


def _is_needed(config: Settings, state: State) -> bool:
    """Return whether the machine has an update server, and that server granted the update."""
    has_server = config.update_server_url(config.effective_channel(state))
    return bool(has_server) and server_state.load().has_granted(state)
