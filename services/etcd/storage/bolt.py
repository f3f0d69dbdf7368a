"""A reader and a bulk writer for bbolt, the database format of upstream etcd.

`etcdctl snapshot save` produces this format, so snapshots are interchangeable with upstream's. A
file consists of 4096-byte pages: two copies of the meta page, a freelist, and B+ trees whose leaves
hold the sorted keys of a bucket. The root tree lists the buckets. Integers are little-endian. Trees
are built bottom-up from an iterator of sorted items, so the data need not fit into memory.

    page header     page u64 | flags u16 | element count u16 | overflow pages u32
    meta            magic u32 | version u32 | page size u32 | flags u32 | bucket |
                    freelist page u64 | page count u64 | transaction ID u64, then a checksum u64
    branch element  position u32 | key size u32 | child page u64
    leaf element    flags u32 | position u32 | key size u32 | value size u32
    bucket          root page u64 | sequence u64; if the root page is 0, a leaf page follows inline

A page's elements come first, and then their keys and values. `position` is the distance from an
element to its key.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import chain
from mmap import mmap
from struct import Struct
from typing import NamedTuple

from services.etcd.storage.errors import CorruptError

PAGE = 4096
_HEADER = Struct("<QHHI")
_META = Struct("<IIIIQQQQQ")
_CHECKSUM = Struct("<Q")
_BRANCH = Struct("<IIQ")
_LEAF = Struct("<IIII")
_BUCKET = Struct("<QQ")
_MAGIC = 0xED0CDAED
_VERSION = 2
_BRANCH_FLAG = 1
_LEAF_FLAG = 2
_META_FLAG = 4
_FREELIST_FLAG = 16
_IS_BUCKET = 1
_FIRST_DATA_PAGE = 3
_FREELIST_PAGE = 2
_MAX_DEPTH = 64

Item = tuple[bytes, bytes]


def _fnv1a(data: bytes) -> int:
    value = 0xCBF29CE484222325
    for byte in data:
        value = (value ^ byte) * 0x100000001B3 & 0xFFFFFFFFFFFFFFFF
    return value


class _Child(NamedTuple):
    """A reference to a written page, with the first key in that page."""

    key: bytes
    page: int


class BoltWriter:
    """A writer for a new database. Call `bucket` in order of bucket names, then `finish`.

    The `write(offset, data)` callback must support arbitrary offsets.
    """

    def __init__(self, write: Callable[[int, bytes], None]) -> None:
        self._write = write
        self._next = _FIRST_DATA_PAGE
        self._buckets: list[Item] = []

    def bucket(self, name: bytes, items: Iterable[Item]) -> Iterator[None]:
        """Write a bucket from items that are sorted by key.

        This generator yields after every item, so that the caller can interleave other work.
        """
        pages: list[_Child] = []
        rows: list[tuple[int, bytes, bytes]] = []  # The flags, key and value of each element.
        size = _HEADER.size
        for key, value in items:
            item_size = _LEAF.size + len(key) + len(value)
            if rows and size + item_size > PAGE:
                pages.append(self._leaf(rows))
                rows = []
                size = _HEADER.size
            rows.append((0, key, value))
            size += item_size
            yield
        if rows:
            pages.append(self._leaf(rows))
        if pages:
            self._buckets.append((name, _BUCKET.pack(self._root(pages), 0)))
        else:  # An empty bucket has no page of its own, only an inline leaf without elements.
            inline = _HEADER.pack(0, _LEAF_FLAG, 0, 0)
            self._buckets.append((name, _BUCKET.pack(0, 0) + inline))

    def finish(self) -> int:
        """Write the root, freelist and meta pages, and return the file size."""
        rows = [(_IS_BUCKET, name, value) for name, value in self._buckets]
        root = self._leaf(rows).page
        self._page(_FREELIST_PAGE, _FREELIST_FLAG, 0, b"")
        for txid in (0, 1):  # The meta pages are pages 0 and 1, so this is also the page number.
            body = _META.pack(_MAGIC, _VERSION, PAGE, 0, root, 0, _FREELIST_PAGE, self._next, txid)
            self._page(txid, _META_FLAG, 0, body + _CHECKSUM.pack(_fnv1a(body)))
        return self._next * PAGE

    def _root(self, pages: list[_Child]) -> int:
        while len(pages) > 1:
            pages = self._branches(pages)
        return pages[0].page

    def _branches(self, children: list[_Child]) -> list[_Child]:
        """Write the next level of the tree, and return its pages.

        A page takes two children even if their keys overflow it, so that each level is smaller.
        """
        out: list[_Child] = []
        group: list[_Child] = []
        size = _HEADER.size
        for child in children:
            item_size = _BRANCH.size + len(child.key)
            if len(group) >= 2 and size + item_size > PAGE:
                out.append(self._branch(group))
                group = []
                size = _HEADER.size
            group.append(child)
            size += item_size
        out.append(self._branch(group))
        return out

    def _branch(self, group: list[_Child]) -> _Child:
        at = _BRANCH.size * len(group)
        elements: list[bytes] = []
        for index, child in enumerate(group):
            elements.append(_BRANCH.pack(at - index * _BRANCH.size, len(child.key), child.page))
            at += len(child.key)
        body = b"".join(elements) + b"".join(child.key for child in group)
        return _Child(group[0].key, self._append(_BRANCH_FLAG, len(group), body))

    def _leaf(self, rows: list[tuple[int, bytes, bytes]]) -> _Child:
        at = _LEAF.size * len(rows)
        elements: list[bytes] = []
        data: list[bytes] = []
        for index, (flags, key, value) in enumerate(rows):
            elements.append(_LEAF.pack(flags, at - index * _LEAF.size, len(key), len(value)))
            data += (key, value)
            at += len(key) + len(value)
        page = self._append(_LEAF_FLAG, len(rows), b"".join(elements + data))
        return _Child(rows[0][1] if rows else b"", page)

    def _append(self, flag: int, count: int, body: bytes) -> int:
        page = self._next
        self._next += self._page(page, flag, count, body)
        return page

    def _page(self, page: int, flag: int, count: int, body: bytes) -> int:
        """Write a page and its overflow pages, and return the total number of pages."""
        pages = -(-(_HEADER.size + len(body)) // PAGE)  # rounded up
        data = _HEADER.pack(page, flag, count, pages - 1) + body
        self._write(page * PAGE, data.ljust(pages * PAGE, b"\0"))
        return pages


class BoltReader:
    """A reader for a database in bytes or a memory map. Methods raise CorruptError."""

    def __init__(self, data: bytes | mmap, name: str = "database") -> None:
        self._data = data
        self._name = name
        self._root, self.size = self._meta()

    def buckets(self) -> list[bytes]:
        """Return the sorted bucket names."""
        return [name for leaf in self._walk(self._root) for name, _ in leaf]

    def items(self, bucket: bytes) -> Iterator[Item]:
        """Yield the keys and values of a bucket in order. A missing bucket yields nothing."""
        return chain.from_iterable(self.leaves(bucket))

    def leaves(self, bucket: bytes, *, backwards: bool = False) -> Iterator[list[Item]]:
        """Yield a bucket's items page by page. `backwards` reverses only the order of the pages."""
        buckets = dict(chain.from_iterable(self._walk(self._root)))
        value = buckets.get(bucket)
        if value is None:
            return
        (root, _) = _BUCKET.unpack_from(value)
        if root:
            yield from self._walk(root, backwards)
        else:
            yield self._leaf(value[_BUCKET.size :], 0)

    def _meta(self) -> tuple[int, int]:
        """Return the root page and the database size from the newest valid meta page."""
        newest_txid = -1
        newest: tuple[int, int] | None = None
        for page in (0, 1):
            at = page * PAGE + _HEADER.size
            body = self._data[at : at + _META.size]
            if len(body) < _META.size:
                break
            magic, version, page_size, _, root, _, _, page_count, txid = _META.unpack(body)
            (checksum,) = _CHECKSUM.unpack_from(self._data, at + _META.size)
            valid = magic == _MAGIC and version == _VERSION and checksum == _fnv1a(body)
            if valid and page_size == PAGE and txid > newest_txid:
                newest_txid = txid
                newest = root, page_count * page_size
        if newest is None:
            raise CorruptError(
                self._name, 0, "not an etcd database, or both meta pages are corrupt"
            )
        return newest

    def _walk(self, page: int, backwards: bool = False, depth: int = 0) -> Iterator[list[Item]]:
        at = page * PAGE
        if at + _HEADER.size > len(self._data) or depth > _MAX_DEPTH:
            raise CorruptError(self._name, at, f"page {page} is missing")
        _, flag, count, overflow = _HEADER.unpack_from(self._data, at)
        body = self._data[at : at + (1 + overflow) * PAGE]
        if flag & _LEAF_FLAG:
            yield self._leaf(body, at)
        elif flag & _BRANCH_FLAG:
            for index in reversed(range(count)) if backwards else range(count):
                _, _, child = _BRANCH.unpack_from(body, _HEADER.size + index * _BRANCH.size)
                yield from self._walk(child, backwards, depth + 1)
        else:
            raise CorruptError(self._name, at, f"page {page} is neither a branch nor a leaf")

    def _leaf(self, body: bytes, at: int) -> list[Item]:
        """Return the items of the leaf page `body`. `at` is its offset in the file, for errors."""
        _, _, count, _ = _HEADER.unpack_from(body)
        page_size = len(body)
        offsets = range(_HEADER.size, _HEADER.size + count * _LEAF.size, _LEAF.size)
        if offsets.stop > page_size:
            raise CorruptError(self._name, at, "truncated page")
        elements = _LEAF.iter_unpack(body[offsets.start : offsets.stop])
        # An item that does not fit is left out here, and reported below.
        items = [
            (body[key_end - key_size : key_end], body[key_end : key_end + value_size])
            for offset, (_, position, key_size, value_size) in zip(offsets, elements, strict=True)
            if (key_end := offset + position + key_size) + value_size <= page_size
        ]
        if len(items) < count:
            raise CorruptError(self._name, at, "an item extends beyond its page")
        return items
