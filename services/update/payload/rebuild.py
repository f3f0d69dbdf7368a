"""Apply a difference: the new kernel image and the new root slot, from what this machine has.

The slot is made from its first block to its last. Blocks are copied from the old slot, or made of
two kinds of bytes that alternate: clusters of changed files, and the rest, mostly inodes and
directories, which is a patch of the old slot's rest.

Each is made at an even pace over the whole slot: changed files lie close together, and the disk
would wait for them after the processor has waited for the disk.
"""

from __future__ import annotations

import hashlib
import mmap
import os
import stat
from bisect import bisect_right
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from itertools import accumulate
from pathlib import Path
from tempfile import TemporaryFile
from typing import IO, Any
from uuid import UUID

from services.update.errors import DamagedError
from services.update.payload import kernel_image
from services.update.payload.hashtree import BLOCK, DIGEST, Verity
from services.update.payload.lz4 import Lz4
from services.update.payload.patches import Patches, Read
from services.update.payload.runs import Run
from services.update.payload.wire import PIECE, Reader, damaged, whole

Write = Callable[[bytes], object]

_AHEAD = 128 << 10
"""Bytes of an old file that are read at a time."""
_AT_ONCE = 128
"""Blocks that are given away together."""
MOST_EARLY = 5 << 20
"""Bytes of the runs, and of the rest, that may be made before their turn."""
_LARGEST_SLOT = 1 << 32
_MOST_KEPT = 32 << 20
_LARGEST_UKI = 256 << 20
KERNEL_PIECE = 8 << 20
"""`lz4 -l` packs so many bytes at a time."""
_MOST_PIECES = 64


@dataclass(frozen=True, slots=True)
class Old:
    """A release that is there.

    Attributes:
        slot: partition or file with its root slot.
        root: the same, mounted by itself and read-only: in the running `/`, `/etc` is covered.
        uki: its signed kernel image.
    """

    slot: Path
    root: Path
    uki: Path


@dataclass(frozen=True, slots=True)
class Head:
    """What a difference says of itself. Only the signed metadata makes it true."""

    old_root_hash: str
    verity: Verity
    uki_bytes: int
    uki_sha256: str
    cluster_level: int
    kernel_level: int

    @property
    def new_root_hash(self) -> str:
        """Of the slot that it makes."""
        return self.verity.root_hash

    @property
    def slot_bytes(self) -> int:
        """Of the slot that it makes, with its hash tree."""
        return self.verity.end

    @classmethod
    def parse(cls, raw: Mapping[str, Any]) -> Head:
        """Raises DamagedError."""
        try:
            old, new, uki = raw["old"], raw["new"], raw["uki"]
            root_hash, salt = str(new["root_hash"]), bytes.fromhex(new["salt"])
            if len(bytes.fromhex(root_hash)) != 32 or len(bytes.fromhex(old["root_hash"])) != 32:
                raise damaged("its head has no root hashes")
            blocks = whole(new["blocks"], "the slot's size", _LARGEST_SLOT // BLOCK)
            start = whole(new["start"], "the hash tree's place", blocks + 1)
            if blocks < 2 or start != blocks + 1:
                raise damaged("its head describes no root slot")
            return cls(
                old_root_hash=str(old["root_hash"]),
                verity=Verity(UUID(root_hash[:32]), blocks, start, root_hash, salt),
                uki_bytes=whole(uki["bytes"], "the kernel image's size", _LARGEST_UKI),
                uki_sha256=str(uki["sha256"]),
                cluster_level=whole(raw["clusters"]["level"], "a level", 12),
                kernel_level=whole(raw["kernel"]["level"], "a level", 12),
            )
        except (KeyError, TypeError, ValueError) as error:
            raise damaged("its head is not complete") from error


def head(difference: Path) -> Head:
    """What a difference is from and to.

    Raises:
        DamagedError: it is none.
        UnsupportedError: it has another form than this program knows.
    """
    with Reader(difference) as reader:
        return Head.parse(reader.head)


def rebuild_uki(difference: Path, old: Old, lz4: Lz4 | None = None) -> bytes:
    """The new kernel image, with its signature.

    The kernel within it is unpacked, patched and packed again in pieces; where it did not change,
    or could not be packed alike, the image is patched as it is. To spare memory, files without a
    name lie beside the difference for that time, of 40 MB together.

    Raises:
        DamagedError: it is not the one that the difference names.
        UnsupportedError: this machine lacks liblz4.
    """
    with ExitStack() as stack:
        reader = stack.enter_context(Reader(difference))
        file = stack.enter_context(_opened(old.uki))
        image = stack.enter_context(TemporaryFile(dir=difference.parent))
        about = Head.parse(reader.head)
        plan, streams = reader.part("uki")
        patches = Patches(streams)
        size = os.fstat(file).st_size
        try:
            pieces = [whole(one, "a piece", KERNEL_PIECE) for one in plan["pieces"]]
            before = whole(plan["before"], "the kernel's place", about.uki_bytes)
            after = whole(plan["after"], "the kernel's end", about.uki_bytes)
            table = [_place(one, size) for one in plan["old"]]
        except (KeyError, TypeError, ValueError) as error:
            raise damaged("its plan for the kernel image is not complete") from error
        if max(len(pieces), len(table)) > _MOST_PIECES:
            raise damaged("the kernel has too many pieces")
        start, end = (table[0][0] - 4, sum(table[-1])) if table else (size, size)
        image.writelines(patches.apply(_buffered(file, 0, start), before))
        if pieces:
            kernel = stack.enter_context(TemporaryFile(dir=difference.parent))
            lz4 = lz4 or Lz4()
            read = _unpacked(lz4, file, table, kernel)
            for length in pieces:
                _pack(lz4, patches.apply(read, length), length, image, about.kernel_level)
        image.writelines(patches.apply(_buffered(file, end, size), after))
        image.seek(0)
        made = image.read(about.uki_bytes + 1)
    if len(made) != about.uki_bytes or hashlib.sha256(made).hexdigest() != about.uki_sha256:
        raise DamagedError("the kernel image made from the difference is not the one it names")
    return made


def _place(raw: Sequence[object], size: int) -> tuple[int, int]:
    at, packed = raw
    return whole(at, "a piece's place", size), whole(packed, "a piece's length", size)


def _unpacked(lz4: Lz4, file: int, table: Sequence[tuple[int, int]], kernel: IO[bytes]) -> Read:
    """The old kernel, unpacked into a file; `table` has places and lengths of its pieces."""
    room, size = mmap.mmap(-1, KERNEL_PIECE), 0
    for at, packed in table:
        made = lz4.unpack(_exactly(file, at, packed), room, 0, KERNEL_PIECE)
        kernel.write(memoryview(room)[:made])
        size += made
    kernel.flush()
    return _buffered(kernel.fileno(), 0, size)


def _pack(lz4: Lz4, patched: Iterator[bytes], length: int, image: IO[bytes], level: int) -> None:
    """Pack a piece of the new kernel into the image. Pages that nothing touches cost nothing."""
    plain, packed, at = mmap.mmap(-1, KERNEL_PIECE), mmap.mmap(-1, 2 * KERNEL_PIECE), 0
    for piece in patched:
        plain[at : at + len(piece)] = piece
        at += len(piece)
    made = lz4.pack(plain, length, packed, 0, level)
    image.write(made.to_bytes(4, "little"))
    image.write(memoryview(packed)[:made])


def rebuild_slot(difference: Path, old: Old, write: Write, lz4: Lz4 | None = None) -> str:
    """Give every byte of the new slot, its hash tree included, to `write`, in order.

    Returns the root hash, which is the one in the head. It is known only at the end, and vouches
    for what is made. What is copied from the old slot is not hashed again: read the new one back.

    Raises:
        DamagedError: the difference is not whole, or not from this release.
        UnsupportedError: this machine lacks liblz4.
    """
    with ExitStack() as stack:
        reader = stack.enter_context(Reader(difference))
        slot = stack.enter_context(_opened(old.slot))
        about = Head.parse(reader.head)
        maker = _Maker(about, reader, slot, old.root, lz4 or Lz4())
        known = _leaves(old, slot, about.verity)
        leaves, size = bytearray(), about.verity.blocks * DIGEST
        for data, copied in maker.output():
            if copied is None or known is None:
                leaves += b"".join(about.verity.digests(data))
            else:
                leaves += known[copied * DIGEST : copied * DIGEST + len(data) // BLOCK * DIGEST]
            write(data)
        del leaves[size:]
    levels = about.verity.levels(bytes(leaves))
    found = next(about.verity.digests(levels[-1])).hex()
    if found != about.new_root_hash:
        raise DamagedError(
            "the root slot made from the difference is not the one it names",
            "the old slot or the difference is damaged",
        )
    for level in reversed(levels):
        write(level)
    return found


def _leaves(old: Old, slot: int, new: Verity) -> bytes | None:
    """The digests of all blocks of the old slot, out of its own hash tree; None where the new one
    has others for the same blocks."""
    with old.uki.open("rb") as image:
        verity = Verity.of_command_line(kernel_image.command_line(image))
    if verity.salt != new.salt:
        return None
    start = verity.start * BLOCK
    return verity.leaves(_exactly(slot, start, verity.end - start))


class _Maker:
    """Makes the blocks of a new slot, and the one between data and hash tree."""

    def __init__(self, about: Head, reader: Reader, slot: int, root: Path, lz4: Lz4) -> None:
        self._slot, self._root, self._lz4 = slot, root, lz4
        self._wanted, self._level = about.verity.start, about.cluster_level
        plan, files = reader.part("files")
        rest_plan, rest = reader.part("rest")
        try:
            runs = [Run.parse(one) for one in plan["runs"]]
            self._steps = _steps(rest_plan["steps"], self._wanted)
            kept = _pairs(rest_plan["kept"])
        except (KeyError, TypeError) as error:
            raise damaged("its plan for the root slot is not complete") from error
        made = sum(make for _, _, make in self._steps) * BLOCK
        size = made - sum(run.length for run in runs)
        behind = size - sum(run.before for run in runs)
        if behind < 0:
            raise damaged("its files are larger than their blocks")
        self._runs = _Feed(self._stored(runs, Patches(files)), made - size)
        self._rest = _Feed(Patches(rest).apply(_joined(list(self._kept(kept))), size), size)
        self._made = _Feed(self._alternating(runs, behind), made)

    def output(self) -> Iterator[tuple[bytes, int | None]]:
        """All blocks in their order, in pieces; with the first one's place in the old slot, where
        they are copied from there."""
        done = next_old = 0
        for skip, copy, make in self._steps:
            next_old += skip
            for copied, count in (True, copy), (False, make):
                for some in _portions(count, _AT_ONCE):
                    for feed in self._runs, self._rest:
                        feed.keep_pace(done / self._wanted)
                    if copied:
                        yield _exactly(self._slot, next_old * BLOCK, some * BLOCK), next_old
                        next_old += some
                    else:
                        yield self._made.take(some * BLOCK), None
                    done += some

    def _alternating(self, runs: Sequence[Run], behind: int) -> Iterator[bytes]:
        """The rest and the runs in their order; so many bytes of the rest lie behind the last."""
        for run in runs:
            yield from map(self._rest.take, _portions(run.before, PIECE))
            yield self._runs.take(run.length)
        yield from map(self._rest.take, _portions(behind, PIECE))

    def _stored(self, runs: Sequence[Run], patches: Patches) -> Iterator[bytes]:
        for run in runs:
            with self._old(run.base) as old:
                plain = b"".join(patches.apply(old, run.end - run.start, run.start))
            yield run.stored(plain, self._lz4, self._level)

    @contextmanager
    def _old(self, path: str) -> Iterator[Read]:
        if not path:
            yield _joined([])
            return
        with _opened_below(self._root, path) as number:
            yield _buffered(number, 0, os.fstat(number).st_size)

    def _kept(self, runs: Sequence[tuple[int, int]]) -> Iterator[tuple[Read, int, int]]:
        """Stretches of the old slot; they stay there until a patch asks for them."""
        if sum(count for _, count in runs) * BLOCK > _MOST_KEPT:
            raise damaged("it keeps too much of the old slot")
        read, at = partial(_exactly, self._slot), 0
        for gap, count in runs:
            at += gap
            yield read, at * BLOCK, count * BLOCK
            at += count


class _Feed:
    """Bytes that are made in pieces and taken in others, `size` in all."""

    def __init__(self, pieces: Iterator[bytes], size: int) -> None:
        self._pieces, self._size = pieces, size
        self._early: deque[bytes] = deque()
        self._made = self._taken = 0
        self._data, self._at = b"", 0

    def keep_pace(self, share: float) -> None:
        """Have that share of all made, as far as there is room to keep it."""
        while self._made < min(share * self._size, self._taken + MOST_EARLY):
            self._make()

    def take(self, length: int) -> bytes:
        """The next bytes, exactly so many."""
        parts = []
        self._taken += length
        while length:
            if self._at == len(self._data):
                if not self._early:
                    self._make()
                self._data, self._at = self._early.popleft(), 0
            part = self._data[self._at : self._at + length]
            self._at += len(part)
            length -= len(part)
            parts.append(part)
        return b"".join(parts)

    def _make(self) -> None:
        self._early.append(next(self._pieces))
        self._made += len(self._early[-1])


def _portions(total: int, most: int) -> Iterator[int]:
    return (min(most, total - done) for done in range(0, total, most))


def _joined(stretches: Sequence[tuple[Read, int, int]]) -> Read:
    """One after the other: each a source, where it begins there, and its length."""
    starts = [0, *accumulate(length for _, _, length in stretches)]

    def read(at: int, length: int) -> bytes:
        parts, end = [], at + length
        if at < 0 or end > starts[-1]:
            raise damaged("a patch reads beyond what is old")
        while at < end:
            number = bisect_right(starts, at) - 1
            source, first, _ = stretches[number]
            some = min(end, starts[number + 1]) - at
            parts.append(source(first + at - starts[number], some))
            at += some
        return b"".join(parts)

    return read


def _buffered(file: int, first: int, size: int) -> Read:
    """Bytes of an open file from `first` to `size`; those around the last ones are at hand."""
    data, start = b"", 0

    def read(at: int, length: int) -> bytes:
        nonlocal data, start
        at += first
        if at < first or at + length > size:
            raise damaged("a patch reads beyond what is old")
        if not start <= at <= at + length <= start + len(data):
            start = max(0, at - _AHEAD // 8)
            data = _exactly(file, start, min(size - start, max(_AHEAD, at + length - start)))
        return data[at - start : at - start + length]

    return read


def _exactly(file: int, at: int, length: int) -> bytes:
    if at < 0:
        raise damaged("it reads before what is old")
    data = os.pread(file, length, at)
    while len(data) < length:
        more = os.pread(file, length - len(data), at + len(data))
        if not more:
            raise DamagedError("the old release is shorter than the difference expects")
        data += more
    return data


@contextmanager
def _opened(path: Path) -> Iterator[int]:
    number = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        yield number
    finally:
        os.close(number)


@contextmanager
def _opened_below(root: Path, path: str) -> Iterator[int]:
    """A regular file below `root`, reached through directories alone."""
    names = path.split("/")
    if not all(names) or {".", ".."} & set(names) or "\0" in path:
        raise damaged(f"it names the old file {path!r:.80}")
    flags = os.O_RDONLY | os.O_CLOEXEC | os.O_NOFOLLOW | os.O_NONBLOCK
    with ExitStack() as stack:
        number = stack.enter_context(_opened(root))
        for name in names:
            try:
                number = os.open(name, flags, dir_fd=number)
            except OSError as error:
                raise DamagedError(f"the old release has no file {path}") from error
            stack.callback(os.close, number)
        if not stat.S_ISREG(os.fstat(number).st_mode):
            raise DamagedError(f"{path} of the old release is no file")
        yield number


def _pairs(raw: object) -> list[tuple[int, int]]:
    if not isinstance(raw, list) or len(raw) % 2:
        raise damaged("what it keeps")
    numbers = [whole(one, "a number of blocks") for one in raw]
    return list(zip(numbers[::2], numbers[1::2], strict=True))


def _steps(raw: object, blocks: int) -> list[tuple[int, int, int]]:
    """Blocks of the old slot to skip, blocks to copy, blocks to make: `blocks` in all."""
    if not isinstance(raw, list) or len(raw) % 3 or {type(one) for one in raw} - {int}:
        raise damaged("its steps")
    counts = raw[1::3] + raw[2::3]
    if min(counts, default=0) < 0 or max(map(abs, raw), default=0) > _LARGEST_SLOT:
        raise damaged("its steps")
    if sum(counts) != blocks:
        raise damaged(f"it makes {sum(counts)} blocks of a slot that has {blocks}")
    return list(zip(raw[::3], raw[1::3], raw[2::3], strict=True))
