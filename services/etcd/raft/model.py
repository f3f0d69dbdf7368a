"""Raft data types: entries, messages, states, snapshots and `Ready`.

Indexes, terms and node IDs are unsigned 64-bit integers, and 0 means none. The type checker treats
all of these types as immutable.

Some types are not dataclasses, for measured performance reasons. `Entry` is a named tuple, which
is small and quick to create. `Message`, `Ready` and `HardState` are plain classes that mypyc can
compile (see `services.etcd.compiled_modules`), because each write creates about a dozen of them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import Final, NamedTuple, final

NONE: Final = 0
"""The placeholder node ID, used when there is no known leader or no vote."""

NO_LIMIT: Final = (1 << 64) - 1
"""A size limit that is never reached."""

APPEND_THREAD: Final = (1 << 64) - 1
"""The ID of the local append thread, the recipient of `STORAGE_APPEND` messages."""

APPLY_THREAD: Final = (1 << 64) - 2
"""The ID of the local apply thread, the recipient of `STORAGE_APPLY` messages."""


class EntryType(IntEnum):
    """The type of an entry's data. The values match raft.proto."""

    NORMAL = 0
    CONF_CHANGE = 1
    CONF_CHANGE_V2 = 2


class MessageType(IntEnum):
    """The type of a message. The values match raft.proto.

    HUP makes a node campaign, and BEAT makes a leader send heartbeats. PROP proposes entries, APP
    appends them to a follower's log, and SNAP carries a snapshot. TIMEOUT_NOW tells the target of a
    leadership transfer to campaign at once.
    """

    HUP = 0
    BEAT = 1
    PROP = 2
    APP = 3
    APP_RESP = 4
    VOTE = 5
    VOTE_RESP = 6
    SNAP = 7
    HEARTBEAT = 8
    HEARTBEAT_RESP = 9
    UNREACHABLE = 10
    SNAP_STATUS = 11
    CHECK_QUORUM = 12
    TRANSFER_LEADER = 13
    TIMEOUT_NOW = 14
    READ_INDEX = 15
    READ_INDEX_RESP = 16
    PRE_VOTE = 17
    PRE_VOTE_RESP = 18
    STORAGE_APPEND = 19
    STORAGE_APPEND_RESP = 20
    STORAGE_APPLY = 21
    STORAGE_APPLY_RESP = 22
    FORGET_LEADER = 23

    @property
    def text(self) -> str:
        """The name in traces and logs, such as `MsgAppResp`."""
        return "Msg" + "".join(word.capitalize() for word in self.name.split("_"))


LOCAL_TYPES: Final = frozenset(
    {
        MessageType.HUP,
        MessageType.BEAT,
        MessageType.UNREACHABLE,
        MessageType.SNAP_STATUS,
        MessageType.CHECK_QUORUM,
        MessageType.STORAGE_APPEND,
        MessageType.STORAGE_APPEND_RESP,
        MessageType.STORAGE_APPLY,
        MessageType.STORAGE_APPLY_RESP,
    }
)
"""Message types that are never sent between nodes."""

RESPONSE_TYPES: Final = frozenset(
    {
        MessageType.APP_RESP,
        MessageType.VOTE_RESP,
        MessageType.HEARTBEAT_RESP,
        MessageType.UNREACHABLE,
        MessageType.READ_INDEX_RESP,
        MessageType.PRE_VOTE_RESP,
        MessageType.STORAGE_APPEND_RESP,
        MessageType.STORAGE_APPLY_RESP,
    }
)
"""Response types, which are only accepted from members of the configuration."""


def is_local_target(node: int) -> bool:
    """Return whether the ID refers to the local append or apply thread rather than a node."""
    return node >= APPLY_THREAD


class Role(IntEnum):
    """The role of a node (`StateType` in etcd-io/raft)."""

    FOLLOWER = 0
    CANDIDATE = 1
    LEADER = 2
    PRE_CANDIDATE = 3

    @property
    def text(self) -> str:
        return "State" + "".join(word.capitalize() for word in self.name.split("_"))


class Entry(NamedTuple):
    """A log entry."""

    term: int
    index: int  # type: ignore[assignment]  # shadows the unused tuple.index
    type: EntryType = EntryType.NORMAL
    data: bytes = b""


_new_tuple: Callable[[type[Entry], Iterable[object]], Entry] = tuple.__new__


def normal_entries(term: int, first_index: int, data: Iterable[bytes]) -> list[Entry]:
    """Create consecutive normal entries, several times faster than constructing each one."""
    return [
        _new_tuple(Entry, (term, first_index + offset, EntryType.NORMAL, payload))
        for offset, payload in enumerate(data)
    ]


@final
class HardState:
    """The state that must be persisted before any message that depends on it is sent."""

    __slots__ = ("commit", "term", "vote")

    def __init__(self, term: int = 0, vote: int = NONE, commit: int = 0) -> None:
        self.term: Final = term
        self.vote: Final = vote
        self.commit: Final = commit

    def __bool__(self) -> bool:
        return bool(self.term or self.vote or self.commit)

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, HardState):
            return False
        return self.term == other.term and self.vote == other.vote and self.commit == other.commit

    def __repr__(self) -> str:
        return f"HardState(term={self.term}, vote={self.vote}, commit={self.commit})"


@dataclass(frozen=True, slots=True)
class SoftState:
    """The volatile state, which is informational and need not be persisted."""

    lead: int = NONE
    role: Role = Role.FOLLOWER


@dataclass(frozen=True, slots=True)
class ConfState:
    """The configuration as stored in a snapshot. It is joint if it has `voters_outgoing`."""

    voters: tuple[int, ...] = ()
    learners: tuple[int, ...] = ()
    voters_outgoing: tuple[int, ...] = ()
    learners_next: tuple[int, ...] = ()
    auto_leave: bool = False

    def equivalent(self, other: ConfState) -> bool:
        """Return whether both configurations are equal, ignoring the order of node IDs."""
        return self.canonical() == other.canonical()

    def canonical(self) -> ConfState:
        """Return a copy with the node IDs in ascending order."""
        return ConfState(
            tuple(sorted(self.voters)),
            tuple(sorted(self.learners)),
            tuple(sorted(self.voters_outgoing)),
            tuple(sorted(self.learners_next)),
            self.auto_leave,
        )


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The state machine contents and the configuration at `index`. Index 0 means no snapshot."""

    data: bytes = b""
    conf_state: ConfState = ConfState()
    index: int = 0
    term: int = 0

    def __bool__(self) -> bool:
        return self.index != 0


_MESSAGE_FIELDS: Final = (
    "type",
    "to",
    "sender",
    "term",
    "log_term",
    "index",
    "entries",
    "commit",
    "vote",
    "snapshot",
    "reject",
    "reject_hint",
    "context",
    "responses",
)


@final
class Message:
    """A message between two nodes, or between a node and its local storage threads.

    The meaning of `log_term` and `index` depends on the type. In APP they identify the entry that
    precedes `entries`. In APP_RESP they identify the matched entry or the rejection hint. In vote
    requests they identify the candidate's last entry.
    """

    __slots__ = _MESSAGE_FIELDS

    def __init__(
        self,
        type: MessageType,  # noqa: A002  # the name in raft.proto
        to: int = NONE,
        sender: int = NONE,
        term: int = 0,
        log_term: int = 0,
        index: int = 0,
        entries: Sequence[Entry] = (),
        commit: int = 0,
        vote: int = NONE,
        snapshot: Snapshot | None = None,
        reject: bool = False,
        reject_hint: int = 0,
        context: bytes = b"",
        responses: tuple[Message, ...] = (),
    ) -> None:
        self.type: Final = type
        self.to: Final = to
        self.sender: Final = sender
        self.term: Final = term
        self.log_term: Final = log_term
        self.index: Final = index
        self.entries: Final = entries
        self.commit: Final = commit
        self.vote: Final = vote
        self.snapshot: Final = snapshot
        self.reject: Final = reject
        self.reject_hint: Final = reject_hint
        self.context: Final = context
        self.responses: Final = responses

    def replace(self, **changes: object) -> Message:
        """Return a copy of this message with the given fields replaced."""
        return Message(**{**self._fields(), **changes})  # type: ignore[arg-type]

    def _fields(self) -> dict[str, object]:
        return {name: getattr(self, name) for name in _MESSAGE_FIELDS}

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Message) and self._fields() == other._fields()

    def __repr__(self) -> str:
        shown = {name: value for name, value in self._fields().items() if value or name == "type"}
        return f"Message({', '.join(f'{name}={value!r}' for name, value in shown.items())})"


@dataclass(frozen=True, slots=True)
class ReadState:
    """The response to a read request. The host may serve the read once `index` is applied."""

    index: int
    context: bytes


@final
class Ready:
    """A batch of work that the host must process; see `node.Node.ready`.

    The host writes `entries`, `hard_state` and `snapshot`, and syncs them if `must_sync` is set. It
    then sends `messages`, applies `committed_entries`, and calls `advance`. With asynchronous
    storage writes, the storage work is instead requested by `messages` addressed to the local
    threads, and the other fields are informational.
    """

    __slots__ = (
        "committed_entries",
        "entries",
        "hard_state",
        "messages",
        "must_sync",
        "read_states",
        "snapshot",
        "soft_state",
    )

    def __init__(
        self,
        soft_state: SoftState | None,
        hard_state: HardState | None,
        read_states: tuple[ReadState, ...],
        entries: tuple[Entry, ...],
        snapshot: Snapshot | None,
        committed_entries: tuple[Entry, ...],
        messages: tuple[Message, ...],
        must_sync: bool,
    ) -> None:
        self.soft_state: Final = soft_state
        self.hard_state: Final = hard_state
        self.read_states: Final = read_states
        self.entries: Final = entries
        self.snapshot: Final = snapshot
        self.committed_entries: Final = committed_entries
        self.messages: Final = messages
        self.must_sync: Final = must_sync
