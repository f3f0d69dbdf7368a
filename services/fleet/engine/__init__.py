"""The scheduler, which fleet calls the engine. Its core is a state machine without I/O or clocks.

    cluster = ClusterState()
    for event in events:  # a registry snapshot that ends with Ready, then live changes
        for decision in step(cluster, event):
            ...  # commit it; after a failed commit, feed back AssignmentsObserved
    for decision in pursue(cluster):  # after each batch of events
        ...
    explain(cluster, "web@1.service")

The engine is the only part of fleet that moves units. Its record of a unit is a `Job`, and that of
a machine is called a host. A *group* is a unit with those that `MachineOf=` ties to it, and
*siblings* are the instances of one template.

The parts, from top to bottom:

    leader         runs leader election and connects the core to the registry
    preview        predicts which units a goal would interrupt
    mover          advances the goals, using the next three
    updates        replaces units in batches, and rolls back if one fails
    drains, rebalancing
                   empty a machine; spread the units evenly
    scheduler      turns the `services.fleet.events` into decisions
    handover       carries out a move, and ends it on a new machine or on the old one
    moves          plans where and how a running unit gets to another machine
    explain        describes placements to users
    heap_freezer   shortens garbage collection pauses
    state          the state and its indexes
    machine_index  finds the best machine without a full scan, using the heaps in `ranking`
    records        the per-machine and per-unit entries
    failures       tells from a state whether a copy serves, or how it has failed
    patterns       indexes the globs of `Conflicts=` and `Replaces=`
    rollout        tracks rolling updates of global units
    ranking        a min-heap with lazy updates, for items whose rank changes often
"""

from services.fleet.engine.explain import explain
from services.fleet.engine.mover import pursue
from services.fleet.engine.scheduler import Decision, step
from services.fleet.engine.state import ClusterState

__all__ = ["ClusterState", "Decision", "explain", "pursue", "step"]
