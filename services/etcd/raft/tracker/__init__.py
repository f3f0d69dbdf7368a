"""Tracking of the configuration and of each follower's replication progress.

The parts, from top to bottom:

    tracker    holds the configuration, the progress of every node, and the votes of an election
    progress   the replication state machine for a follower (probe, replicate, snapshot)
    config     defines the active set of voters and learners
    inflights  limits the unacknowledged append messages to a follower
"""

from services.etcd.raft.tracker.config import TrackerConfig
from services.etcd.raft.tracker.inflights import Inflights
from services.etcd.raft.tracker.progress import Progress, ProgressState
from services.etcd.raft.tracker.tracker import ProgressTracker

__all__ = ["Inflights", "Progress", "ProgressState", "ProgressTracker", "TrackerConfig"]
