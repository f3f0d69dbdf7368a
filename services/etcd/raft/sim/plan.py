"""What a seed decides before the run begins."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from random import Random
from typing import Any

from services.etcd.raft.config import ReadMode

TICK = 100
"""Units of virtual time in a tick of an exact clock."""


@dataclass(frozen=True, slots=True)
class Plan:
    """Times are in units of virtual time, rates in events per tick, chances from 0 to 1."""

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
    doubling: float
    delay: int
    write_time: int
    drift: float
    client_rate: float
    change_share: float
    """Share of membership changes in what clients and operators do."""
    read_share: float
    """Share of reads in what is then left."""
    compact_share: float
    """Share of log compactions, likewise."""
    rush_share: float
    """Share of hosts made to campaign; with 0 they only do so by themselves."""
    abridging: float
    """Chance that an append arrives with fewer entries than were sent."""
    fault_rate: float
    spite: float
    """Chance that a host crashes just after it gave its word: a vote, an acknowledgement."""
    ambush: float
    """Chance that a leader is deposed in a weak moment: when it has committed something; four
    times as likely when it is new, ten times when it hands leadership over."""
    absence: int
    """Longest time in ticks for which hosts are locked out; with 0, deposed leaders crash."""
    stragglers: float
    """Chance that a message arrives when nobody expects it any more."""
    slowness: int
    """How many times longer than others slow disks and state machines take."""
    ticks: int

    @classmethod
    def draw(cls, random: Random, ticks: int) -> Plan:
        """A plan out of everything that may be combined, or one of a theme."""
        plan = cls._any(random, ticks)
        theme = random.choice(_THEMES)
        return replace(plan, **{name: random.choice(values) for name, values in theme.items()})

    @classmethod
    def _any(cls, random: Random, ticks: int) -> Plan:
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
            doubling=random.choice((0.0, 0.05)),
            delay=random.choice((10, 60, 250)),
            write_time=random.choice((1, 30, 150)),
            # A lease is only promised as long as clocks run nearly alike.
            drift=random.choice((0.0, 0.1)) if lease else random.choice((0.0, 0.1, 0.5)),
            client_rate=random.choice((0.3, 0.8, 1.5)),
            change_share=random.choice((0.02, 0.1, 0.4)),
            read_share=random.choice((0.2, 0.2, 0.5)),
            compact_share=random.choice((0.0, 0.1)),
            rush_share=random.choice((0.0, 0.03)),
            abridging=random.choice((0.0, 0.0, 0.2)),
            fault_rate=random.choice((0.02, 0.06, 0.12)),
            spite=random.choice((0.0, 0.0, 0.02, 0.1)),
            ambush=random.choice((0.0, 0.0, 0.03, 0.15)),
            absence=random.choice((0, 8, 24)),
            stragglers=random.choice((0.0, 0.0, 0.03)),
            slowness=random.choice((1, 1, 10, 40)),
            ticks=ticks,
        )


_FREE: Mapping[str, Sequence[Any]] = {
    "read_mode": (ReadMode.SAFE,),
    "check_quorum": (False,),
    "pre_vote": (False,),
    "election_tick": (4,),
}
"""Elections that nothing holds back."""

_RACES = {
    **_FREE,
    "voters": (3,),
    "learners": (0,),
    "spares": (0,),
    "change_share": (0.0,),
    "rush_share": (0.4,),
    "delay": (10, 60, 250),
    "write_time": (10, 150),
    "slowness": (1, 40),
    "spite": (0.0, 0.1),
    "ambush": (0.15,),
    "absence": (0,),
    "drift": (0.0,),
}
"""Candidates of one term that crash when they, or others, have just voted."""

_DEBTS = {
    **_FREE,
    "voters": (3,),
    "client_rate": (1.5,),
    "delay": (10,),
    "spite": (0.1,),
    "ambush": (0.15,),
    "slowness": (40,),
    "write_time": (150,),
}
"""Leaders that crash while their slow disks still owe what others have acknowledged."""

_TURNS = {
    **_FREE,
    "voters": (3, 3, 5),
    "learners": (0, 1),
    "spares": (0,),
    "change_share": (0.0,),
    "read_share": (0.0,),
    "compact_share": (0.0,),
    "max_message": (0,),
    "client_rate": (0.8,),
    "rush_share": (0.4,),
    "delay": (10, 60),
    "write_time": (1, 30),
    "slowness": (1, 40),
    "fault_rate": (0.1,),
    "spite": (0.0,),
    "ambush": (0.15,),
    "absence": (8,),
}
"""Leaders that take turns, each reaching only some of the others."""

_FEW = {
    **_FREE,
    "voters": (1,),
    "learners": (0,),
    "spares": (1, 2),
    "change_share": (0.2,),
    "read_share": (0.2, 0.6),
    "compact_share": (0.0,),
    "rush_share": (0.2,),
    "client_rate": (1.5,),
    "delay": (10,),
    "async_storage": (False, True, True),
    "write_time": (5, 20),
    "slowness": (40,),
    "max_committed": (1,),
    "fault_rate": (0.2,),
    "spite": (0.02,),
    "step_down_on_removal": (False,),
}
"""Configurations of one or two that change all the time, and lag behind on slow hosts."""

_READS = {
    **_FREE,
    "voters": (3, 4, 5),
    "learners": (1,),
    "spares": (0,),
    "change_share": (0.0,),
    "read_share": (0.8,),
    "client_rate": (1.5,),
    "rush_share": (0.02,),
    "delay": (10,),
    "write_time": (1,),
    "stragglers": (0.1,),
    "fault_rate": (0.1,),
    "absence": (24,),
}
"""Many reads of leaders that others have left behind."""

_LEASES = {
    **_READS,
    "voters": (3, 3, 5),
    "read_mode": (ReadMode.LEASE,),
    "check_quorum": (True,),
    "pre_vote": (False, True),
    "election_tick": (5,),
    "drift": (0.0, 0.1),
    "loss": (0.0,),
    "client_rate": (4.0,),
    "stragglers": (0.0,),
    "spite": (0.0,),
    "ambush": (0.04,),
}
"""Many reads of such leaders, served by their leases."""

_THEMES: tuple[Mapping[str, Sequence[Any]], ...] = (
    *({},) * 4,
    _RACES,
    _DEBTS,
    *(_TURNS,) * 2,
    *(_FEW,) * 2,
    _READS,
    *(_LEASES,) * 2,
)
"""What makes rare things likely."""
