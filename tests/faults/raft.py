"""Run the deterministic simulations of etcd's Raft core, on all CPUs."""

from tests.harness.scenario import expect
from tests.harness.scenario.context import Context
from tests.simulators.raft.parallel_runs import run_all


def run(context: Context, seeds: range) -> None:
    """Simulate a cluster for each seed, and print each violation and a summary."""
    failed = entries = checks = 0
    for outcome in run_all(seeds):
        if isinstance(outcome, str):
            failed += 1
            context.show(outcome)
        else:
            entries += outcome.applied
            checks += outcome.checks
    context.show(f"{len(seeds)} seeds, {failed} failed; {entries} entries, {checks} checks")
    expect(not failed, f"Raft has violated a guarantee in {failed} simulations")
