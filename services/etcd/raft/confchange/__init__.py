"""Configuration changes (cluster membership changes).

The parts, from top to bottom:

    restore       rebuilds the configuration stored in a snapshot
    changer       computes the configuration that results from a change
    change, wire  define the changes, and encode them as protobuf

None of these modules modifies a node; `raft.membership` applies their results.
"""

from services.etcd.raft.confchange.change import (
    ChangeSingle,
    ChangeType,
    ConfChange,
    ConfChangeV2,
    Transition,
    change_of_entry,
)
from services.etcd.raft.confchange.changer import Changer, Membership
from services.etcd.raft.confchange.restore import restore

__all__ = [
    "ChangeSingle",
    "ChangeType",
    "Changer",
    "ConfChange",
    "ConfChangeV2",
    "Membership",
    "Transition",
    "change_of_entry",
    "restore",
]
