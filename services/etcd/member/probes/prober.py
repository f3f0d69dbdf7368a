"""Probes: the RPC `members`, sent to each peer on connecting and then every few seconds.

A member that has missed a membership change may have no working URL for the leader, and without one
it cannot get the entries that it missed. So both the request and the response carry a member list,
and a list that is newer than the local log supplies URLs. Only committed lists travel, so a copy
of a member cannot draw the original's messages to its own address.

Members of older releases respond with their list, but send none, and no clock or history ID.
"""

from __future__ import annotations

import asyncio
import logging
import math
import secrets
import ssl
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass

from services.etcd.daemon.errors import BootstrapError, PeerError
from services.etcd.member.peer_rpc import Payload
from services.etcd.member.probes.clock import TOLERANCE_NS, ClusterClock
from services.etcd.member.probes.history import History
from services.etcd.member.replication.replica import Replica
from services.etcd.peers.hub import Hub
from services.etcd.peers.rpc_client import call_url
from services.etcd.peers.stream import dial
from services.etcd.peers.wire import ConnectionPurpose, Hello
from services.etcd.state.results import wait_for_callback
from services.etcd.state.state_machine import StateMachine
from services.lib.runtime import tasks

log = logging.getLogger("strake.etcd.peers")

_INTERVAL = 5.0
_WARN_EVERY = 60.0
_MAX_CLOCK_ROUND_TRIP = 0.5
"""A response that takes more seconds than this is too imprecise for comparing clocks."""
_OTHER_CLUSTER_HINT = (
    "one of the two has data from before a restore, or was set up with other flags; restore all "
    "members from the same snapshot file with the same release of etcdutl, or remove the "
    "outdated member and add it again"
)


class CloneError(BootstrapError):
    """Another process serves this member's ID at this member's peer URL."""

    def __init__(self, member: int, url: str) -> None:
        super().__init__(
            f"this is a clone of member {member:x}, which is running at {url}",
            "to add this machine, empty its data directory and use etcdctl member add; to move the "
            "member here, stop the original, copy its data again and use etcdctl member update",
        )


@dataclass(frozen=True, slots=True)
class ProberHooks:
    """Callbacks from the prober to its node."""

    urls_changed: Callable[[], None]
    refuse: Callable[[CloneError], None]


class Prober:
    """Sends and answers probes. Call `tick` several times per second."""

    def __init__(
        self,
        cluster_id: int,
        replica: Replica,
        machine: StateMachine,
        hub: Hub,
        history: History,
        context: ssl.SSLContext | None,
        hooks: ProberHooks,
    ) -> None:
        self._cluster = f"{cluster_id:x}"
        self._replica = replica
        self._machine = machine
        self._hub = hub
        self._history = history
        self._context = context
        self._hooks = hooks
        self.clock = ClusterClock()
        self.foreign: set[int] = set()
        """The peers with another history. Their raft messages must be dropped."""
        self._process = secrets.token_hex(8)
        """Lets this process recognize its own response when it probes its own URLs."""
        self._learned_index = 0
        """The applied index of the peer from whose member list `_learned_urls` comes."""
        self._learned_urls: dict[int, tuple[str, ...]] = {}
        self._probes: dict[int, asyncio.Task[None]] = {}
        self._probed_at: dict[int, float] = {}
        self._warned_at: dict[tuple[str, int], float] = {}
        self._in_contact_at = time.monotonic()
        self._leader_unreachable_since = math.inf

    def peer_urls(self) -> dict[int, tuple[str, ...]]:
        """Return the newest known peer URLs of all members, by ID."""
        urls = {m.member_id: m.peer_urls for m in self._machine.cluster.members}
        if self._learned_index > self._machine.index:
            urls.update(self._learned_urls)
        return urls

    def tick(self) -> None:
        """Start the probes that are due."""
        now = time.monotonic()
        self._history.current_id()  # before the log is compacted
        due = list(self._hub.members)
        self.clock.set_peers(due)
        if self._replica.leader:
            self._in_contact_at = now
        elif due and now - self._in_contact_at > 2 * self._replica.timing.election:
            due.append(self._replica.member)  # Probe this member's own URLs, to detect a clone.
        for member in due:
            probed_at = self._probed_at.get(member, -math.inf)
            is_idle = member not in self._probes or self._probes[member].done()
            # A peer that has connected since its last probe is probed again at once.
            if is_idle and (
                now - probed_at > _INTERVAL or self._hub.active_since(member) > probed_at
            ):
                self._probed_at[member] = now
                self._probes[member] = asyncio.create_task(self._probe(member))
        self._check_leader_is_reachable(now)

    async def stop(self) -> None:
        await tasks.cancel(*self._probes.values())

    async def handle_members(self, request: Payload) -> Payload:
        """Handle the `members` RPC. Raises EtcdError."""
        if sender := request.get("sender"):
            self._learn(int(sender["member"], 16), sender)
        is_current = bool(request.get("linearizable") and self._replica.leader)
        if is_current:
            await wait_for_callback(self._replica.read_barrier)
        return {**self._describe(), "linearizable": is_current}

    async def ask(self, peer: int, linearizable: bool = False) -> Payload:
        """Probe a peer now, and return its response. Raises PeerError, OSError, TimeoutError."""
        started = time.monotonic()
        request = {"ask": "members", "linearizable": linearizable, "sender": self._describe()}
        response = await self._hub.call(peer, request)
        # Another member may have taken over the URL.
        responder = int(response.get("member", f"{peer:x}"), 16)
        self._learn(responder, response)
        if "time" in response and time.monotonic() - started < _MAX_CLOCK_ROUND_TRIP:
            self._compare_clocks(responder, response["time"])
        return response

    def _describe(self) -> Payload:
        # `heard` tells `lost_data` which members have taken part in raft. It is empty before the
        # first election, because until then no member has a vote or an entry to lose.
        heard = self._hub.received_bytes if self._replica.term > 1 else {}
        return {
            "cluster": self._cluster,
            "member": f"{self._replica.member:x}",
            "process": self._process,
            "history": self._history.current_id(),
            "leadership": self._leadership(),
            "time": self.clock.wall(),
            "index": self._machine.index,
            "heard": [f"{member:x}" for member in heard],
            "members": [
                {
                    "id": f"{m.member_id:x}",
                    "name": m.name,
                    "peerURLs": list(m.peer_urls),
                    "clientURLs": list(m.client_urls),
                    "isLearner": m.is_learner,
                }
                for m in self._machine.cluster.members
            ],
        }

    def _leadership(self) -> str:
        return f"{self._replica.leader:x}/{self._replica.term}"

    async def _probe(self, member: int) -> None:
        if member == self._replica.member:
            await self._look_for_original()
            return
        try:
            await self.ask(member)
        except (PeerError, OSError, TimeoutError) as error:  # The sender logs other failures.
            if "cluster ID mismatch" in str(error):
                self._warn("member %x belongs to another cluster", member, _OTHER_CLUSTER_HINT)

    def _learn(self, peer: int, description: Payload) -> None:
        """Take a peer's history ID and newer member list from the result of its `_describe`."""
        if description.get("cluster") != self._cluster:
            return
        if self._history.differs(description):
            self.foreign.add(peer)
            self._warn("ignoring member %x, which has another history", peer, _OTHER_CLUSTER_HINT)
            return
        self.foreign.discard(peer)
        history = description.get("history", "")
        if self._replica.leader and description.get("leadership") == self._leadership():
            self._history.adopt(history)
        if peer not in self.peer_urls() and self._history.current_id() and not history:
            # An unknown peer without a history ID may be from before a recovery, so its member list
            # is not trusted.
            return
        index = description.get("index", 0)
        if index > max(self._learned_index, self._machine.index):
            before = self.peer_urls()
            self._learned_index = index
            self._learned_urls = {
                int(m["id"], 16): tuple(m["peerURLs"]) for m in description["members"]
            }
            if self.peer_urls() != before:
                log.info("using the newer member list of member %x to catch up", peer)
                self._hooks.urls_changed()

    async def _look_for_original(self) -> None:
        """Stop if the leader's messages go to another process with this member's ID."""
        own = self._replica.member
        for url in self.peer_urls().get(own, ()):
            with suppress(PeerError, OSError, TimeoutError):
                if await self._is_original(url):
                    self._hooks.refuse(CloneError(own, url))

    async def _is_original(self, url: str) -> bool:
        """Return whether another process serves this member's ID at `url`.

        If a different member is there, it rejects the handshake, and `dial` raises.
        """
        response = await call_url(url, {"ask": "members"}, self._context)
        if response.get("process") == self._process:
            return False
        # Older releases do not say who they are, but accept only a handshake with their own IDs.
        own = self._replica.member
        hello = Hello(ConnectionPurpose.SNAPSHOT, int(self._cluster, 16), own, own)
        connection = await dial(url, hello, self._context)
        connection.close()
        return True

    def _compare_clocks(self, peer: int, peer_time: int) -> None:
        ahead_ns = self.clock.record(peer, peer_time)
        if abs(ahead_ns) > TOLERANCE_NS:
            seconds = abs(ahead_ns) / 1e9
            relation = "ahead of" if ahead_ns > 0 else "behind"
            hint = f"its clock is {seconds:.0f}s {relation} this member's; check NTP on both"
            self._warn("prober found high clock drift against member %x", peer, hint)

    def _check_leader_is_reachable(self, now: float) -> None:
        leader = self._replica.leader
        if leader in (0, self._replica.member) or self._hub.active_since(leader):
            self._leader_unreachable_since = math.inf
            return
        self._leader_unreachable_since = min(self._leader_unreachable_since, now)
        if now - self._leader_unreachable_since > _INTERVAL:
            self._warn_unreachable(leader)

    def cannot_answer(self, peer: int) -> None:
        """Explain why the member stays without a leader, although a peer sends it messages."""
        if peer not in self.foreign and time.monotonic() - self._in_contact_at > _INTERVAL:
            self._warn_unreachable(peer)

    def _warn_unreachable(self, peer: int) -> None:
        known = ", ".join(self._hub.members.get(peer, ())) or "none"
        hint = (
            f"known URLs: {known}; compare them with etcdctl member list, check the firewall, "
            "or start another member that this one knows"
        )
        self._warn("cannot catch up: no peer URL of member %x works", peer, hint)

    def _warn(self, message: str, member: int, hint: str) -> None:
        now = time.monotonic()
        if now - self._warned_at.get((message, member), -math.inf) > _WARN_EVERY:
            self._warned_at[message, member] = now
            log.warning(message, member, extra={"fields": {"hint": hint}})
