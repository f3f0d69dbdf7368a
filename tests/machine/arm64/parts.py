"""Run the chosen parts of the arm64 scenario. Those for one machine share its boot."""

from collections.abc import Collection

from tests.harness.scenario.context import Context
from tests.machine.arm64 import cluster, machine

PARTS = (*machine.PARTS, "installer", "cluster")


def run(context: Context, parts: Collection[str]) -> None:
    """Run the scenario."""
    if shared := [name for name in machine.PARTS if name in parts]:
        machine.run(context, shared)
    if "installer" in parts:
        with context.step("install from the ISO"):
            machine.install(context)
    if "cluster" in parts:
        with context.step("form a cluster with two x86-64 machines"):
            cluster.run(context)
