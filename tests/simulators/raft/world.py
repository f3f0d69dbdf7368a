"""The simulation's event loop: virtual time, message delivery and fault injection.

Events are kept in a heap ordered by time. All randomness comes from one generator, so the seed
determines the entire run.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable
from functools import partial
from itertools import count
from random import Random

from services.etcd.raft.config import Config, ReadMode
from services.etcd.raft.model import ConfState, Message, MessageType, Snapshot
from services.etcd.raft.node import Node
from services.etcd.raft.storage import MemoryStorage
from tests.simulators.raft.host import Host
from tests.simulators.raft.invariants import Oracle
from tests.simulators.raft.network import Network
from tests.simulators.raft.plan import TICK, Plan

_VOTES = (MessageType.VOTE, MessageType.PRE_VOTE)
_CRASH_WEIGHTS = {
    MessageType.VOTE: 2,
    MessageType.VOTE_RESP: 6,
    MessageType.APP_RESP: 1,
}
"""Multipliers for `Plan.crash_after_send` by message type. Votes are rare, so they weigh more."""
_CAMPAIGN_SPREAD_TICKS = 3
_QUICK_RESTART_TICKS = 2
"""The longest downtime after a targeted crash: the host returns before the others move on."""


class World:
    """A simulated cluster that runs according to a `Plan`."""

    def __init__(self, plan: Plan, random: Random) -> None:
        self.plan = plan
        self.random = random
        self.oracle = Oracle()
        self.network = Network(plan, random)
        self.now = 0
        self._queue: list[tuple[int, int, Callable[[], None]]] = []
        self._order = count()
        voters = tuple(range(1, plan.voters + 1))
        learners = tuple(range(plan.voters + 1, plan.voters + plan.learners + 1))
        first = Snapshot(b"", ConfState(voters, learners), 1, 1)
        self.hosts = {node: self._host(node, first) for node in voters + learners}
        for node in range(len(self.hosts) + 1, len(self.hosts) + plan.spares + 1):
            self.hosts[node] = self._host(node, Snapshot())
        self._slowdown = {node: self._draw_slowdown() for node in self.hosts}
        self._leader_states: dict[int, tuple[int, int]] = {}
        self._speed = {node: 1 + plan.drift * random.random() for node in self.hosts}
        for host in self.hosts.values():
            self.schedule(random.randrange(TICK), partial(self._tick, host))

    def _host(self, node: int, snapshot: Snapshot) -> Host:
        plan = self.plan
        config = Config(
            id=node,
            storage=MemoryStorage(),
            random_below=self.random.randrange,
            election_tick=plan.election_tick,
            heartbeat_tick=2 if plan.election_tick > 4 else 1,
            async_storage_writes=plan.async_storage,
            max_message_size=plan.max_message,
            max_committed_size=plan.max_committed,
            max_inflight_messages=plan.max_inflight,
            check_quorum=plan.check_quorum,
            pre_vote=plan.pre_vote,
            read_mode=plan.read_mode,
            step_down_on_removal=plan.step_down_on_removal,
        )
        return Host(config, snapshot, self.oracle, self.random, self._send)

    # Time

    def schedule(self, delay: int, event: Callable[[], None]) -> None:
        """Schedule `event` to run after `delay` units of virtual time."""
        heapq.heappush(self._queue, (self.now + delay, next(self._order), event))

    def run(self, ticks: int) -> None:
        """Run the simulation for `ticks` ticks. Raises SafetyError on a violation."""
        end = self.now + ticks * TICK
        while self._queue and self._queue[0][0] <= end:
            self.now, _, event = heapq.heappop(self._queue)
            event()
        self.now = end

    def _tick(self, host: Host) -> None:
        self.schedule(int(TICK * self._speed[host.id]), partial(self._tick, host))
        if host.up:
            host.no_vote_ticks -= 1
            host.node.tick()
            self.pump(host)

    # Disk writes and applies

    def pump(self, host: Host) -> None:
        """Start a host's pending work and schedule its completion."""
        was_writing = host.writing
        was_applying = host.applying
        host.pump()
        if host.is_leader:
            self._check_leader(host)
        if host.writing and not was_writing:
            self._schedule_write(host)
        if host.applying and not was_applying:
            self._schedule_apply(host)

    def _check_leader(self, host: Host) -> None:
        """Check a leader's election and commits, and possibly inject a fault into the leader."""
        state = host.node.hard_state
        term, commit = self._leader_states.get(host.id, (0, 0))
        if state.term > term:
            self.oracle.check_vote(host.id, state.term, host.id)
            self._maybe_depose(host, 4)
        elif state.commit > commit:
            self.oracle.check_commit(host.node, self._holders(host.node, state.commit))
            self._maybe_depose(host, 1)
        self._leader_states[host.id] = state.term, state.commit

    def _holders(self, leader: Node, index: int) -> set[int]:
        term = leader.term_at(index) or 0
        return {host.id for host in self.hosts.values() if host.disk.holds(index, term)}

    def _schedule_write(self, host: Host) -> None:
        delay = 1 + self.random.randrange(self.plan.write_time * self._slowdown[host.id][0])
        self.schedule(delay, partial(self._complete_writes, host, host.node))

    def _complete_writes(self, host: Host, node: Node) -> None:
        if not host.up or host.node is not node:
            return  # the host has crashed since the write started
        host.complete_writes()
        if host.writing:
            self._schedule_write(host)
        self.pump(host)

    def _schedule_apply(self, host: Host) -> None:
        delay = 1 + self.random.randrange(self.plan.write_time * self._slowdown[host.id][1])
        self.schedule(delay, partial(self._complete_apply, host, host.node))

    def _complete_apply(self, host: Host, node: Node) -> None:
        if not host.up or host.node is not node:
            return
        host.complete_apply()
        if host.applying:
            self._schedule_apply(host)
        self.pump(host)

    # Messages

    def _send(self, message: Message) -> None:
        if message.type is MessageType.VOTE_RESP and not message.reject:
            self.oracle.check_vote(message.sender, message.term, message.to)
        if message.type is MessageType.APP:
            message = self.network.maybe_truncate(message)
        arrivals = self.network.arrivals()
        for delay in arrivals:
            self.schedule(delay, partial(self._arrive, message))
        if not arrivals:
            self._report(message, ok=False)
        if message.type in _CRASH_WEIGHTS and not message.reject:
            self._maybe_crash(
                self.hosts[message.sender],
                self.plan.crash_after_send * _CRASH_WEIGHTS[message.type],
            )
        elif message.type is MessageType.TIMEOUT_NOW:
            self._maybe_depose(self.hosts[message.sender], 10)

    def _arrive(self, message: Message) -> None:
        host = self.hosts[message.to]
        ok = host.up and self.network.is_connected(message.sender, message.to)
        if ok and not (host.no_vote_ticks > 0 and message.type in _VOTES):
            host.receive(message)
            self.pump(host)
        self._report(message, ok=ok)

    def _report(self, message: Message, *, ok: bool) -> None:
        """Report the status of a snapshot to its sender, and report 70% of other lost messages."""
        sender = self.hosts[message.sender]
        if not sender.up:
            return
        if message.type is MessageType.SNAP:
            sender.node.report_snapshot(message.to, ok=ok)
        elif not ok and self.random.random() < 0.7:
            sender.node.report_unreachable(message.to)

    # Clients and faults

    def start_faults(self, workload: Callable[[World], None]) -> None:
        """Start the client `workload` and fault injection. Both run until `stop_faults`."""
        self._repeat(self.plan.client_rate, partial(workload, self))
        self._repeat(self.plan.fault_rate, self._fault)

    def _repeat(self, rate: float, event: Callable[[], None]) -> None:
        def run_and_reschedule() -> None:
            if not self.network.healthy:
                event()
                self._repeat(rate, event)

        self.schedule(1 + int(self.random.expovariate(rate) * TICK), run_and_reschedule)

    def _maybe_crash(self, host: Host, probability: float) -> None:
        """Crash a host briefly, with probability `probability`."""
        if not self.network.healthy and self.random.random() < probability:
            self.schedule(0, partial(self._crash, host, host.node, _QUICK_RESTART_TICKS))

    def _maybe_depose(self, leader: Host, weight: int) -> None:
        """Possibly isolate or crash a leader at a critical moment."""
        probability = self.plan.leader_fault * weight
        if not self.plan.max_isolation:
            self._maybe_crash(leader, probability)
        elif not self.network.healthy and self.random.random() < probability:
            self._isolate(leader)

    def _isolate(self, host: Host) -> None:
        """Temporarily isolate a host, and possibly some others with it, from the rest."""
        group = {host.id, *(other for other in self.hosts if self.random.random() < 0.3)}
        self.network.isolate(group, self.hosts)
        duration = self.random.randrange(1 + self.plan.max_isolation * TICK)
        self.schedule(duration, partial(self.network.rejoin, group))
        if self.plan.campaign_share and self.random.random() < 0.5:
            self.force_campaigns([other for other in self.hosts.values() if other.id not in group])

    def force_campaigns(self, hosts: list[Host]) -> None:
        """Make a random subset of `hosts` campaign at almost the same time.

        This does nothing with lease-based reads, which forced elections would make unsafe.
        """
        if self.plan.read_mode is ReadMode.LEASE:
            return
        for host in self.random.sample(hosts, self.random.randrange(len(hosts) + 1)):
            self.schedule(
                self.random.randrange(_CAMPAIGN_SPREAD_TICKS * TICK), partial(self._campaign, host)
            )

    def _campaign(self, host: Host) -> None:
        if host.up:
            host.node.campaign()
            self.pump(host)

    def _crash(self, host: Host, node: Node, max_downtime: int) -> None:
        if host.up and host.node is node and not self.network.healthy:
            host.crash()
            self.schedule(self.random.randrange(max_downtime * TICK), partial(self.restart, host))

    def _fault(self) -> None:
        host = self.random.choice(list(self.hosts.values()))
        kind = self.random.random()
        if not host.up:
            self.restart(host)
        elif kind < 0.2:
            self._crash(host, host.node, 20)
        elif kind < 0.3:
            self.network.partition(list(self.hosts))
        elif kind < 0.5:
            self.network.cut_random_links(list(self.hosts))
        elif kind < 0.7:
            leaders = [other for other in self.hosts.values() if other.is_leader]
            self._isolate(self.random.choice(leaders or [host]))
        elif kind < 0.8:
            self.network.heal()
        else:
            self._speed[host.id] = 1 + self.plan.drift * self.random.random()
            self._slowdown[host.id] = self._draw_slowdown()

    def _draw_slowdown(self) -> tuple[int, int]:
        """Draw the slowdown factors for a host's disk and state machine."""
        slow = (1, self.plan.slowdown)
        return self.random.choice(slow), self.random.choice(slow)

    def restart(self, host: Host) -> None:
        """Start a host if it is down."""
        if host.up:
            return
        host.start()
        if self.plan.read_mode is ReadMode.LEASE:
            host.no_vote_ticks = self.plan.election_tick + 1
        elif self.random.random() < self.plan.campaign_share:
            self.force_campaigns([host])
        self.pump(host)

    def stop_faults(self) -> None:
        """Stop fault injection, heal the network and start every host."""
        self.network.healthy = True
        self._slowdown = dict.fromkeys(self.hosts, (1, 1))
        for host in self.hosts.values():
            self.restart(host)

    def stop_removed_hosts(self) -> None:
        """Stop removed hosts, as an operator would, unless some member still depends on them."""
        members = max(self.hosts.values(), key=lambda host: host.machine).members
        needed = set().union(*(self.hosts[node].members for node in members), members)
        for host in self.hosts.values():
            if host.id in needed:
                self.restart(host)
            elif host.up:
                host.crash()
