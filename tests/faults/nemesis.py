"""The nemesis, which injects faults while clients run. Each fault is healed before the next."""

from __future__ import annotations

import asyncio
import logging
import shutil
import signal
import socket
import subprocess
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from random import Random

from tests.faults.processes import LocalCluster, Member, wait_healthy
from tests.harness.scenario import ScenarioError
from tests.harness.scenario.waiting import wait_until_async

log = logging.getLogger("strake.etcd.torture")

Fault = Callable[[], Awaitable[None]]

_WAL_HEADER_SIZE = 64
_START_SECONDS = 300.0
"""The time allowed for a member to start or stop. It is long because the host may be busy."""
_POLL = 0.05


class Nemesis:
    """A fault injector that runs one fault at a time. `counts` counts the faults by name."""

    def __init__(self, cluster: LocalCluster, random: Random, seconds: float) -> None:
        self._cluster, self._random, self._seconds = cluster, random, seconds
        self.counts: dict[str, int] = {}
        self.problems: list[str] = []

    def faults(self) -> dict[str, Fault]:
        """Return the faults that are available on this host, by name."""
        found: dict[str, Fault] = {
            "kill": self.kill,
            "kill-two": self.kill_two,
            "power-cut": self.power_cut,
            "pause": self.pause,
            "suspend": self.suspend,
            "restart": self.restart,
            "damage-log": self.damage_log,
            "damage-snapshot": self.damage_snapshot,
        }
        if shutil.which("strace"):
            found["slow-disk"] = self.slow_disk
            found["failing-disk"] = self.failing_disk
            found["full-disk"] = self.full_disk
        if any(member.prefix for member in self._cluster.members):
            found["isolate"] = self.isolate
            found["cut-link"] = self.cut_link
        return found

    async def run(self, stop: asyncio.Event, enabled: set[str]) -> None:
        """Inject random faults from `enabled` until `stop` is set."""
        faults = {name: fault for name, fault in self.faults().items() if name in enabled}
        while not stop.is_set():
            name = self._random.choice(sorted(faults))
            self.counts[name] = self.counts.get(name, 0) + 1
            log.info("fault: %s", name)
            await faults[name]()
            await self._wait(0.5)

    async def _wait(self, factor: float = 1.0) -> None:
        await asyncio.sleep(self._seconds * factor * (0.5 + self._random.random()))

    def _victim(self) -> Member:
        return self._random.choice(self._cluster.members)

    # --- processes

    async def kill(self) -> None:
        """Kill a member with SIGKILL, and restart it after a delay."""
        member = self._victim()
        member.kill()
        await self._wait()
        self._cluster.start(member)

    async def kill_two(self) -> None:
        """Kill two members, a majority of three. No write may be acknowledged until one is back."""
        victims = self._random.sample(self._cluster.members, 2)
        for member in victims:
            member.kill()
        await self._wait(0.5)
        for member in victims:
            self._cluster.start(member)
            await self._wait(0.3)

    async def power_cut(self) -> None:
        """Kill all members at once."""
        for member in self._cluster.members:
            member.signal(signal.SIGKILL)
        for member in self._cluster.members:
            member.wait()
        for member in self._cluster.members:
            self._cluster.start(member)
        await self._wait()

    async def pause(self) -> None:
        """Pause a member with SIGSTOP for longer than an election takes, then resume it."""
        member = self._victim()
        member.signal(signal.SIGSTOP)
        await self._wait()
        member.signal(signal.SIGCONT)

    async def suspend(self) -> None:
        """Pause all members, as a suspended host would, then resume them one by one."""
        members = self._random.sample(self._cluster.members, len(self._cluster.members))
        for member in members:
            member.signal(signal.SIGSTOP)
        await self._wait()
        for member in members:
            member.signal(signal.SIGCONT)
            await self._wait(0.3)

    async def restart(self) -> None:
        """Stop a member gracefully with SIGTERM, and restart it immediately."""
        member = self._victim()
        listens = partial(asyncio.to_thread, _is_listening, member)
        with suppress(ScenarioError):  # It must stop cleanly in any case.
            await wait_until_async(listens, "the member listens", _START_SECONDS, interval=_POLL)
        status = await asyncio.to_thread(member.stop, _START_SECONDS)
        if status != 0:
            self.problems.append(f"{member.name} exited with status {status} on SIGTERM")
        self._cluster.start(member)
        await self._wait(0.5)

    # --- disks

    async def slow_disk(self) -> None:
        """Delay every fdatasync of a member by 200 ms."""
        await self._inject("fdatasync:delay_enter=200000")

    async def failing_disk(self) -> None:
        """Fail an fdatasync with EIO. The member must stop participating until it is restarted."""
        await self._inject_and_restart("fdatasync:error=EIO:when=20")

    async def full_disk(self) -> None:
        """Fail writes with ENOSPC. The member must stop participating until it is restarted."""
        await self._inject_and_restart("pwrite64:error=ENOSPC:when=20+")

    async def _inject_and_restart(self, injection: str) -> None:
        member = await self._inject(injection)
        await asyncio.to_thread(member.kill)
        self._cluster.start(member)

    async def _inject(self, injection: str) -> Member:
        member = self._victim()
        if not member.alive:
            return member
        calls = injection.partition(":")[0]
        argv = ["strace", "-f", "-qq", "-e", f"trace={calls}", "-e", f"inject={injection}"]
        tracer = subprocess.Popen(
            [*argv, "-o", "/dev/null", "-p", str(member.pid)],
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        await self._wait()
        tracer.terminate()
        tracer.wait()
        return member

    async def damage_log(self) -> None:
        """Kill a member, then flip a bit in one of its WAL files or truncate the file.

        The member must refuse to start and log the file's name. It is then restarted with the
        original file.
        """
        member = self._victim()
        member.kill()
        wal = sorted((member.data_dir / "member/wal").glob("*.wal"))
        if wal:
            path = self._random.choice(wal)
            saved = path.read_bytes()
            damage = self._damage(path, saved)
            log_offset = len(member.log.read_text(errors="replace"))
            self._cluster.start(member)
            await asyncio.to_thread(self._expect_refusal, member, path, damage, log_offset)
            path.write_bytes(saved)
        self._cluster.start(member)
        await self._wait(0.5)

    async def damage_snapshot(self) -> None:
        """Kill a member, then flip a bit in its newest snapshot or truncate the snapshot.

        The member must log the file's name, and either recover from an older snapshot or refuse to
        start.
        """
        member = self._victim()
        member.kill()
        files = sorted((member.data_dir / "member/snap").glob("*.snap"))
        if not files:
            self._cluster.start(member)
            return
        path = files[-1]
        saved = path.read_bytes()
        damage = self._damage(path, saved)
        log_offset = len(member.log.read_text(errors="replace"))
        self._cluster.start(member)
        await asyncio.to_thread(self._expect_file_in_log, member, path, damage, log_offset)
        if member.alive:
            await self._wait(0.5)
        if path.exists():
            path.write_bytes(saved)
        if not member.alive:
            self._cluster.start(member)

    def _expect_file_in_log(self, member: Member, path: Path, damage: str, log_offset: int) -> None:
        _becomes_healthy(member)
        if path.name not in member.log.read_text(errors="replace")[log_offset:]:
            self.problems.append(f"{member.name} did not report {path.name} ({damage})")

    def _damage(self, path: Path, saved: bytes) -> str:
        used = len(saved.rstrip(b"\0"))
        if self._random.random() < 0.5:
            cut = self._random.randrange(_WAL_HEADER_SIZE, used)
            path.write_bytes(saved[:cut])
            return f"truncated at {cut}"
        at = self._random.randrange(_WAL_HEADER_SIZE, used)
        while not saved[at]:  # zero bytes may be padding, where a flip has no effect
            at = self._random.randrange(_WAL_HEADER_SIZE, used)
        damaged = bytearray(saved)
        damaged[at] ^= 1 << self._random.randrange(8)
        path.write_bytes(damaged)
        return f"a bit flipped at {at}"

    def _expect_refusal(self, member: Member, path: Path, damage: str, log_offset: int) -> None:
        if _becomes_healthy(member):
            self.problems.append(f"{member.name} started with {path.name} damaged ({damage})")
            member.kill()
            return
        output = member.log.read_text(errors="replace")[log_offset:]
        if member.alive:
            member.kill()
            self.problems.append(f"{member.name} neither became healthy nor exited ({damage})")
        elif path.name not in output:
            self.problems.append(f"{member.name} did not report {path.name} ({damage})")

    # --- networks

    async def isolate(self) -> None:
        """Partition a member from all other members and from the clients."""
        member = self._victim()
        self._run_in_namespace(member, "ip", "link", "set", "eth0", "down")
        await self._wait()
        self._run_in_namespace(member, "ip", "link", "set", "eth0", "up")
        self._run_in_namespace(member, "ip", "route", "replace", "default", "via", _gateway(member))

    async def cut_link(self) -> None:
        """Partition two members from each other. Both still reach the third and the clients."""
        first, second = self._random.sample(self._cluster.members, 2)
        self._run_in_namespace(first, "ip", "route", "add", "blackhole", second.host)
        await self._wait()
        self._run_in_namespace(first, "ip", "route", "del", "blackhole", second.host)

    def _run_in_namespace(self, member: Member, *argv: str) -> None:
        subprocess.run([*member.prefix, *argv], check=True)


def _becomes_healthy(member: Member) -> bool:
    """Wait until a starting member is healthy, exits or times out. Return whether it is healthy."""
    try:
        wait_healthy(member, _START_SECONDS)
    except ScenarioError:
        return False
    return True


def _is_listening(member: Member) -> bool:
    """Return whether the member accepts connections, and so has its signal handlers installed."""
    try:
        socket.create_connection((member.host, member.client_port), timeout=1.0).close()
    except OSError:
        return False
    return True


def _gateway(member: Member) -> str:
    return member.host.rpartition(".")[0] + ".1"
