"""The v3 keys that hold what v2 needs beyond a key's value."""

from __future__ import annotations

from typing import Final

PREFIX: Final = b"~etcd-v2/"
KEYS: Final = PREFIX + b"key"
DIRS: Final = PREFIX + b"dir"


def imported_puts(
    path: bytes, value: bytes | None, created: int, expiration: int
) -> list[tuple[bytes, bytes]]:
    """Return the v3 keys and values for a node of another store, to be put in one revision.

    `value` is None for a directory. Every directory but the root must be imported too. `created` is
    the createdIndex, or 0 for the revision of the puts, which is also a key's modifiedIndex.
    """
    metadata = b"set %d %d 0" % (created, expiration)
    if value is None:
        return [(DIRS + path, metadata)]
    return [(path, value), (KEYS + path, metadata)] if created or expiration else [(path, value)]
