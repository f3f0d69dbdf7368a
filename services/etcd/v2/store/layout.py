"""The v3 keys that hold what v2 needs beyond a key's value.

v3 clients can overwrite these keys, so a value that does not parse is treated as absent. Fields
after the known ones are ignored, which leaves room for later versions.
"""

from __future__ import annotations

from typing import Final, final

from services.etcd.mvcc.record import mod_revision, value
from services.etcd.state.reserved import V2_PREFIX, V2_PREFIX_END
from services.etcd.v2.store import model

PREFIX: Final = V2_PREFIX
PREFIX_END: Final = V2_PREFIX_END

KEYS: Final = PREFIX + b"key"
"""Followed by a path: the `Metadata` of a key. Most keys need none."""
DIRS: Final = PREFIX + b"dir"
"""Followed by a path: the `Metadata` of a directory. Its ancestors have such a key too."""
DELETION: Final = PREFIX + b"deletion"
"""The latest `Deletion`. Watches read earlier ones from this key's history."""
SEQUENCE: Final = PREFIX + b"sequence"
"""The name of the latest in-order key."""
TURNS: Final = PREFIX + b"turn/"
"""Followed by a member ID: that member waits for its turn to create in-order keys."""

SILENT: Final = "silent"
"""The action of a write that watches do not see: a refresh, or the creation of a parent."""

_PUT_ACTIONS: Final = {
    action.encode(): action
    for action in (model.SET, model.CREATE, model.UPDATE, model.COMPARE_AND_SWAP, SILENT)
}
_DELETE_ACTIONS: Final = {
    action.encode(): action for action in (model.DELETE, model.COMPARE_AND_DELETE)
}
_INT64: Final = 1 << 63


@final
class Metadata:
    """The attributes of a node, and the write that set them."""

    __slots__ = ("action", "created", "expiration", "written")

    def __init__(self, action: str, created: int, expiration: int, written: int) -> None:
        self.action: Final = action
        self.created: Final = created
        """The createdIndex, or 0 for the revision of the write, which is not known in advance."""
        self.expiration: Final = expiration
        self.written: Final = written
        """The time of the write, or 0 if it is unknown."""

    def encode(self) -> bytes:
        """Return the value of the metadata key."""
        return f"{self.action} {self.created} {self.expiration} {self.written}".encode()


def read_metadata(record: bytes) -> Metadata | None:
    """Parse the record of a key under `KEYS` or `DIRS`.

    Its value is `ACTION CREATED EXPIRATION WRITTEN`, such as `create 0 0 1700000000000000000`.
    """
    fields = value(record).split(b" ", 4)
    if len(fields) < 4 or fields[0] not in _PUT_ACTIONS:
        return None
    try:
        created = _int64(fields[1])
        expiration = _int64(fields[2])
        written = _int64(fields[3])
    except ValueError:
        return None
    return Metadata(_PUT_ACTIONS[fields[0]], max(created, 0), expiration, written)


def describes(metadata_record: bytes, key_record: bytes | None) -> bool:
    """Return whether a key's metadata is current.

    It is stale once the key has been written or deleted without it. Revisions only grow, so stale
    metadata never becomes current again.
    """
    return key_record is not None and mod_revision(metadata_record) >= mod_revision(key_record)


@final
class Deletion:
    """A v2 DELETE request, which is recorded because a tombstone carries no attributes."""

    __slots__ = ("action", "is_dir", "path", "written")

    def __init__(self, action: str, written: int, is_dir: bool, path: bytes) -> None:
        self.action: Final = action
        self.written: Final = written
        self.is_dir: Final = is_dir
        self.path: Final = path

    def encode(self) -> bytes:
        """Return the value of `DELETION`."""
        kind = "dir" if self.is_dir else "key"
        return f"{self.action} {self.written} {kind} ".encode() + self.path


def read_deletion(record: bytes) -> Deletion | None:
    """Parse a record of `DELETION`.

    Its value is `ACTION WRITTEN KIND PATH`, such as `delete 1700000000000000000 dir /a/b`.
    """
    fields = value(record).split(b" ", 3)
    if len(fields) < 4 or fields[0] not in _DELETE_ACTIONS or not model.is_clean(fields[3]):
        return None
    try:
        written = _int64(fields[1])
    except ValueError:
        return None
    return Deletion(_DELETE_ACTIONS[fields[0]], written, fields[2] == b"dir", fields[3])


def read_sequence(record: bytes | None) -> int:
    """Parse the record of `SEQUENCE`. Return 0 unless it is a number padded to 20 digits."""
    name = b"" if record is None else value(record)
    return int(name) if len(name) == 20 and name.isdigit() and name.startswith(b"0") else 0


def _int64(text: bytes) -> int:
    number = int(text)
    if not -_INT64 <= number < _INT64:
        raise ValueError("the number is out of range")
    return number


def imported_puts(
    path: bytes, content: bytes | None, created: int, expiration: int
) -> list[tuple[bytes, bytes]]:
    """Return the v3 keys and values for a node of another store, to be put in one revision.

    `content` is None for a directory. Every directory but the root must be imported too. `created`
    is the createdIndex, or 0 for the revision of the puts, which is also a key's modifiedIndex.
    """
    metadata = Metadata(model.SET, created, expiration, 0).encode()
    if content is None:
        return [(DIRS + path, metadata)]
    if created or expiration:
        return [(path, content), (KEYS + path, metadata)]
    return [(path, content)]
