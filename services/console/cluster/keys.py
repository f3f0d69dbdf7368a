"""Lists keys as folders, and changes a key only if nobody else has changed it meanwhile."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Sequence
from contextlib import aclosing
from typing import Any

from services.console.cluster import text
from services.console.cluster.permissions import Range
from services.etcd.client import Client, Compare, Delete, Get, KeyValue, Put, Txn
from services.etcd.client.ops import prefix_end
from services.lib.errors import StrakeError

Json = dict[str, Any]

PAGE_SIZE = 50
_BATCH = 200
_PREVIEW_LENGTH = 80
_PREVIEW_BATCH = 5
_PREVIEW_BUDGET = 1 << 20
"""etcd sends only whole values. After this many bytes, the other keys of a page get no preview."""
_SECRETS = b"/strake/fleet/"
"""fleet keeps secrets here, so these values appear only when the user asks for them."""


class ConflictError(StrakeError):
    """A key is no longer what the user saw."""


async def listing(etcd: Client, prefix: bytes, ranges: Sequence[Range], start: bytes) -> Json:
    """Return a page of the keys and folders that have a prefix, from the key `start` on.

    A folder stands for all keys that share the text up to the next slash. Its keys are skipped and
    not read, so the number of requests does not depend on the size of the store. `ranges` are the
    parts of the prefix that the user may read.
    """
    total = 0
    revision = 0  # The first response fixes the revision of all later requests.
    for key_range in ranges:
        counted = await etcd.kv.do(Get(*key_range, count_only=True, revision=revision))
        total += counted.count
        revision = revision or counted.header.revision
    entries: dict[bytes, Json] = {}
    next_page_start = None
    async with aclosing(_scan(etcd, prefix, ranges, start, revision)) as scan:
        async for kv, count in scan:
            folder = _folder(prefix, kv.key)
            name = folder or kv.key
            if name not in entries and len(entries) == PAGE_SIZE:
                next_page_start = text.show_key(kv.key)
                break
            if folder:
                folder_row = entries.setdefault(name, {"key": text.show_key(name), "keys": 0})
                folder_row["keys"] += count
            else:
                entries[name] = _metadata(kv)
    await _add_previews(etcd, entries, revision)
    return {
        "entries": list(entries.values()),
        "next": next_page_start,
        "total": total,
        "revision": revision,
        "partial": list(ranges) != [Range.under(prefix)],
    }


async def _add_previews(etcd: Client, entries: dict[bytes, Json], revision: int) -> None:
    leaves = [key for key, row in entries.items() if "keys" not in row]
    to_preview = [key for key in leaves if not key.startswith(_SECRETS)]
    async for kv in _values(etcd, to_preview, revision):
        value, encoding = text.show_value(kv.value)
        preview = value[:_PREVIEW_LENGTH]
        if len(value) > _PREVIEW_LENGTH:
            preview += "…"
        entries[kv.key] |= {"size": len(kv.value), "preview": preview if encoding == "text" else ""}


async def _scan(
    etcd: Client, prefix: bytes, ranges: Sequence[Range], start: bytes, revision: int
) -> AsyncGenerator[tuple[KeyValue, int]]:
    """Yield keys, each with the number of keys that it stands for.

    If a batch ends inside a folder, the next batch starts after that folder. The batch's last key
    is then yielded again, with the number of keys that were skipped. etcd counts all keys from a
    batch's start to the end of the range, so that number is the keys that the earlier batch left
    unread, less the count of the next batch.
    """
    for key_range in ranges:
        position = max(start, key_range.start)
        unread = 0
        last: KeyValue | None = None
        while key_range.ends_after(position):
            get = Get(position, key_range.end, limit=_BATCH, keys_only=True, revision=revision)
            batch = await etcd.kv.do(get)
            if last and unread > batch.count:
                skipped = unread - batch.count
                yield last, skipped
            for kv in batch.kvs:
                yield kv, 1
            unread = batch.count - len(batch.kvs)
            if not batch.more:
                break
            last = batch.kvs[-1]
            folder = _folder(prefix, last.key)
            position = prefix_end(folder) if folder else last.key + b"\0"
        if last and unread:  # The range has ended inside the folder that was skipped.
            yield last, unread


async def _values(etcd: Client, keys: Sequence[bytes], revision: int) -> AsyncIterator[KeyValue]:
    budget = _PREVIEW_BUDGET
    for first in range(0, len(keys), _PREVIEW_BATCH):
        batch = keys[first : first + _PREVIEW_BATCH]
        for response in await asyncio.gather(
            *(etcd.kv.get(key, revision=revision) for key in batch)
        ):
            budget -= len(response.kvs[0].value)
            yield response.kvs[0]
        if budget < 0:
            return


def _folder(prefix: bytes, key: bytes) -> bytes:
    """Return the folder below `prefix` that a key is in, or b""."""
    slash = key.find(b"/", len(prefix))
    return key[: slash + 1] if slash >= 0 else b""


def _metadata(kv: KeyValue) -> Json:
    return {
        "key": text.show_key(kv.key),
        "version": kv.version,
        "revision": kv.mod_revision,
        "lease": f"{kv.lease:x}" if kv.lease else None,
    }


async def read(etcd: Client, key: bytes) -> Json:
    """Return a key with its value. Raises ConflictError if it does not exist."""
    if (kv := (await etcd.kv.get(key)).first) is None:
        raise ConflictError("the key no longer exists")
    value, encoding = text.show_value(kv.value)
    return _metadata(kv) | {"value": value, "encoding": encoding, "size": len(kv.value)}


async def write(etcd: Client, key: bytes, value: bytes, revision: int) -> None:
    """Replace a key that was last changed at `revision`, or create it for 0. Its lease stays."""
    if not key:
        raise text.InputError("the key is empty")
    put = Put(key, value, ignore_lease=bool(revision))
    txn = Txn().when(Compare.mod_revision(key).equals(revision)).then(put)
    if not (await etcd.kv.do(txn)).succeeded:
        if not revision:
            raise ConflictError("the key already exists", "edit it instead")
        raise ConflictError(
            "the key was changed or deleted while you edited it, so nothing was saved",
            "copy your text, and open the key again",
        )


async def delete(etcd: Client, key: bytes, revision: int, *, folder: bool) -> None:
    """Delete a key or a folder, unless anything in it was written after `revision`."""
    if not key or (folder and not key.endswith(b"/")):
        raise text.InputError("only a key or a folder can be deleted")
    end = prefix_end(key) if folder else b""
    txn = Txn().when(Compare.mod_revision(key, end).less(revision + 1)).then(Delete(key, end))
    if not (await etcd.kv.do(txn)).succeeded:
        what = "a key in the folder" if folder else "the key"
        raise ConflictError(f"{what} has just changed, so nothing was deleted", "look at it again")
