"""Tests of block-level updates: correctness, download size, and resuming after an interruption."""

from __future__ import annotations

import hashlib
import io
import random
import tracemalloc
from collections.abc import Iterator
from pathlib import Path
from uuid import UUID

import pytest

from services.lib.disk import verity as dm_verity
from services.lib.disk.verity import BLOCK
from services.update.delta import blocks, hashtree
from services.update.delta.blocks import BlockSources
from services.update.delta.hashtree import VerityParams
from services.update.errors import IntegrityError

SALT = bytes(range(32))
COUNT = 700


def slot(directory: Path, content: list[bytes]) -> tuple[VerityParams, bytes]:
    path = directory / "slot"
    path.write_bytes(b"".join(content))
    made = dm_verity.append(path, SALT, UUID(int=5))
    params = VerityParams(
        made.partition_uuid, made.data_blocks, made.hash_start, made.root_hash, SALT
    )
    return params, path.read_bytes()


def content(seed: int, count: int = COUNT) -> list[bytes]:
    rng = random.Random(seed)
    return [rng.randbytes(BLOCK) for _ in range(count)]


class Server:
    """A fake server that sends ranges of a slot in odd-sized chunks and counts the bytes."""

    def __init__(self, data: bytes) -> None:
        self.data = data
        self.sent = 0

    def __call__(self, start: int, length: int) -> Iterator[bytes]:
        for at in range(start, start + length, 5000):
            chunk = self.data[at : min(at + 5000, start + length)]
            self.sent += len(chunk)
            yield chunk


class Failing(io.BytesIO):
    """A file that simulates a power failure after `left` writes."""

    left = 1 << 30

    def write(self, data: bytes) -> int:  # type: ignore[override]
        self.left -= 1
        if self.left < 0:
            raise OSError("power failure")
        return super().write(data)


def update(
    params: VerityParams,
    server: Server,
    old: bytes,
    target: io.BytesIO,
    old_blocks: int = COUNT,
    fetched: io.BytesIO | None = None,
) -> None:
    local = BlockSources(io.BytesIO(old), old_blocks, io.BytesIO() if fetched is None else fetched)
    plan = blocks.plan(params, server, local, target)
    before = target.getvalue()
    blocks.download_missing(plan, server, local, lambda _done, _all: None)
    assert target.getvalue() == before
    blocks.write(plan, local, target)


@pytest.mark.parametrize("changed", [0, 1, 40, COUNT])
def test_only_missing_blocks_are_downloaded(tmp_path: Path, changed: int) -> None:
    before, after = content(1), content(2)
    new = [after[at] if at % COUNT < changed else before[COUNT - 1 - at] for at in range(COUNT)]
    params, image = slot(tmp_path, new)
    server, target = Server(image), io.BytesIO()
    update(params, server, b"".join(before), target)
    assert target.getvalue() == image
    tree = len(image) - COUNT * BLOCK
    assert server.sent == tree + changed * BLOCK
    hashtree.check(target, params, hashlib.sha256(image).hexdigest())


@pytest.mark.parametrize("seed", range(10))
def test_every_copy_of_a_local_block_is_reused(tmp_path, seed):
    rng, kinds = random.Random(seed), content(seed, 60)
    old, inactive, new = (rng.choices(kinds, k=count) for count in (40, 200, 200))
    params, image = slot(tmp_path, new)
    local = BlockSources(io.BytesIO(b"".join(old)), len(old), io.BytesIO())
    target = io.BytesIO(b"".join(inactive))
    plan = blocks.plan(params, Server(image), local, target)
    lacking = [
        block != there and block not in old for block, there in zip(new, inactive, strict=True)
    ]
    assert [source == blocks._MISSING for source in plan.sources] == lacking
    update(params, Server(image), b"".join(old), target, len(old))
    assert target.getvalue() == image


@pytest.mark.costly
def test_a_large_slot_fits_into_the_agents_memory(tmp_path):
    count = 20_000
    params, image = slot(tmp_path, content(8, count))
    local = BlockSources(io.BytesIO(), 0, io.BytesIO())
    tracemalloc.start()
    try:
        blocks.plan(params, Server(image), local, io.BytesIO())
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak / (count * BLOCK) < 40 / 1024


@pytest.mark.parametrize("while_fetching", [True, False], ids=["fetching", "writing"])
def test_interrupted_update_resumes(tmp_path: Path, while_fetching: bool) -> None:
    """Downloaded blocks are reused, whether they are in the cache or already in the slot."""
    params, image = slot(tmp_path, content(3))
    target, fetched = Failing(), Failing()
    fetched.left, target.left = (500, 1) if while_fetching else (COUNT, 2)
    with pytest.raises(OSError, match="power failure"):
        update(params, Server(image), b"", target, 0, fetched)
    fetched.left = target.left = 1 << 30
    server = Server(image)
    update(params, server, b"", target, 0, fetched)
    assert target.getvalue() == image
    assert server.sent == len(image) - (500 if while_fetching else COUNT) * BLOCK


def test_cache_of_another_release_is_discarded(tmp_path: Path) -> None:
    fetched = io.BytesIO(b"".join(content(7, 30)))
    params, image = slot(tmp_path, content(3))
    update(params, Server(image), b"", io.BytesIO(), 0, fetched)
    assert len(fetched.getvalue()) == COUNT * BLOCK


@pytest.mark.parametrize(
    ("at", "what"),
    [(3 * BLOCK + 7, "block 3 "), (COUNT * BLOCK + BLOCK + 9, "hash tree")],
    ids=["data", "tree"],
)
def test_a_flipped_bit_is_never_written(tmp_path: Path, at: int, what: str) -> None:
    params, image = slot(tmp_path, content(4))
    damaged = bytearray(image)
    damaged[at] ^= 1
    target, fetched = io.BytesIO(), io.BytesIO()
    with pytest.raises(IntegrityError, match=what):
        update(params, Server(bytes(damaged)), b"", target, 0, fetched)
    assert target.getvalue() == b""
    assert bytes(damaged[at : at + 8]) not in fetched.getvalue()


def test_short_response_is_rejected(tmp_path: Path) -> None:
    params, image = slot(tmp_path, content(5))
    short = Server(image)
    local = BlockSources(io.BytesIO(), 0, io.BytesIO())
    plan = blocks.plan(params, short, local, io.BytesIO())
    short.data = image[: 100 * BLOCK]
    with pytest.raises(IntegrityError, match="less"):
        blocks.download_missing(plan, short, local, lambda _done, _all: None)


def test_verification_covers_the_entire_slot(tmp_path: Path) -> None:
    params, image = slot(tmp_path, content(6))
    digest = hashlib.sha256(image).hexdigest()
    for at in (0, COUNT * BLOCK, len(image) - 1):
        damaged = bytearray(image)
        damaged[at] ^= 1
        with pytest.raises(IntegrityError):
            hashtree.check(io.BytesIO(damaged), params, digest)
    hashtree.check(io.BytesIO(image), params, digest)
