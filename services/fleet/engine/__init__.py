"""The scheduler, which fleet calls the engine. Its core is a state machine without I/O or clocks.

    cluster = ClusterState()
    for event in events:  # a registry snapshot that ends with Ready, then live changes
        for decision in step(cluster, event):
            ...  # commit it; after a failed commit, feed back AssignmentsObserved
    explain(cluster, "web@1.service")

The parts, from top to bottom:

    leader         runs leader election and connects the core to the registry
    scheduler      turns the `services.fleet.events` into decisions
    explain        describes placements to users
    heap_freezer   shortens garbage collection pauses
    state          the state and its indexes
    machine_index  finds the best machine without a full scan, using the heaps in `ranking`
    records        the per-machine and per-unit entries
    patterns       indexes the globs of `Conflicts=` and `Replaces=`
    rollout        tracks rolling updates of global units
    ranking        a min-heap with lazy updates, for items whose rank changes often
"""

from services.fleet.engine.explain import explain
from services.fleet.engine.scheduler import Decision, step
from services.fleet.engine.state import ClusterState

__all__ = ["ClusterState", "Decision", "explain", "step"]
