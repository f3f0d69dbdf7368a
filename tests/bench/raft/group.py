"""An in-process Raft group that measures the CPU time of each node."""

import time
from collections.abc import Callable
from random import Random
from typing import TypeVar

from services.etcd.raft.config import Config
from services.etcd.raft.model import (
    APPEND_THREAD,
    APPLY_THREAD,
    ConfState,
    HardState,
    Message,
    Role,
    Snapshot,
)
from services.etcd.raft.node import Node
from services.etcd.raft.storage import MemoryStorage

_KEEP = 10_000
"""The number of applied entries to retain when compacting the log, as a real host would."""

_T = TypeVar("_T")


class Member:
    """A node with its storage. `cpu_seconds` is the CPU time spent in its Raft code."""

    def __init__(self, node_id: int, size: int, *, async_writes: bool) -> None:
        self.storage = MemoryStorage()
        voters = tuple(range(1, size + 1))
        self.storage.apply_snapshot(Snapshot(b"", ConfState(voters), 1, 1))
        self.async_writes = async_writes
        self.cpu_seconds = 0.0
        self.applied = 0
        self.node = Node(
            Config(
                id=node_id,
                storage=self.storage,
                random_below=Random(node_id).randrange,
                applied=1,
                async_storage_writes=async_writes,
                check_quorum=True,
                pre_vote=True,
            )
        )

    def timed(self, call: Callable[[], _T]) -> _T:
        """Run `call` and add its CPU time to this member's total."""
        start = time.process_time()
        result = call()
        self.cpu_seconds += time.process_time() - start
        return result

    def work(self) -> list[Message]:
        """Process every pending `Ready`, and return the messages for other members."""
        out: list[Message] = []
        while self.timed(self.node.has_ready):
            ready = self.timed(self.node.ready)
            local = list(ready.messages)
            if not self.async_writes:
                if ready.hard_state:
                    self.storage.set_hard_state(ready.hard_state)
                self.storage.append(ready.entries)
                self.applied += len(ready.committed_entries)
                self.timed(self.node.advance)
            while local:
                message = local.pop(0)
                if message.to == self.node.id:
                    self.step(message)
                elif message.to in (APPEND_THREAD, APPLY_THREAD):
                    local.extend(self._perform(message))
                else:
                    out.append(message)
        return out

    def _perform(self, message: Message) -> tuple[Message, ...]:
        if message.to == APPLY_THREAD:
            self.applied += len(message.entries)
        else:
            if message.term:
                state = HardState(message.term, message.vote, message.commit)
                self.storage.set_hard_state(state)
            self.storage.append(message.entries)
        return message.responses

    def step(self, message: Message) -> None:
        """Deliver a message."""
        self.timed(lambda: self.node.step(message))

    def compact(self) -> None:
        """Compact the log once enough applied entries have accumulated."""
        index = self.node.applied - _KEEP
        if index > self.storage.first_index() + _KEEP:
            self.storage.compact(index)


class Group:
    """A group of members with IDs 1 to `size`, in which member 1 is the leader."""

    def __init__(self, size: int, *, async_writes: bool = False) -> None:
        self.members = [
            Member(node_id, size, async_writes=async_writes) for node_id in range(1, size + 1)
        ]
        self.leader = self.members[0]
        self.leader.node.campaign()
        self.settle()
        assert self.leader.node.soft_state.role is Role.LEADER

    def settle(self) -> None:
        """Deliver messages until all members are idle."""
        messages = [message for member in self.members for message in member.work()]
        while messages:
            for message in messages:
                self.members[message.to - 1].step(message)
            messages = [message for member in self.members for message in member.work()]
        for member in self.members:
            member.compact()

    def propose(self, *data: bytes) -> None:
        """Propose entries on the leader, and run until every member has applied them."""
        self.leader.timed(lambda: self.leader.node.propose(*data))
        self.settle()
