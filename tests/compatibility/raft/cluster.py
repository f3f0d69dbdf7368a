"""The in-memory cluster that interaction traces run on. In-flight messages are held in a list."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace

from services.etcd.raft.confchange import change_of_entry
from services.etcd.raft.config import Config
from services.etcd.raft.errors import RaftError
from services.etcd.raft.model import (
    ConfState,
    Entry,
    EntryType,
    HardState,
    Message,
    MessageType,
    Snapshot,
    is_local_target,
)
from services.etcd.raft.node import Node
from services.etcd.raft.storage import MemoryStorage
from tests.compatibility.raft import describe


@dataclass(slots=True)
class Member:
    """A node with its storage and the queues of its append and apply threads."""

    node: Node
    storage: MemoryStorage
    config: Config
    history: list[Snapshot]
    """The state after each applied entry. The last one is sent to followers as the snapshot."""
    append_work: list[Message] = field(default_factory=list)
    apply_work: list[Message] = field(default_factory=list)

    def save(
        self, state: HardState | None, entries: Sequence[Entry], snap: Snapshot | None
    ) -> None:
        """Write the hard state and either the snapshot or the entries. May raise RaftError."""
        if state:
            self.storage.set_hard_state(state)
        if snap:
            self.storage.apply_snapshot(snap)
        else:
            self.storage.append(entries)

    def apply(self, entries: Sequence[Entry]) -> None:
        """Apply committed entries. The state machine is the concatenation of their data."""
        for entry in entries:
            last = self.history[-1]
            update = entry.data
            state = last.conf_state
            if entry.type is not EntryType.NORMAL:
                update, state = self._apply_change(entry)
            snap = Snapshot(last.data + update, state, entry.index, entry.term)
            self.history.append(snap)

    def _apply_change(self, entry: Entry) -> tuple[bytes, ConfState]:
        change = change_of_entry(entry)
        assert change is not None
        return change.context, self.node.apply_conf_change(change)


class Cluster:
    """A cluster of nodes. Operations append their trace to `output` unless `quiet` is set."""

    def __init__(self) -> None:
        self.members: list[Member] = []
        self.messages: list[Message] = []
        self.quiet = False
        self.output: list[str] = []

    def write(self, text: str) -> None:
        """Append the lines of `text` to the output."""
        if not self.quiet:
            self.output.extend(text.splitlines())

    @contextmanager
    def indented(self) -> Iterator[None]:
        """Indent the output that is written within the context by two spaces."""
        outer, self.output = self.output, []
        try:
            yield
        finally:
            self.output = outer + ["  " + line for line in self.output]

    def member(self, node_id: int) -> Member:
        """Return the member with this ID. IDs start at 1."""
        return self.members[node_id - 1]

    def add(self, config: Config, snapshot: Snapshot) -> None:
        """Create a member that starts from `snapshot`. Raises RaftError."""
        storage = MemoryStorage()
        if snapshot:
            snapshot = replace(snapshot, term=1)
            storage.apply_snapshot(snapshot)
        history = [snapshot]
        storage.take_snapshot = lambda: history[-1]
        config = replace(config, id=len(self.members) + 1, storage=storage)
        self.members.append(Member(Node(config), storage, config, history))

    def process_ready(self, node_id: int) -> None:
        """Process the member's next `Ready`. May raise RaftError."""
        member = self.member(node_id)
        node = member.node
        async_writes = member.config.async_storage_writes
        ready = node.ready()
        self.write(describe.ready(ready))
        if not async_writes:
            member.save(ready.hard_state, ready.entries, ready.snapshot)
            member.apply(ready.committed_entries)
        for message in ready.messages:
            if message.type is MessageType.STORAGE_APPEND:
                member.append_work.append(message)
            elif message.type is MessageType.STORAGE_APPLY:
                member.apply_work.append(message)
            else:
                self.messages.append(message)
        if not async_writes:
            node.advance()

    def process_append(self, node_id: int) -> None:
        """Process one message on the member's append thread. May raise RaftError."""
        member = self.member(node_id)
        if not member.append_work:
            self.write("no append work to perform")
            return
        m = member.append_work.pop(0)
        self._processing(m)
        member.save(HardState(m.term, m.vote, m.commit), m.entries, m.snapshot)
        self._respond(m)

    def process_apply(self, node_id: int) -> None:
        """Process one message on the member's apply thread. May raise RaftError."""
        member = self.member(node_id)
        if not member.apply_work:
            self.write("no apply work to perform")
            return
        m = member.apply_work.pop(0)
        self._processing(m)
        member.apply(m.entries)
        self._respond(m)

    def _processing(self, m: Message) -> None:
        self.write("Processing:\n" + describe.message(m.replace(responses=())))

    def _respond(self, m: Message) -> None:
        self.write("\n".join(["Responses:", *map(describe.message, m.responses)]))
        self.messages.extend(m.responses)

    def deliver(self, to: int, kind: MessageType | None = None, *, drop: bool = False) -> int:
        """Deliver or drop the messages for member `to`, and return their count.

        If `kind` is given, only messages of that type are affected.
        """
        taken = [m for m in self.messages if _is_for(m, to, kind, drop)]
        self.messages = [m for m in self.messages if not _is_for(m, to, kind, drop)]
        for m in taken:
            self.write(("dropped: " if drop else "") + describe.message(m))
            if not drop:
                self._step(m)
        return len(taken)

    def _step(self, m: Message) -> None:
        try:
            self.member(m.to).node.step(m)
        except RaftError as error:
            self.write(error.message)

    def stabilize(self, node_ids: Sequence[int]) -> None:
        """Run the given members until all of them are idle. May raise RaftError."""
        while True:
            work = [
                self._each(node_ids, "handling Ready", self._has_ready, self.process_ready),
                self._each(node_ids, "receiving messages", self._has_messages, self.deliver),
                self._each(node_ids, "processing append thread", self._has_append, self._appends),
                self._each(node_ids, "processing apply thread", self._has_apply, self._applies),
            ]
            if not any(work):
                return

    def _each(
        self,
        node_ids: Sequence[int],
        title: str,
        has_work: Callable[[int], bool],
        do: Callable[[int], object],
    ) -> bool:
        done = False
        for node_id in node_ids:
            if has_work(node_id):
                self.write(f"> {node_id} {title}")
                with self.indented():
                    do(node_id)
                done = True
        return done

    def _has_ready(self, node_id: int) -> bool:
        return self.member(node_id).node.has_ready()

    def _has_messages(self, node_id: int) -> bool:
        return any(m.to == node_id for m in self.messages)

    def _has_append(self, node_id: int) -> bool:
        return bool(self.member(node_id).append_work)

    def _has_apply(self, node_id: int) -> bool:
        return bool(self.member(node_id).apply_work)

    def _appends(self, node_id: int) -> None:
        while self._has_append(node_id):
            self.process_append(node_id)

    def _applies(self, node_id: int) -> None:
        while self._has_apply(node_id):
            self.process_apply(node_id)


def _is_for(m: Message, to: int, kind: MessageType | None, drop: bool) -> bool:
    local = m.sender == m.to or is_local_target(m.sender) or is_local_target(m.to)
    return m.to == to and not (drop and local) and (kind is None or m.type is kind)
