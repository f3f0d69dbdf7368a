"""The update server rolls a good release out to simulated machines, and stops a bad one."""

import os
import shlex
from enum import StrEnum
from functools import partial
from pathlib import Path

from services.lib.omaha import OS_APP_ID
from services.lib.proc import Completed, run
from services.programs import PROGRAMS
from tests.harness.browser import Browser, chromium
from tests.harness.releases.repository import CHANNEL
from tests.harness.scenario import wait_until
from tests.harness.scenario.context import Context
from tests.recordings import pictures
from tests.recordings.transcripts import record_scene
from tests.updates.rollouts.simulated import BAD, GOOD, SimulatedRollouts
from tests.updates.rollouts.update_server import UpdateServer
from tools.buildsystem.interpreter import same_python

_MACHINES = 300
_TIMEOUT_S = 300


class RolloutScene(StrEnum):
    """The scenes, in order: half way through the good release, and after the bad one."""

    RUNNING = "rollout"
    STOPPED = "stopped-rollout"


def record(context: Context, root: Path) -> None:
    """Record the scenes, and the pictures of the web interface."""
    (work := context.work / "rollout").mkdir()
    rollouts = SimulatedRollouts(context.keys, work, context.log)
    group = f"groups/{OS_APP_ID}/{CHANNEL}"
    with chromium() as browser, rollouts.started(_MACHINES, "127.0.0.1:0") as server:
        scene = partial(record_scene, context, root, shell=partial(_type, server))

        def picture(name: str, page: str, height: int) -> None:
            browser.open(f"{server.url}/#/{page}", width=pictures.WIDTH)
            browser.wait_for_text("main", "Versions over time")
            pictures.save(browser, root, name, height)

        _log_in(browser, server)
        server.set_policy(max_concurrent=60)
        route = rollouts.start(server, GOOD)
        wait_until(
            lambda: server.api.get(route)["succeeded"] >= _MACHINES / 2,
            "half of the machines have updated",
            _TIMEOUT_S,
        )
        picture("rollout", group, 520)
        scene(RolloutScene.RUNNING)
        rollouts.follow(server, route, "finished")

        rollouts.follow(server, rollouts.start(server, BAD), "stopped")
        scene(RolloutScene.STOPPED)
        picture("update-server-group", group, 1310)
        picture("update-server-overview", "", 925)


def _type(server: UpdateServer, script: str) -> Completed:
    client = shlex.join([*same_python(), "-m", PROGRAMS["updateservicectl"].module])
    env = {**os.environ, "UPDATECTL_SERVER": server.url, "UPDATECTL_KEY": server.token}
    with_client = f'updateservicectl() {{ {client} "$@"; }}\n{script}'
    return run(["sh", "-c", with_client], env=env, check=False, timeout=_TIMEOUT_S)


def _log_in(browser: Browser, server: UpdateServer) -> None:
    browser.open(f"{server.url}/")
    browser.type("form input", server.token)
    browser.evaluate("document.querySelector('form').requestSubmit()")
    browser.wait_for_text("h1", "Overview")
