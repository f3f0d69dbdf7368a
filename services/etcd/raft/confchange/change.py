"""Configuration change types and their encoding as log entry data.

`ConfChange` changes one node at a time and is the type that etcd proposes. `ConfChangeV2` changes
any number of nodes at once and specifies how to leave the joint configuration. The entry data is
the protobuf encoding defined in raft.proto, so logs are compatible with other implementations.
The field numbers are:

    ConfChange    id 1, type 2, node 3, context 4
    ConfChangeV2  transition 1, changes 2, context 3
    ChangeSingle  type 1, node 2
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum
from typing import TypeVar

from services.etcd.raft.confchange import wire
from services.etcd.raft.errors import ConfChangeError
from services.etcd.raft.model import Entry, EntryType

_E = TypeVar("_E", bound=IntEnum)


class ChangeType(IntEnum):
    """The operation to apply to a node. The values match raft.proto."""

    ADD_NODE = 0
    REMOVE_NODE = 1
    UPDATE_NODE = 2
    ADD_LEARNER_NODE = 3


class Transition(IntEnum):
    """The way in which a configuration change uses joint consensus.

    - AUTO uses joint consensus only when needed, and leaves it automatically.
    - JOINT_IMPLICIT always uses joint consensus, and leaves it automatically.
    - JOINT_EXPLICIT always uses joint consensus, and leaves it when the application proposes an
      empty change.
    """

    AUTO = 0
    JOINT_IMPLICIT = 1
    JOINT_EXPLICIT = 2


@dataclass(frozen=True, slots=True)
class ChangeSingle:
    """An operation on a single node within a configuration change."""

    type: ChangeType
    node: int


@dataclass(frozen=True, slots=True)
class ConfChangeV2:
    """A set of changes that are applied atomically. An empty set leaves the joint configuration."""

    changes: tuple[ChangeSingle, ...] = ()
    transition: Transition = Transition.AUTO
    context: bytes = b""

    def as_v2(self) -> ConfChangeV2:
        """Return this change, which is already a `ConfChangeV2`."""
        return self

    @property
    def leaves_joint(self) -> bool:
        """Whether this change leaves the joint configuration."""
        return self.transition is Transition.AUTO and not self.changes

    @property
    def enters_joint(self) -> bool:
        """Whether this change uses joint consensus."""
        return self.transition is not Transition.AUTO or len(self.changes) > 1

    @property
    def auto_leave(self) -> bool:
        """Whether the leader should leave the joint configuration automatically."""
        return self.transition is not Transition.JOINT_EXPLICIT

    def entry(self) -> tuple[EntryType, bytes]:
        """Return the type and data of the log entry for this change."""
        if self == _LEAVE:
            return EntryType.CONF_CHANGE_V2, b""
        parts = [wire.varint_field(1, self.transition)]
        for change in self.changes:
            parts.append(
                wire.bytes_field(
                    2, wire.varint_field(1, change.type) + wire.varint_field(2, change.node)
                )
            )
        if self.context:
            parts.append(wire.bytes_field(3, self.context))
        return EntryType.CONF_CHANGE_V2, b"".join(parts)

    @classmethod
    def decode(cls, data: bytes) -> ConfChangeV2:
        """Decode the data of a log entry. Raises ConfChangeError if it is malformed."""
        transition = Transition.AUTO
        changes = []
        context = b""
        for field, value in wire.fields(data):
            if field == 1:
                transition = _enum_value(Transition, wire.as_varint(value))
            elif field == 2:
                changes.append(_decode_single(wire.as_bytes(value)))
            elif field == 3:
                context = wire.as_bytes(value)
        return cls(tuple(changes), transition, context)


_LEAVE = ConfChangeV2()


@dataclass(frozen=True, slots=True)
class ConfChange:
    """A configuration change for a single node. Raft does not interpret `id` and `context`."""

    type: ChangeType
    node: int
    context: bytes = b""
    id: int = 0

    def as_v2(self) -> ConfChangeV2:
        """Return the equivalent `ConfChangeV2`."""
        return ConfChangeV2((ChangeSingle(self.type, self.node),), context=self.context)

    def entry(self) -> tuple[EntryType, bytes]:
        """Return the type and data of the log entry for this change."""
        parts = [wire.varint_field(1, self.id)] if self.id else []
        parts += [wire.varint_field(2, self.type), wire.varint_field(3, self.node)]
        if self.context:
            parts.append(wire.bytes_field(4, self.context))
        return EntryType.CONF_CHANGE, b"".join(parts)

    @classmethod
    def decode(cls, data: bytes) -> ConfChange:
        """Decode the data of a log entry. Raises ConfChangeError if it is malformed."""
        kind = ChangeType.ADD_NODE
        node = 0
        context = b""
        change_id = 0
        for field, value in wire.fields(data):
            if field == 1:
                change_id = wire.as_varint(value)
            elif field == 2:
                kind = _enum_value(ChangeType, wire.as_varint(value))
            elif field == 3:
                node = wire.as_varint(value)
            elif field == 4:
                context = wire.as_bytes(value)
        return cls(kind, node, context, change_id)


def change_of_entry(entry: Entry) -> ConfChange | ConfChangeV2 | None:
    """Decode the configuration change in `entry`, or return None for a normal entry.

    Raises ConfChangeError if the entry data is malformed.
    """
    if entry.type == EntryType.NORMAL:
        return None
    if entry.type == EntryType.CONF_CHANGE:
        return ConfChange.decode(entry.data)
    return ConfChangeV2.decode(entry.data)


def _decode_single(data: bytes) -> ChangeSingle:
    numbers = {field: wire.as_varint(value) for field, value in wire.fields(data)}
    return ChangeSingle(_enum_value(ChangeType, numbers.get(1, 0)), numbers.get(2, 0))


def _enum_value(kind: type[_E], number: int) -> _E:
    try:
        return kind(number)
    except ValueError:
        raise ConfChangeError(f"unexpected {kind.__name__} {number}") from None
