"""The registry: the cluster state (units, machines, assignments, unit states) in etcd v3.

The parts, from top to bottom:

    registry            the high-level operations
    delegation          the rule by which a member changes shared keys for a worker
    migration           imports the units of a fleet 1.0 cluster
    feed                turns watches into engine events
    variables           the variables of units, which are kept out of their files
    goal_keys           the keys of drains, updates and rebalancing
    gateway             the store that fleetd uses, which talks to etcd's JSON gateway
    retained_units      the announcements of units that machines keep although the registry
                        disagrees
    changes             defines the key layout and builds the transaction for each state change
    batches, coalescer  combine many operations into few etcd requests
    election, fencing   elect one machine for a task; void its writes once it is replaced
    members             discovery of the etcd cluster's members, so that fleetd can fail over to any
                        of them
    memory              an in-memory `Store` for tests and the simulator
    store               the key-value interface
    retry               paces the attempts to reconnect
"""

from services.fleet.registry.memory import MemoryStore
from services.fleet.registry.registry import Registry
from services.fleet.registry.store import Change, Guard, Item, Store, StoreError

__all__ = ["Change", "Guard", "Item", "MemoryStore", "Registry", "Store", "StoreError"]
