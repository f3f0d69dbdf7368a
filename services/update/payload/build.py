"""Make the difference between two releases, and try it before anybody gets it.

What the old release's own liblz4 makes of the changed files is compared with the new slot, block by
block: only what agrees is left to the machine, everything else is sent.
"""

from __future__ import annotations

import hashlib
import os
import re
import struct
from bisect import bisect_right
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import accumulate
from pathlib import Path

from services.update.errors import DamagedError, UpdateError
from services.update.payload import kernel_image
from services.update.payload.hashtree import BLOCK, Verity
from services.update.payload.lz4 import Clusters, Lz4, Packer
from services.update.payload.pack import Part, pack
from services.update.payload.rebuild import (
    KERNEL_PIECE,
    Old,
    rebuild_slot,
    rebuild_uki,
)
from services.update.payload.wire import PIECE

_KERNEL_LEVEL = 9
_KEPT_BLOCKS = (8 << 20) // BLOCK
"""Of the old slot, among which the rest is looked for. A month of updates takes 4.7 MB."""
_LEGACY = struct.pack("<I", 0x184C2102)
"""How `lz4 -l` begins, which packs kernels."""


class BuildError(UpdateError):
    """There is no difference between two releases."""


def build(old: Old, new: Old, target: Path, lz4: Lz4, clusters: Clusters | None = None) -> None:
    """Write the difference from `old` to `new`, after it was applied and the outcome compared.

    `lz4` is the old release's own: it is what its machines have.

    Raises:
        BuildError: a release is not whole, or the difference does not lead to the new one.
    """
    clusters = clusters or Clusters()
    before, after = _verity(old.uki), _verity(new.uki)
    uki = new.uki.read_bytes()
    head = {
        "old": {"root_hash": before.root_hash},
        "new": {
            "root_hash": after.root_hash,
            "salt": after.salt.hex(),
            "blocks": after.blocks,
            "start": after.start,
        },
        "uki": {"bytes": len(uki), "sha256": hashlib.sha256(uki).hexdigest()},
        "clusters": {name: getattr(clusters, name) for name in Clusters.__slots__},
        "kernel": {"level": _KERNEL_LEVEL},
    }
    files, rest = _slot(old, new, after, Packer(lz4, clusters))
    parts = {"uki": _uki(old.uki.read_bytes(), uki, lz4), "files": files, "rest": rest}
    draft = target.with_name(f".{target.name}.part")
    draft.write_bytes(pack(head, parts))
    try:
        compare(draft, old, new, lz4)
        os.replace(draft, target)
    finally:
        draft.unlink(missing_ok=True)


def compare(difference: Path, old: Old, new: Old, lz4: Lz4) -> None:
    """Apply a difference, and compare what it makes with `new`, byte by byte.

    Raises:
        BuildError: it does not lead there.
    """
    with new.slot.open("rb") as slot:

        def same(data: bytes) -> None:
            if slot.read(len(data)) != data:
                raise DamagedError("the root slot made from it is another one")

        try:
            uki = rebuild_uki(difference, old, lz4)
            rebuild_slot(difference, old, same, lz4)
        except UpdateError as error:
            raise BuildError(f"the difference does not work: {error.message}") from error
        if slot.read(1) or uki != new.uki.read_bytes():
            raise BuildError("the difference leads to another release")


def _verity(uki: Path) -> Verity:
    with uki.open("rb") as image:
        return Verity.of_command_line(kernel_image.command_line(image))


# The kernel image


@dataclass(frozen=True, slots=True)
class _Kernel:
    """The packed kernel in an image: where its pieces begin and end, and each of them unpacked."""

    start: int
    end: int
    table: tuple[tuple[int, int], ...]
    pieces: tuple[bytes, ...]


def _uki(old: bytes, new: bytes, lz4: Lz4) -> Part:
    part = Part()
    before, after = _kernel(old, lz4), _kernel(new, lz4)
    if before and after and before.pieces != after.pieces and _packs(new, after, lz4):
        part.plan = {
            "before": after.start,
            "after": len(new) - after.end,
            "old": [list(one) for one in before.table],
            "pieces": [len(one) for one in after.pieces],
        }
        part.patch(old[: before.start], new[: after.start])
        plain = b"".join(before.pieces)
        growth = sum(map(len, after.pieces)) - len(plain)  # its sections move by 2 MiB at once
        for number, piece in enumerate(after.pieces):
            part.patch(plain, piece, number * KERNEL_PIECE, growth)
        part.patch(old[before.end :], new[after.end :])
    else:
        part.plan = {"before": len(new), "after": 0, "old": [], "pieces": []}
        part.patch(old, new)
    return part


def _packs(image: bytes, kernel: _Kernel, lz4: Lz4) -> bool:
    """Whether liblz4 makes the same of the unpacked kernel."""
    room = bytearray(len(image))
    for (at, packed), piece in zip(kernel.table, kernel.pieces, strict=True):
        made = lz4.pack(bytearray(piece), len(piece), room, 0, _KERNEL_LEVEL)
        if room[:made] != image[at : at + packed]:
            return False
    return True


def _kernel(image: bytes, lz4: Lz4) -> _Kernel | None:
    start = image.find(_LEGACY) + len(_LEGACY)
    if start < len(_LEGACY):
        return None
    table: list[tuple[int, int]] = []
    pieces: list[bytes] = []
    at, room = start, bytearray(KERNEL_PIECE)
    while at + 4 < len(image) and (not pieces or len(pieces[-1]) == KERNEL_PIECE):
        (size,) = struct.unpack_from("<I", image, at)
        if not 0 < size <= len(image) - at - 4:
            break
        made = lz4.unpack(image[at + 4 : at + 4 + size], room, 0, KERNEL_PIECE)
        if not made:
            break
        table.append((at + 4, size))
        pieces.append(bytes(room[:made]))
        at += 4 + size
    return _Kernel(start, at, tuple(table), tuple(pieces)) if pieces else None


# The root slot


@dataclass(frozen=True, slots=True)
class _Changed:
    """A new or changed file, as it lies in the new slot."""

    place: int
    base: str
    old: bytes
    new: bytes
    tail_at: int
    blocks: tuple[bytes, ...]


def _slot(old: Old, new: Old, verity: Verity, packer: Packer) -> tuple[Part, Part]:
    old_blocks = _blocks(old.slot.read_bytes()[: _verity(old.uki).start * BLOCK])
    new_blocks = _blocks(new.slot.read_bytes()[: verity.start * BLOCK])
    if len(new_blocks) != verity.start:
        raise BuildError("the new root slot is shorter than its kernel image says")
    places: dict[bytes, list[int]] = {}
    for at, block in enumerate(new_blocks):
        places.setdefault(block, []).append(at)
    files = [
        _placed(one, packer, places) for one in _changed(_contents(old.root), _contents(new.root))
    ]
    files.sort(key=lambda one: (one.place, one.base))

    files_part, rest_part, tails = Part(), Part(), bytearray()
    for one in files:
        if one.tail_at < len(one.new):
            place = max(0, one.tail_at + len(one.old) - len(one.new))
            files_part.patch(one.old, one.new[one.tail_at :], place)
            tails += packer.tail(one.new[one.tail_at :])
    made: list[bytes] = []
    sources: list[tuple[int, int]] = [(2, 0)] * len(new_blocks)
    for one in files:
        if one.tail_at:
            files_part.patch(one.old, one.new[: one.tail_at], 0, len(one.new) - len(one.old))
        for number, block in enumerate(one.blocks, one.place):
            if number < len(new_blocks) and new_blocks[number] == block and sources[number][0] == 2:
                sources[number] = (1, len(made))
            made.append(block)
    files_part.plan = {
        "files": [[one.base, len(one.new), len(one.new) - one.tail_at] for one in files]
    }
    _reuse(old_blocks, new_blocks, sources)
    rest = [block for block, (source, _) in zip(new_blocks, sources, strict=True) if source == 2]
    packed = {block for one in files for block in _blocks_of(packer, one.old)}
    used = {at for source, at in sources if source == 0}
    unused = _runs(
        [(0, at) for at, block in enumerate(old_blocks) if at not in used and block not in packed]
    )
    kept = _affordable(unused)
    base = b"".join(b"".join(old_blocks[at : at + count]) for _, at, count in kept)
    rest_part.patch(base + bytes(tails), b"".join(rest))
    steps, expected = [], [0, 0, 0]
    for source, at, count in _runs(sources):
        steps += [source, at - expected[source] if source < 2 else 0, count]
        expected[source] = at + count
    gaps, end = [], 0
    for _, at, count in kept:
        gaps += [at - end, count]
        end = at + count
    rest_part.plan = {"steps": steps, "kept": gaps, "rest": len(rest)}
    return files_part, rest_part


def _affordable(runs: Sequence[tuple[int, int, int]]) -> list[tuple[int, int, int]]:
    """The shortest runs that are worth a search: those are inodes, long ones removed files."""
    by_length = sorted(runs, key=lambda run: run[2])
    totals = list(accumulate(count for _, _, count in by_length))
    return sorted(by_length[: bisect_right(totals, _KEPT_BLOCKS)])


def _reuse(old: Sequence[bytes], new: Sequence[bytes], sources: list[tuple[int, int]]) -> None:
    """Take from the old slot what it has, in long runs, and number the rest."""
    places = {block: at for at, block in reversed(list(enumerate(old)))}
    last, rest = -2, 0
    for at, block in enumerate(new):
        if sources[at][0] == 1:
            last = -2
        elif last >= 0 and old[last + 1 : last + 2] == [block]:
            last += 1
            sources[at] = (0, last)
        elif block in places:
            last = places[block]
            sources[at] = (0, last)
        else:
            sources[at] = (2, rest)
            rest, last = rest + 1, -2


def _placed(
    file: tuple[str, bytes, bytes], packer: Packer, places: Mapping[bytes, Sequence[int]]
) -> _Changed:
    """Find a file in the new slot, by those of its blocks that are there once."""
    base, old, new = file
    blocks = _blocks_of(packer, new)
    tail_at = packer.tail_at
    found = Counter(
        places[block][0] - at for at, block in enumerate(blocks) if len(places.get(block, ())) == 1
    )
    place = min(found, key=lambda at: (-found[at], at)) if found else 0
    return _Changed(max(0, place), base, old, new, tail_at, tuple(blocks))


def _blocks_of(packer: Packer, data: bytes) -> list[bytes]:
    pieces = (data[at : at + PIECE] for at in range(0, len(data), PIECE))
    return _blocks(b"".join(packer.blocks(pieces, len(data))))


def _contents(root: Path) -> dict[str, bytes]:
    """All files of a tree."""
    found = {}
    for directory, _, names in os.walk(root):
        for name in names:
            path = Path(directory, name)
            if path.is_file() and not path.is_symlink():
                found[os.fspath(path.relative_to(root))] = path.read_bytes()
    return found


def _changed(
    old: Mapping[str, bytes], new: Mapping[str, bytes]
) -> Iterable[tuple[str, bytes, bytes]]:
    """(old path to start from or "", old bytes, new bytes): numbers in names may have moved on."""
    have = {hashlib.sha256(data).digest() for data in old.values()}
    alike = {re.sub(r"\d+", "#", path): path for path in sorted(old)}
    for path, data in sorted(new.items()):
        if data and hashlib.sha256(data).digest() not in have:
            base = path if path in old else alike.get(re.sub(r"\d+", "#", path), "")
            yield base, old.get(base, b""), data


def _blocks(data: bytes) -> list[bytes]:
    return [data[at : at + BLOCK] for at in range(0, len(data), BLOCK)]


def _runs(places: Iterable[tuple[int, int]]) -> list[tuple[int, int, int]]:
    """(source, block)… as (source, first block, count)…"""
    found: list[tuple[int, int, int]] = []
    for source, at in places:
        if found and found[-1][0] == source and sum(found[-1][1:]) == at:
            found[-1] = (source, found[-1][1], found[-1][2] + 1)
        else:
            found.append((source, at, 1))
    return found
