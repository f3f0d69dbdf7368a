"""Derives v2 events from the history of the MVCC store.

A v2 write yields one event, or none if it is a refresh. A v3 transaction yields one for each key.
"""

from __future__ import annotations

from collections.abc import Sequence

from services.etcd.mvcc.keyspace import Keyspace
from services.etcd.mvcc.record import key_of
from services.etcd.mvcc.tombstone import Tombstone
from services.etcd.v2.store.layout import (
    DELETION,
    DIRS,
    KEYS,
    SILENT,
    Deletion,
    read_deletion,
    read_metadata,
)
from services.etcd.v2.store.model import (
    COMPARE_AND_DELETE,
    DELETE,
    EXPIRE,
    SET,
    UPDATE,
    Event,
    Node,
    along,
    is_clean,
)
from services.etcd.v2.store.tree import Tree, set_ttl


def event_at(
    keyspace: Keyspace, revision: int, action: str, path: bytes, is_dir: bool, when: int
) -> Event | None:
    """Describe a write to one node, with TTLs as of `when`. Return None if the node is absent."""
    before = Tree(keyspace, revision - 1)
    if action in (DELETE, COMPARE_AND_DELETE):
        previous = before.directory(path) if is_dir else before.key(path)
        node = None if previous is None else Node(path, None, is_dir, revision, previous.created)
    elif is_dir:
        previous = before.directory(path) if action == UPDATE else before.key(path)
        node = Tree(keyspace, revision).directory(path)
    else:
        previous = before.key(path)
        node = Tree(keyspace, revision).key(path)
    if node is None:
        return None
    node.modified = revision
    set_ttl(node, when)
    if previous is not None:
        set_ttl(previous, when)
    return Event(action, node, previous, revision)


def events_of(keyspace: Keyspace, revision: int, records: Sequence[bytes], now: int) -> list[Event]:
    """Return the events of a revision, given all the records that it wrote."""
    changed = {key_of(record): record for record in records}
    marker = changed.get(DELETION)
    deletion = None if marker is None or isinstance(marker, Tombstone) else read_deletion(marker)
    events: list[Event] = []

    removed = _removed_directories(Tree(keyspace, revision), changed, deletion)
    for path in sorted(removed):
        if not _is_below(path, removed):
            events += _deleted(keyspace, revision, path, changed, deletion, now, is_dir=True)

    for count, (key, record) in enumerate(changed.items(), 1):
        if count % 500 == 0:
            keyspace.pause()
        is_dir = key.startswith(DIRS)
        path = key[len(DIRS) :] if is_dir else key
        if not is_clean(path):
            continue  # This includes `KEYS + path`, which is all that the refresh of a key writes.
        if not isinstance(record, Tombstone):
            events += _written(keyspace, revision, path, is_dir, changed, now)
            continue
        if is_dir or _is_below(path, removed):
            continue  # The removed directories were reported above.
        replaced_by_directory = _put_record(changed, DIRS + path) is not None
        if not replaced_by_directory:
            events += _deleted(keyspace, revision, path, changed, deletion, now, is_dir=False)
    return events


def _put_record(changed: dict[bytes, bytes], key: bytes) -> bytes | None:
    """Return the record that the revision put at `key`, or None if it did not put one."""
    record = changed.get(key)
    return None if isinstance(record, Tombstone) else record


def _removed_directories(
    after: Tree, changed: dict[bytes, bytes], deletion: Deletion | None
) -> set[bytes]:
    """Return the directories that the revision removed.

    One that only its contents imply has no key under `DIRS`, so only `deletion` names it.
    """
    paths = {key[len(DIRS) :] for key in changed if key.startswith(DIRS)}
    if deletion is not None and deletion.is_dir:
        paths.add(deletion.path)
    return {path for path in paths if is_clean(path) and after.directory(path) is None}


def _is_below(path: bytes, directories: set[bytes]) -> bool:
    return len(directories) > 0 and any(match != path for match in along(path, directories))


def _written(
    keyspace: Keyspace,
    revision: int,
    path: bytes,
    is_dir: bool,
    changed: dict[bytes, bytes],
    now: int,
) -> list[Event]:
    """Return the event of a put, if watches are to see it.

    The action and the time come from the metadata that was put in the same revision. A key that
    was put always has an event, which is a `set` unless the metadata names another visible action.
    """
    stored = _put_record(changed, (DIRS if is_dir else KEYS) + path)
    metadata = None if stored is None else read_metadata(stored)
    if is_dir and (metadata is None or metadata.action == SILENT):
        return []
    action = SET if metadata is None or metadata.action == SILENT else metadata.action
    written_at = 0 if metadata is None else metadata.written
    event = event_at(keyspace, revision, action, path, is_dir, written_at or now)
    if event is None:
        return []
    return [event if written_at else _with_live_previous(event)]


def _deleted(
    keyspace: Keyspace,
    revision: int,
    path: bytes,
    changed: dict[bytes, bytes],
    deletion: Deletion | None,
    now: int,
    *,
    is_dir: bool,
) -> list[Event]:
    """Return the event of a removal: by a v2 request (`deletion`), by expiry, or by a v3 client."""
    if deletion is not None and deletion.path == path:
        event = event_at(keyspace, revision, deletion.action, path, is_dir, deletion.written)
        return [] if event is None else [event]
    event = event_at(keyspace, revision, DELETE, path, is_dir, now)
    if event is None or event.previous is None:
        return []
    # An expiry must work on a full store, which accepts no puts. It is recognised by deleting a
    # node that has a TTL together with its metadata, without recording a `Deletion`.
    if event.previous.expiration and (is_dir or KEYS + path in changed):
        event.previous.ttl = 0
        return [Event(EXPIRE, event.node, event.previous, revision)]
    return [_with_live_previous(event)]


def _with_live_previous(event: Event) -> Event:
    """Correct an event whose time was not recorded: the previous node had not expired then."""
    if event.previous is not None and event.previous.expiration:
        event.previous.ttl = max(event.previous.ttl, 1)
    return event
