"""Tests that a faulty or malicious update server cannot change a machine.

Each entry of `FAULTS` alters the responses of a real HTTP server on loopback. The D-Bus reply and
`strakectl status` must report the reason, the disk must remain byte-identical, and an update from
the repaired server must succeed.
"""

from __future__ import annotations

import itertools
import json
import os
import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import BinaryIO

import pytest
from jeepney.io.blocking import DBusConnection

from release.contents.delta.generate import generate_delta
from release.contents.delta.testkit import lz4
from release.manifest import Policy
from release.repository import DeltaGenerator, Payload, add
from release.signing.keys import KeyDirectory
from release.testkit import DAY, NOW, Mirror, make_release, make_repository, pinned_root
from services.lib import trust
from services.lib.disk.verity import BLOCK
from services.lib.files import atomic_writer
from services.lib.release.version import parse_version as v
from services.lib.trust.testkit import Forger
from services.update.agent import bus
from services.update.agent.engine import Engine, Environment
from services.update.agent.installer import ThisMachine
from services.update.agent.interface import CONTROL, REFUSED
from services.update.agent.service import on_bus
from services.update.agent.testkit_bus import on_test_bus
from services.update.agent.testkit_server import RepositoryServer, serving
from services.update.ctl import show
from services.update.delta import ReleaseFiles, apply, read_header, wire
from services.update.install.attempt import Repository
from services.update.machine import disk as machines
from services.update.machine import status
from services.update.machine.status import Status
from services.update.repository import sources
from services.update.settings import Settings
from services.update.testkit import SmallMachine, SmallRelease, small_release

RUNNING, BY_DELTA, BY_BLOCKS = "324.0.0", "325.0.0", "326.0.0"
DELTA, KERNEL, SLOT = "from-324.0.0.difference", "strake.efi", "strake.root.erofs"
_STATVFS = os.statvfs


@dataclass(frozen=True)
class Published:
    """A channel with three releases: its files before and after the last was published."""

    keys: KeyDirectory
    running: SmallRelease
    before: dict[str, bytes]
    now: dict[str, bytes]


@pytest.fixture(scope="module")
def published(tmp_path_factory: pytest.TempPathFactory) -> Published:
    directory = tmp_path_factory.mktemp("published")
    repository = make_repository(directory)
    (root := directory / "root" / "usr").mkdir(parents=True)

    def make(old: Payload, new: Payload, path: Path) -> str | None:
        if str(new.version) != BY_DELTA:
            return None
        before, after = (ReleaseFiles(one.slot, root.parent, one.uki) for one in (old, new))
        generate_delta(before, after, path, lz4())
        return read_header(path).old_root_hash

    states, releases = [], []
    for version in (RUNNING, BY_DELTA, BY_BLOCKS):
        releases.append(small_release(directory, version))
        made = make_release(directory / "cut", v(version), repository.keys, releases[-1].files)
        add(repository, made, "alpha", Policy(), NOW, delta_generator=DeltaGenerator(make))
        states.append(Mirror().copy(repository.store.directory))
    return Published(repository.keys, releases[0], *states[1:])


class World:
    """A machine with its D-Bus update service, and the server that it updates from."""

    def __init__(self, directory: Path, published: Published, server: RepositoryServer) -> None:
        self.published = published
        self.server = server
        self.mirror = server.mirror
        self.directory = directory
        self.nowhere = 0
        self.closing = threading.Event()
        self.repair()
        self.host = SmallMachine(directory / "machine", published.running)
        (self.host.root / "usr").mkdir(parents=True)
        self.work = directory / "work"
        self.settings = Settings(channel="alpha", server=server.url)
        root = directory / "root.json"
        root.write_bytes(pinned_root(published.keys))
        self.machine = ThisMachine(
            self.host.machine, lambda source: Repository(source, root, self.work, self.now)
        )

    def repair(self) -> None:
        """Remove all faults: restore the server's files and the free disk space."""
        self.mirror.files = dict(self.published.now)
        self.server.redirects, self.server.supports_ranges = {}, True
        self.fetcher = trust.HttpFetcher()
        self.full: Path | None = None
        self.full_during_download = False
        self.now = NOW

    def __call__(self, connection: DBusConnection) -> None:
        """Run the service."""
        engine = Engine(
            Environment(
                installer=lambda: self.machine,
                settings=lambda: self.settings,
                schedule_reboot=lambda: None,
                on_status=self.on_status,
                boot_id="first",
                now=lambda: self.now,
                state_path=self.directory / "state.json",
            )
        )
        bus.Service(connection, on_bus(engine)).serve()

    def on_status(self, now: Status) -> None:
        self.last_status = now

    def update(self, version: str = "", method: str = "Update") -> tuple[str, ...]:
        """Call the service as `strakectl update` does, and return the reply."""
        with on_test_bus(self) as client:
            reply: tuple[str, ...] = client.call(CONTROL, method, "ss", version, "")
            return reply

    @property
    def status(self) -> str:
        """The output of `strakectl status`."""
        state = status.load(self.directory / "state.json")
        return show.as_text(
            show.Snapshot(RUNNING, self.settings, state, self.last_status), self.now
        )

    @property
    def disk(self) -> dict[str, bytes]:
        """The complete contents of the disk: partition table, partitions and files on the ESP."""
        host = self.host
        parts = [host.disk, *map(host.partition, range(1, 5)), *host.esp.rglob("*")]
        return {str(path): path.read_bytes() for path in parts if path.is_file()}

    def path(self, kind: str) -> str:
        """Return the server's path for a kind of file."""
        if kind == "timestamp":
            return "metadata/timestamp.json"
        if kind in ("snapshot", "alpha", "alpha-325.0.0"):
            return f"metadata/{self.mirror.newest(kind)}"
        version = BY_DELTA if kind == DELTA else BY_BLOCKS
        found = (path for path in self.mirror.files if path.endswith(f".{kind}"))
        return next(path for path in found if f"/{version}/" in path)

    def statvfs(self, path: Path) -> os.statvfs_result:
        """Replace `os.statvfs`, reporting no free space for the path `full`."""
        found = list(_STATVFS(path))
        if path == self.full:
            found[4] = 0  # f_bavail
        return os.statvfs_result(found)

    def atomic_writer(self, path: Path, **options) -> AbstractContextManager[BinaryIO]:
        if self.full_during_download and path.name == "difference":
            self.full_during_download = False
            return Path("/dev/full").open("wb", buffering=0)
        return atomic_writer(path, **options)


@pytest.fixture
def world(tmp_path: Path, published: Published, monkeypatch: pytest.MonkeyPatch) -> Iterator[World]:
    monkeypatch.setattr(apply, "Lz4", lz4)
    monkeypatch.setenv("no_proxy", "*")
    with serving() as server, socket.socket() as nowhere:
        nowhere.bind(("127.0.0.1", 0))  # never listens, so connections are refused
        world = World(tmp_path, published, server)
        world.nowhere = nowhere.getsockname()[1]
        monkeypatch.setattr(sources, "fetcher", lambda _: world.fetcher)
        monkeypatch.setattr("services.lib.files.atomic_writer", world.atomic_writer)
        monkeypatch.setattr(machines.os, "statvfs", world.statvfs)
        yield world
        world.closing.set()


def flipped(data: bytes) -> bytes:
    """Flip one bit in every 4096-byte block."""
    found = bytearray(data)
    for at in range(len(data) // 2 % BLOCK, len(data), BLOCK):
        found[at] ^= 1
    return bytes(found)


def truncated(data: bytes) -> bytes:
    return data[: len(data) // 2]


def swapped(data: bytes) -> bytes:
    """Swap the two halves of the data."""
    piece = min(BLOCK, len(data) // 2)
    half = len(data) // 2 // piece * piece
    return data[half : 2 * half] + data[:half] + data[2 * half :]


def endless() -> Iterator[bytes]:
    return itertools.repeat(bytes(1 << 16))


@dataclass(frozen=True)
class Fault:
    """An injected fault, the expected error message, and the version to request."""

    name: str
    inject: Callable[[World], None]
    message: str
    installs: str = BY_DELTA
    recoverable: bool = True
    """Whether an update succeeds after the server is repaired, without a key rotation."""


def corrupted(kind: str, change: Callable[[bytes], bytes], message: str) -> Fault:
    def inject(world: World) -> None:
        path = world.path(kind)
        data = world.mirror.files[path]
        assert isinstance(data, bytes)
        world.mirror.files[path] = change(data)

    name = f"{kind}: {change.__name__}"
    return Fault(name, inject, message, BY_BLOCKS if kind in (KERNEL, SLOT) else BY_DELTA)


def endless_response(kind: str, message: str) -> Fault:
    def inject(world: World) -> None:
        world.mirror.files[world.path(kind)] = endless

    return Fault(
        f"{kind}: endless", inject, message, BY_BLOCKS if kind in (KERNEL, SLOT) else BY_DELTA
    )


def without_ranges(fault: Fault) -> Fault:
    """Return the same fault on a server that does not support range requests."""

    def inject(world: World) -> None:
        world.server.supports_ranges = False
        fault.inject(world)

    return replace(fault, name=f"{fault.name}, no ranges", inject=inject)


def old_metadata(world: World) -> None:
    assert "newest" in world.update(method="Preview")[0]
    world.mirror.files = dict(world.published.before)


def expired(world: World) -> None:
    world.now += 3 * DAY


def another_channels_key(world: World) -> None:
    document = world.mirror.metadata(world.mirror.newest("alpha"))
    keys = world.published.keys
    Forger(world.mirror, keys).inject_metadata("alpha", document, keys, "beta")


def login_page(world: World) -> None:
    paths = (*world.mirror.files, "metadata/2.root.json")
    world.mirror.files = dict.fromkeys(paths, b"<html>Welcome to our hotel")


def unplugged(world: World) -> None:
    world.mirror.files = {}


def slow(world: World) -> None:
    """Send one byte every ten minutes."""
    time = 0.0

    def dripping() -> Iterator[bytes]:
        nonlocal time
        while True:
            time += 600
            yield b"x"

    world.mirror.files[world.path(DELTA)] = dripping
    world.fetcher = trust.HttpFetcher(clock=lambda: time)


def silent(world: World) -> None:
    world.fetcher = trust.HttpFetcher(timeout=0.05)
    world.mirror.files["metadata/timestamp.json"] = lambda: iter(world.closing.wait, True)


def moved_to_nowhere(world: World) -> None:
    world.server.redirects[world.path(DELTA)] = f"http://127.0.0.1:{world.nowhere}/"


def moved_in_a_circle(world: World) -> None:
    path = world.path(DELTA)
    world.server.redirects[path] = f"{world.server.url}/{path}"


def full_state(world: World) -> None:
    world.full = world.work


def full_esp(world: World) -> None:
    world.full = world.host.esp


def really_full(world: World) -> None:
    """Make the next download of the delta fail with ENOSPC."""
    world.full_during_download = True


NOT_SIGNED = "is not the file that was signed"

FAULTS = [
    corrupted("timestamp", flipped, "timestamp.json is not valid metadata"),
    corrupted("timestamp", truncated, "timestamp.json is not valid metadata"),
    endless_response("timestamp", "timestamp.json exceeds its maximum length"),
    *(
        row
        for kind in ("snapshot", "alpha", "alpha-325.0.0")
        for row in (
            corrupted(kind, flipped, f"{kind}.json does not match the metadata that lists it"),
            corrupted(kind, truncated, f"{kind}.json does not match the metadata that lists it"),
            endless_response(kind, f"{kind}.json exceeds its maximum length"),
        )
    ),
    *(
        row
        for kind in (DELTA, KERNEL)
        for row in (
            corrupted(kind, flipped, f"{kind} {NOT_SIGNED}"),
            corrupted(kind, truncated, f"{kind} is truncated"),
            corrupted(kind, swapped, f"{kind} {NOT_SIGNED}"),
            endless_response(kind, f"{kind} exceeds its signed length"),
        )
    ),
    corrupted(SLOT, flipped, "the hash tree of the root slot does not match the signed root hash"),
    corrupted(SLOT, truncated, f"{SLOT} is truncated"),
    corrupted(SLOT, swapped, "of the root slot does not match the signed"),
    endless_response(SLOT, f"{SLOT}: the response exceeds the requested range"),
    without_ranges(corrupted(SLOT, flipped, f"{SLOT} {NOT_SIGNED}")),
    without_ranges(corrupted(SLOT, truncated, f"{SLOT} is truncated")),
    without_ranges(endless_response(SLOT, f"{SLOT} exceeds its signed length")),
    Fault("old metadata: rollback", old_metadata, "older metadata than was trusted before"),
    Fault("old metadata: freeze", expired, "expired"),
    Fault("another channel's key", another_channels_key, "not enough trusted", recoverable=False),
    Fault("a login page", login_page, "2.root.json: an HTML page came in place of the file"),
    Fault("no server", unplugged, "download failed"),
    Fault("a slow server", slow, "below the minimum rate"),
    Fault("a silent server", silent, "no response within"),
    Fault("a redirect to nowhere", moved_to_nowhere, "download failed"),
    Fault("a redirect in a circle", moved_in_a_circle, "download failed"),
    Fault("a full disk", full_state, "work has 0"),
    Fault("a disk that fills up during the download", really_full, "No space left on device"),
    Fault("a full ESP", full_esp, "/boot has 0"),
]


@pytest.mark.costly
@pytest.mark.parametrize("fault", FAULTS, ids=lambda fault: fault.name)
def test_fault(fault: Fault, world: World) -> None:
    before = world.disk
    fault.inject(world)
    error, message, _ = world.update(fault.installs)
    assert (error, fault.message in message) == (REFUSED, True), message
    assert f"error:      {message} (" in world.status
    assert world.disk == before
    if fault.recoverable:
        world.repair()
        assert world.update(fault.installs)[0] == fault.installs
        assert "error" not in world.status


def test_get_last_error_reports_expired_metadata(world: World) -> None:
    expired(world)
    _, message, hint = world.update()
    with on_test_bus(world) as client:
        assert client.call(CONTROL, "GetLastError") == (int(world.now.timestamp()), message, hint)


def test_preview_size_is_exact_with_a_delta(world: World) -> None:
    found = {}
    for version in (BY_DELTA, BY_BLOCKS):
        before = world.disk
        found[version] = json.loads(world.update(version, "Preview")[0])
        assert world.disk == before
    delta = world.mirror.files[world.path(DELTA)]
    assert isinstance(delta, bytes)
    assert (found[BY_DELTA]["bytes"], found[BY_DELTA]["exact"]) == (len(delta), True)
    assert not found[BY_BLOCKS]["exact"]
    assert found[BY_DELTA]["restart"]
    world.mirror.fetched.clear()
    assert world.update(BY_DELTA)[2] == len(delta)


@pytest.mark.parametrize(("connections", "most_refused"), [(1, 1), (8, 9)])
def test_a_server_that_stops_answering_with_ranges(
    world: World, connections: int, most_refused: int
) -> None:
    """Each connection is refused at most once. After several, the agent tries a single one."""
    world.fetcher.connections = connections
    world.server.ranges_left = 1
    assert world.update(BY_BLOCKS)[0] == BY_BLOCKS
    assert 1 <= -world.server.ranges_left <= most_refused
    assert str(world.host.reboot().version) == BY_BLOCKS


def test_corrupt_active_slot_falls_back_to_blocks(
    world: World, capsys: pytest.CaptureFixture[str]
) -> None:
    """The delta copies a corrupt block from the active slot, so the agent downloads blocks."""
    with world.host.partition(2).open("r+b") as running:
        running.seek(7 * BLOCK)
        running.write(bytes(BLOCK))
    assert world.update(BY_DELTA)[0] == BY_DELTA
    assert str(world.host.reboot().version) == BY_DELTA
    assert "blocks instead: the root slot failed verification" in capsys.readouterr().out


def test_newer_delta_format_falls_back_to_blocks(
    world: World, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(wire, "VERSION", wire.VERSION - 1)
    assert world.update(BY_DELTA)[0] == BY_DELTA
    assert str(world.host.reboot().version) == BY_DELTA
    assert "blocks instead: the delta has format" in capsys.readouterr().out


def test_a_state_that_cannot_be_saved(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """The error is reported even though it cannot be stored in state.json."""

    def write_to_full_disk(_: Path, data: bytes) -> None:
        Path("/dev/full").write_bytes(data)

    monkeypatch.setattr("services.lib.files.write", write_to_full_disk)
    unplugged(world)
    _, message, hint = world.update()
    assert message.endswith("state.json cannot be written: No space left on device")
    assert f"error:      {message} (" in world.status
    assert f"hint:       {hint}" in world.status
