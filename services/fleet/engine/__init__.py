"""Which machine runs what, and why: a pure core, without a clock, a socket or a file.

    cluster = Cluster()
    for event in events:  # the registry's, ended by Ready
        for decision in step(cluster, event):
            ...  # write it; what is refused comes back as Held
    explain(cluster, "web@1.service")

`events` are what happens, `scheduler` has the rules. `cluster` holds the indices, `machine_index`
finds the best machine by looking at a few, on `ranking` and `patterns`; `rollout` changes global
units on one machine after another; `explain` gives the reasons. `leader` runs it on a registry,
with `heap_freezer`.
"""

from services.fleet.engine.cluster import Cluster
from services.fleet.engine.events import (
    Event,
    Held,
    MachineGone,
    MachineSet,
    Ready,
    Released,
    StateSet,
    Steady,
    UnitGone,
    UnitSet,
)
from services.fleet.engine.explain import explain
from services.fleet.engine.scheduler import Decision, step

__all__ = [
    "Cluster",
    "Decision",
    "Event",
    "Held",
    "MachineGone",
    "MachineSet",
    "Ready",
    "Released",
    "StateSet",
    "Steady",
    "UnitGone",
    "UnitSet",
    "explain",
    "step",
]
