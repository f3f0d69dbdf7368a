"""Releases whose kernels differ."""

import random
import struct

import pytest

from services.lib.version import parse_version
from services.update.agent import slots
from services.update.agent.status import State
from services.update.delta.lz4 import Lz4
from services.update.history import kernel
from services.update.history.keep import Keeper
from services.update.history.rebuild import KeptRelease
from services.update.history.store import KERNEL, Store
from services.update.testkit import SmallMachine, small_release

BLOCK = 1 << 16


def paragraph(seed):
    """Return text whose words occur nowhere else."""
    rng = random.Random(seed)
    return b"".join(rng.choices([rng.randbytes(7) for _ in range(40)], k=250))


TEXT = b"".join(map(paragraph, range(100)))


def compressed(text, level):
    stream, buffer = b"\x02\x21\x4c\x18", bytearray(2 * BLOCK)
    for at in range(0, len(text), BLOCK):
        piece = bytearray(text[at : at + BLOCK])
        size = Lz4().compress(piece, len(piece), buffer, 0, level)
        stream += struct.pack("<I", size) + buffer[:size]
    return stream + struct.pack("<I", len(text)) + b"signature"


@pytest.mark.parametrize("size", [len(TEXT), 2 * BLOCK])
def test_a_chain_of_changed_same_and_irreproducible_kernels(tmp_path, monkeypatch, size):
    monkeypatch.setattr(kernel, "KERNEL_BLOCK_SIZE", BLOCK)
    builds = [(0, 9), (900, 9), (900, 9), (1800, 2), (2700, 9), (2700, 9)]
    releases = [small_release(tmp_path, f"{324 + number}.0.0") for number in range(len(builds))]
    host, store, ukis = SmallMachine(tmp_path, releases[0]), Store(tmp_path / "history"), {}
    for release, (shift, level) in zip(releases, builds, strict=True):
        version = parse_version(release.version)
        ukis[version] = release.kernel + compressed((TEXT[shift:] + TEXT)[:size], level)
        (uki := tmp_path / "uki").write_bytes(ukis[version])
        machine = host.machine
        if version == machine.version:
            uki.replace(machine.image(release.partition))
            continue
        keeper = Keeper(store, machine, 9, State())
        target = slots.Release(version, release.partition, f"os_{version}")
        while step := slots.next_step(machine.read_disk_state(), target):
            keeper.prepare(step)
            machine.apply(step, uki, lambda device, data=release.slot: device.write(data))
        host.reboot()
        host.mark_good()

    kept = sorted(store.versions())
    expanded = [store.record(version).parts[KERNEL].is_expanded for version in kept]
    assert expanded == [True, False, True, False]
    assert store.delta(kept[0], KERNEL).stat().st_size < len(ukis[kept[0]]) / 20
    for version in kept:
        with KeptRelease(store, host.machine, version, use_inactive=True).opened(KERNEL) as view:
            assert b"".join(view.chunks()) == ukis[version]
