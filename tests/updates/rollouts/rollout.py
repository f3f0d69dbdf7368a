"""Start an update server, roll out a good release, and see a bad release stopped."""

import threading
from contextlib import suppress

from tests.harness.scenario.context import Context
from tests.updates.rollouts import update_server
from tests.updates.rollouts.simulated import SimulatedRollouts
from tests.updates.rollouts.virtual_machine import VmRollouts


def run_simulated(context: Context, count: int, listen: str, *, keep: bool) -> None:
    """Run the scenario with `count` simulated machines. With `keep`, end only on Ctrl-C."""
    rollouts = SimulatedRollouts(context.keys, context.work, context.log, max(10, count / 200))
    with rollouts.started(count, listen) as server:
        rollouts.run(server)
        if keep:
            _keep_running(context, server)


def run_in_machine(context: Context, listen: str, *, keep: bool) -> None:
    """Run the scenario with a virtual machine. With `keep`, end only on Ctrl-C."""
    first = context.release()
    repository = context.publish([first]).store.directory
    with update_server.running(repository, context.work, listen) as server:
        context.log(server.welcome)
        server.wait_for_release(first.version)
        VmRollouts(context, server).run(*first.successors(context.work, 2))
        if keep:
            _keep_running(context, server)


def _keep_running(context: Context, server: update_server.UpdateServer) -> None:
    context.log(f"{server.welcome}\npress Ctrl-C to stop")
    with suppress(KeyboardInterrupt):
        threading.Event().wait()
