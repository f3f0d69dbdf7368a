"""Compares the keys and directories of a source with a cluster, and writes the missing ones.

Each node is one guarded transaction. It gets a revision of its own, as v2 watchers expect, and it
never replaces a value that the comparison has not seen. The cluster is the only record of progress.

In the cluster, a key's value is at the v3 key that equals its path, and its TTL is at `layout.KEYS`
plus the path. A directory is *explicit* if it has a v3 key at `layout.DIRS` plus its path.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field

from services.etcd.client import Client, Compare, Get, KeyValue, Put, ServerError, Txn
from services.etcd.client.ops import prefix_end
from services.etcd.mvcc.record import first_version, varint
from services.etcd.v2.migrate.errors import MigrationError
from services.etcd.v2.migrate.source import listed
from services.etcd.v2.migrate.tree import Tree, walk
from services.etcd.v2.store import layout

_CONCURRENCY = 32
_PAGE = 500
_IN_ORDER_NAME = re.compile(rb"0[0-9]{19}")


@dataclass(frozen=True, slots=True)
class Item:
    """A key, or a directory if `value` is None. Times are in nanoseconds, and 0 means never."""

    path: bytes
    value: bytes | None
    created: int
    """The createdIndex in the source."""
    expiration: int
    deadline: int
    """When the item expires, by itself or with a directory above it."""
    expiring_parent: bytes
    """The nearest directory above that has a TTL, or b""."""

    @property
    def name(self) -> bytes:
        """The last segment of the path."""
        return self.path.rpartition(b"/")[2]

    @property
    def metadata_key(self) -> bytes:
        """The v3 key that holds the item's expiration, if it has one."""
        return (layout.DIRS if self.value is None else layout.KEYS) + self.path

    def puts(self) -> list[tuple[bytes, bytes]]:
        """Return the v3 keys and values that store the item. The first key identifies it."""
        return layout.imported_puts(self.path, self.value, 0, self.expiration)

    def has_expired(self, now: int) -> bool:
        """Return whether the item's time is over."""
        return 0 < self.deadline <= now


@dataclass(slots=True)
class Stored:
    """What the cluster has at the paths of some items."""

    pairs: dict[bytes, KeyValue] = field(default_factory=dict)
    directories: set[bytes] = field(default_factory=set)
    """The paths that have something below them, or are explicit directories."""

    def expires(self, item: Item) -> bool:
        """Return whether the cluster's node in the place of an item has a TTL."""
        pair = self.pairs.get(item.metadata_key)
        if pair is None:
            return False
        key = self.pairs.get(item.path)
        if key is not None and pair.mod_revision < key.mod_revision:
            return False  # the metadata belongs to an earlier version of the key
        # `read_metadata` takes a record of the store, so wrap the pair in one.
        record = first_version(pair.key, varint(1), pair.value, lease=0)
        metadata = layout.read_metadata(record)
        return metadata is not None and metadata.expiration != 0


@dataclass(slots=True)
class Plan:
    """The items, by how they relate to the cluster's contents."""

    missing: list[Item] = field(default_factory=list)
    present: list[Item] = field(default_factory=list)
    different: list[Item] = field(default_factory=list)
    """Items that have another value in the cluster, or a TTL on only one side."""
    blocked: list[Item] = field(default_factory=list)
    """Keys where the cluster has a directory, and the reverse."""


def items_of(tree: Tree) -> list[Item]:
    """Return the users' keys and directories, oldest first."""
    items: dict[bytes, Item] = {}
    for parts, node in walk(tree.children()[b"1"]):  # a `Tree` has the keys below /1
        path = b"/" + b"/".join(parts)
        deadline = node.expiration
        expiring_parent = b""
        parent = items.get(path.rpartition(b"/")[0])
        if parent is not None and parent.deadline:
            deadline = min(deadline or parent.deadline, parent.deadline)
            expiring_parent = parent.path if parent.expiration else parent.expiring_parent
        value = node.value if node.children is None else None
        items[path] = Item(path, value, node.created, node.expiration, deadline, expiring_parent)
    return sorted(items.values(), key=lambda item: (item.created, item.path))


def compare(items: Iterable[Item], stored: Stored) -> Plan:
    """Sort the items by what the cluster has in their place."""
    plan = Plan()
    for item in items:
        _list_for(item, stored, plan).append(item)
    return plan


def _list_for(item: Item, stored: Stored, plan: Plan) -> list[Item]:
    stored_key = stored.pairs.get(item.path)
    stored_is_directory = item.path in stored.directories
    same_lifetime = stored.expires(item) == bool(item.expiration)
    if item.value is not None and stored_key:
        return plan.present if stored_key.value == item.value and same_lifetime else plan.different
    if item.value is not None:
        return plan.blocked if stored_is_directory else plan.missing
    if stored_key:
        return plan.blocked
    if stored_is_directory and not same_lifetime:
        return plan.different
    return plan.present if item.metadata_key in stored.pairs else plan.missing


def unverified(items: Iterable[Item], stored: Stored) -> list[Item]:
    """Return the items that the cluster does not hold exactly as they were written."""
    values = {key: pair.value for key, pair in stored.pairs.items()}
    return [item for item in items if any(values.get(k) != v for k, v in item.puts())]


async def read(etcd: Client, items: Sequence[Item]) -> Stored:
    """Read what the cluster has in the place of the items, at one revision."""
    wanted = {key for item in items for key in (item.path, item.metadata_key)}
    stored = Stored()
    revision = 0
    for prefix in (b"", layout.DIRS, layout.KEYS):
        start = prefix + b"/"
        end = prefix_end(prefix + b"/")
        more = True
        while more:
            page = await etcd.kv.do(Get(start, end, limit=_PAGE, revision=revision))
            revision = revision or page.header.revision
            more = page.more
            for pair in page.kvs:
                start = pair.key + b"\0"
                if pair.key in wanted:
                    stored.pairs[pair.key] = pair
                stored.directories.update(_implied_directories(pair.key, prefix))
    return stored


def _implied_directories(key: bytes, prefix: bytes) -> list[bytes]:
    """Return the v2 directories whose existence follows from a v3 key with this prefix."""
    path = key.removeprefix(prefix)
    directories = [path] if prefix == layout.DIRS else []
    if prefix != layout.KEYS:
        while path := path.rpartition(b"/")[0]:
            directories.append(path)
    return directories


async def reserve_in_order_names(etcd: Client, items: Iterable[Item]) -> None:
    """Make the names of future in-order keys sort after the imported ones."""
    highest = max((i.name for i in items if _IN_ORDER_NAME.fullmatch(i.name)), default=b"")
    if highest:  # Names have one length, so they compare as their numbers do.
        key = layout.SEQUENCE
        put = Put(layout.SEQUENCE, highest)
        # A comparison of the value fails if the key is absent, so that case needs its own.
        if_absent = Txn().when(Compare.version(key).equals(0)).then(put)
        txn = Txn().when(Compare.value(key).less(highest)).then(put).otherwise(if_absent)
        await etcd.kv.do(txn, repeatable=True)


async def write(
    etcd: Client, items: Sequence[Item], stored: Stored, written: Callable[[], None]
) -> None:
    """Write the items, and call `written` after each. Raises MigrationError or EtcdError."""
    # A directory with a TTL precedes its contents, whose transactions require it.
    for item in sorted((i for i in items if _is_expiring_directory(i)), key=lambda i: i.path):
        await _write_one(etcd, item, stored)
        written()
    pending = (item for item in items if not _is_expiring_directory(item))

    async def work() -> None:  # All workers draw from the one generator.
        for item in pending:
            await _write_one(etcd, item, stored)
            written()

    try:
        async with asyncio.TaskGroup() as group:
            for _ in range(_CONCURRENCY):
                group.create_task(work())
    except ExceptionGroup as errors:
        raise errors.exceptions[0] from None


def _is_expiring_directory(item: Item) -> bool:
    return item.value is None and item.expiration != 0


async def _write_one(etcd: Client, item: Item, stored: Stored) -> None:
    """Write an item, unless its key has changed since it was read. Verification finds that out."""
    puts = item.puts()
    identifying_key, _ = puts[0]
    seen = stored.pairs.get(identifying_key)
    txn = Txn().when(Compare.mod_revision(identifying_key).equals(seen.mod_revision if seen else 0))
    if item.expiring_parent:  # Without this, the item would outlive a directory that just expired.
        txn = txn.when(Compare.version(layout.DIRS + item.expiring_parent).greater(0))
    try:
        await etcd.kv.do(txn.then(*(Put(key, value) for key, value in puts)), repeatable=True)
    except ServerError as error:
        is_large = "large" in error.message
        hint = "raise --max-request-bytes on the members" if is_large else error.hint
        raise MigrationError(
            f"cannot write {listed([item.path])}: {error.message}", hint
        ) from error
