"""The parameters of a simulation, drawn from the seed before the run starts."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from random import Random
from typing import Any

from services.etcd.raft.config import ReadMode

TICK = 100
"""The number of virtual time units per tick on a clock without drift."""


@dataclass(frozen=True, slots=True)
class Plan:
    """The parameters of a run.

    Times are in virtual time units, rates are in events per tick, and probabilities range from 0 to
    1.
    """

    voters: int
    learners: int
    spares: int
    election_tick: int
    pre_vote: bool
    check_quorum: bool
    async_storage: bool
    step_down_on_removal: bool
    read_mode: ReadMode
    max_message: int
    max_committed: int
    max_inflight: int
    loss: float
    duplication: float
    delay: int
    write_time: int
    drift: float
    client_rate: float
    change_share: float
    """The fraction of client and operator actions that are configuration changes."""
    read_share: float
    """The fraction of the remaining actions that are reads."""
    compact_share: float
    """The fraction of the remaining actions that are log compactions."""
    campaign_share: float
    """The fraction of actions that force elections. With 0, only timeouts start elections."""
    truncation: float
    """The probability that an append arrives with only a prefix of its entries."""
    fault_rate: float
    crash_after_send: float
    """The probability that a host crashes right after sending a vote or an acknowledgement."""
    leader_fault: float
    """The probability that a leader is isolated or crashed right after it commits.

    It is four times as high right after an election, and ten times during a leadership transfer.
    """
    max_isolation: int
    """The longest isolation of a host, in ticks. With 0, leaders are crashed, not isolated."""
    stragglers: float
    """The probability that a message is delayed by up to several election timeouts."""
    slowdown: int
    """The factor by which slow disks and state machines are slower than normal ones."""
    ticks: int

    @classmethod
    def draw(cls, random: Random, ticks: int) -> Plan:
        """Draw a random plan, then override some of its parameters with a random profile."""
        plan = cls._draw_base(random, ticks)
        profile = random.choice(_PROFILES)
        return replace(plan, **{name: random.choice(values) for name, values in profile.items()})

    @classmethod
    def _draw_base(cls, random: Random, ticks: int) -> Plan:
        lease = random.random() < 0.2
        check_quorum = lease or random.random() < 0.5
        return cls(
            voters=random.choice((1, 2, 3, 3, 3, 4, 5)),
            learners=random.choice((0, 0, 0, 1, 2)),
            spares=random.choice((0, 1, 2)),
            election_tick=random.choice((4, 5, 8)) if not lease else 8,
            pre_vote=random.random() < 0.6,
            check_quorum=check_quorum,
            async_storage=random.random() < 0.5,
            step_down_on_removal=random.random() < 0.5,
            read_mode=ReadMode.LEASE if lease else ReadMode.SAFE,
            max_message=random.choice((0, 40, 1 << 20)),
            max_committed=random.choice((1, 60, 1 << 20)),
            max_inflight=random.choice((1, 2, 8, 64)),
            loss=random.choice((0.0, 0.0, 0.02, 0.1)),
            duplication=random.choice((0.0, 0.05)),
            delay=random.choice((10, 60, 250)),
            write_time=random.choice((1, 30, 150)),
            # Leases are only safe if clock drift is small.
            drift=random.choice((0.0, 0.1)) if lease else random.choice((0.0, 0.1, 0.5)),
            client_rate=random.choice((0.3, 0.8, 1.5)),
            change_share=random.choice((0.02, 0.1, 0.4)),
            read_share=random.choice((0.2, 0.2, 0.5)),
            compact_share=random.choice((0.0, 0.1)),
            campaign_share=random.choice((0.0, 0.03)),
            truncation=random.choice((0.0, 0.0, 0.2)),
            fault_rate=random.choice((0.02, 0.06, 0.12)),
            crash_after_send=random.choice((0.0, 0.0, 0.02, 0.1)),
            leader_fault=random.choice((0.0, 0.0, 0.03, 0.15)),
            max_isolation=random.choice((0, 8, 24)),
            stragglers=random.choice((0.0, 0.0, 0.03)),
            slowdown=random.choice((1, 1, 10, 40)),
            ticks=ticks,
        )


_FAST_ELECTIONS: Mapping[str, Sequence[Any]] = {
    "read_mode": (ReadMode.SAFE,),
    "check_quorum": (False,),
    "pre_vote": (False,),
    "election_tick": (4,),
}
"""Fast elections, with PreVote, CheckQuorum and leases disabled."""

_VOTE_RACES = {
    **_FAST_ELECTIONS,
    "voters": (3,),
    "learners": (0,),
    "spares": (0,),
    "change_share": (0.0,),
    "campaign_share": (0.4,),
    "delay": (10, 60, 250),
    "write_time": (10, 150),
    "slowdown": (1, 40),
    "crash_after_send": (0.0, 0.1),
    "leader_fault": (0.15,),
    "max_isolation": (0,),
    "drift": (0.0,),
}
"""Competing candidates in the same term, with crashes right after votes."""

_UNSYNCED_LEADERS = {
    **_FAST_ELECTIONS,
    "voters": (3,),
    "client_rate": (1.5,),
    "delay": (10,),
    "crash_after_send": (0.1,),
    "leader_fault": (0.15,),
    "slowdown": (40,),
    "write_time": (150,),
}
"""Leaders that crash before their slow disks have persisted entries that followers acknowledged."""

_LEADER_CHURN = {
    **_FAST_ELECTIONS,
    "voters": (3, 3, 5),
    "learners": (0, 1),
    "spares": (0,),
    "change_share": (0.0,),
    "read_share": (0.0,),
    "compact_share": (0.0,),
    "max_message": (0,),
    "client_rate": (0.8,),
    "campaign_share": (0.4,),
    "delay": (10, 60),
    "write_time": (1, 30),
    "slowdown": (1, 40),
    "fault_rate": (0.1,),
    "crash_after_send": (0.0,),
    "leader_fault": (0.15,),
    "max_isolation": (8,),
}
"""Frequent leader changes, where each leader reaches only some of the followers."""

_SMALL_CLUSTERS = {
    **_FAST_ELECTIONS,
    "voters": (1,),
    "learners": (0,),
    "spares": (1, 2),
    "change_share": (0.2,),
    "read_share": (0.2, 0.6),
    "compact_share": (0.0,),
    "campaign_share": (0.2,),
    "client_rate": (1.5,),
    "delay": (10,),
    "async_storage": (False, True, True),
    "write_time": (5, 20),
    "slowdown": (40,),
    "max_committed": (1,),
    "fault_rate": (0.2,),
    "crash_after_send": (0.02,),
    "step_down_on_removal": (False,),
}
"""Clusters of one or two voters with frequent configuration changes, applied late by slow hosts."""

_STALE_READS = {
    **_FAST_ELECTIONS,
    "voters": (3, 4, 5),
    "learners": (1,),
    "spares": (0,),
    "change_share": (0.0,),
    "read_share": (0.8,),
    "client_rate": (1.5,),
    "campaign_share": (0.02,),
    "delay": (10,),
    "write_time": (1,),
    "stragglers": (0.1,),
    "fault_rate": (0.1,),
    "max_isolation": (24,),
}
"""Many reads on leaders that have been replaced without knowing it."""

_STALE_LEASES = {
    **_STALE_READS,
    "voters": (3, 3, 5),
    "read_mode": (ReadMode.LEASE,),
    "check_quorum": (True,),
    "pre_vote": (False, True),
    "election_tick": (5,),
    "drift": (0.0, 0.1),
    "loss": (0.0,),
    "client_rate": (4.0,),
    "stragglers": (0.0,),
    "crash_after_send": (0.0,),
    "leader_fault": (0.04,),
}
"""Many lease-based reads on leaders that have been replaced without knowing it."""

_PROFILES: tuple[Mapping[str, Sequence[Any]], ...] = (
    *({},) * 4,
    _VOTE_RACES,
    _UNSYNCED_LEADERS,
    *(_LEADER_CHURN,) * 2,
    *(_SMALL_CLUSTERS,) * 2,
    _STALE_READS,
    *(_STALE_LEASES,) * 2,
)
"""Parameter overrides that make rare interleavings likely. Repetition sets their weights."""
