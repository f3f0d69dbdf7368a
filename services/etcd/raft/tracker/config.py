"""The active configuration, as every node holds it in memory."""

from __future__ import annotations

from dataclasses import dataclass

from services.etcd.raft.model import ConfState
from services.etcd.raft.quorum import JointConfig
from services.etcd.raft.quorum.majority import format_ids


@dataclass(frozen=True, slots=True)
class TrackerConfig:
    """The voters and learners of a Raft group. No node is both at the same time.

    `learners_next` are outgoing voters that become learners when the joint configuration is left;
    until then they must still vote. If `auto_leave` is set, the leader leaves the joint
    configuration automatically.
    """

    voters: JointConfig = JointConfig()
    auto_leave: bool = False
    learners: frozenset[int] = frozenset()
    learners_next: frozenset[int] = frozenset()

    def conf_state(self) -> ConfState:
        """Return the configuration as a `ConfState`, the format stored in snapshots."""
        return ConfState(
            voters=tuple(sorted(self.voters.incoming)),
            learners=tuple(sorted(self.learners)),
            voters_outgoing=tuple(sorted(self.voters.outgoing)),
            learners_next=tuple(sorted(self.learners_next)),
            auto_leave=self.auto_leave,
        )

    def __str__(self) -> str:
        words = [f"voters={self.voters}"]
        if self.learners:
            words.append(f"learners={format_ids(self.learners)}")
        if self.learners_next:
            words.append(f"learners_next={format_ids(self.learners_next)}")
        if self.auto_leave:
            words.append("autoleave")
        return " ".join(words)
