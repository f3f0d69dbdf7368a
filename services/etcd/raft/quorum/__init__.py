"""Quorum calculations: the commit index and the result of a vote.

The parts, from top to bottom:

    joint     the two sets of voters that are active during a configuration change
    majority  a single set of voters

All functions are pure. An empty set of voters agrees with every decision, so a joint configuration
with one empty half behaves like its other half.
"""

from services.etcd.raft.quorum.joint import JointConfig
from services.etcd.raft.quorum.majority import INFINITY, VoteResult

__all__ = ["INFINITY", "JointConfig", "VoteResult"]
