"""An application on two machines with gear, and then the containers of one machine's owner."""

from tests.containers import gear_application, host_containers
from tests.harness.scenario.context import Context
from tools.lab import mode


def run(context: Context, *, vm: bool) -> None:
    """Run the scenario."""
    if not vm and mode.choose().mode is mode.Mode.USER_NAMESPACES:
        context.log(
            "using virtual machines, because systemd-nspawn needs more than a user namespace"
        )
        vm = True
    with context.lab(vm=vm) as lab:
        front, back = lab.start_all(("one", "two"))
        context.log("two machines are up")
        gear_application.run(front, back, context.log)
        host_containers.run(back, context.log)
