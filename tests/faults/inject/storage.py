"""Faults of disks. strace injects those that happen while a member runs."""

import asyncio
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from random import Random

from services.etcd.storage.layout import DataDir
from services.etcd.storage.snapshots import SnapshotStore
from services.etcd.storage.wal import scan_wal
from services.lib import files
from tests.faults.inject.injection import Injection, until_healthy
from tests.faults.processes import Member
from tests.harness.scenario import ScenarioError, expect

_WAL_HEADER_SIZE = 64
_CRASH_POINTS = ("pwrite64", "fdatasync", "write,writev,sendto")
"""Before an entry is written, before it is synced, and before a message or response is sent."""


async def slow_disk(fault: Injection) -> None:
    """Delay every sync of a member."""
    with _traced(fault.victim, "fdatasync", f"delay_enter={fault.random.choice((200, 1500))}ms"):
        await fault.hold()


async def hanging_disk(fault: Injection) -> None:
    """Let a member's syncs hang while its process lives."""
    if fault.random.random() < 0.7:  # Our server syncs in another thread once its disk is slow.
        with _traced(fault.victim, "fdatasync", "delay_enter=5ms"):
            await asyncio.sleep(2)
    with _traced(fault.victim, "fdatasync", "delay_enter=600s"):
        await fault.hold()


async def failing_disk(fault: Injection) -> None:
    """Fail a sync with EIO. The member must stop participating until it is restarted."""
    await _fail_and_restart(fault, "fdatasync", "error=EIO:when=20")


async def full_disk(fault: Injection) -> None:
    """Fail writes with ENOSPC. The member must stop participating until it is restarted."""
    await _fail_and_restart(fault, "pwrite64", "error=ENOSPC:when=20+")


async def crash_point(fault: Injection) -> None:
    """Cut a member's power at a chosen step of a write."""
    calls = fault.random.choice(_CRASH_POINTS)
    await _fail_and_restart(fault, calls, f"signal=KILL:when={fault.random.randint(1, 20)}")


async def _fail_and_restart(fault: Injection, calls: str, effect: str) -> None:
    with _traced(fault.victim, calls, effect):
        await fault.hold()
    fault.bed.cut_power(fault.victim)
    fault.cluster.start(fault.victim)


@contextmanager
def _traced(member: Member, calls: str, effect: str) -> Iterator[None]:
    argv = ["strace", "-f", "-qq", "-e", f"trace={calls}", "-e", f"inject={calls}:{effect}"]
    argv += ["-o", os.devnull, "-p", str(member.pid)]
    with subprocess.Popen(argv, stderr=subprocess.DEVNULL) as tracer:
        try:
            yield
            expect(tracer.poll() is None or not member.alive, f"strace cannot trace {member.name}")
        finally:
            tracer.kill()


async def damage_log(fault: Injection) -> None:
    """Damage a WAL file. The member must refuse to start, and name the file."""
    fault.victim.kill()
    path = fault.random.choice(sorted(fault.victim.data_dir.glob("member/wal/*.wal")))
    await _start_damaged(fault, path, may_recover=False)


async def damage_snapshot(fault: Injection) -> None:
    """Damage the newest snapshot. The member must name it, and use an older one or not start."""
    fault.victim.kill()
    if path := _snapshot_in_use(DataDir(fault.victim.data_dir)):
        await _start_damaged(fault, path, may_recover=True)
    else:
        await damage_log(fault)


def _snapshot_in_use(data: DataDir) -> Path | None:
    """Return the newest snapshot that the WAL records. A kill can leave a newer, unused file."""
    found = scan_wal(data.wal())
    marks = SnapshotStore(data.snap()).newest(found.marks) if found else []
    return Path(data.snap().path(marks[0].name)) if marks else None


async def _start_damaged(fault: Injection, path: Path, may_recover: bool) -> None:
    member = fault.victim
    saved = path.read_bytes()
    damage = f"{path.name} ({_damage(path, saved, fault.random)})"
    log_offset = member.log.stat().st_size
    fault.cluster.start(member)
    with suppress(ScenarioError):
        await until_healthy(member)
    expect(may_recover or not member.alive, f"{member.name} started with {damage}")
    is_named = path.name.encode() in member.log.read_bytes()[log_offset:]
    expect(is_named, f"{member.name} did not report {damage}")
    if path.exists():
        files.write(path, saved)  # durably, because a power cut may follow
    if not member.alive:
        fault.cluster.start(member)


def _damage(path: Path, saved: bytes, random: Random) -> str:
    used = len(saved.rstrip(b"\0"))
    at = random.randrange(_WAL_HEADER_SIZE, used)
    if random.random() < 0.5:
        path.write_bytes(saved[:at])
        return f"truncated at {at}"
    while not saved[at]:  # zero bytes may be padding, where a flip has no effect
        at = random.randrange(_WAL_HEADER_SIZE, used)
    damaged = bytearray(saved)
    damaged[at] ^= 1 << random.randrange(8)
    path.write_bytes(damaged)
    return f"a bit flipped at {at}"
