"""Measure the download of an update that has no delta, from a distant server.

The agent's own downloader runs on this host, with files in place of a machine's partitions. Its
time includes the search for blocks in both slots, and ends before the new slot is written.
"""

import io
import time
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path

from release.signing.keys import KeyDirectory
from services.lib import trust
from services.lib.trust.layout import Offer, target_path
from services.update.delta.uki import command_line
from services.update.install import download
from services.update.install.bootable import flavor_of
from services.update.machine.boot import utc_now
from services.update.machine.disk import BootDisk
from services.update.testkit import SmallMachine, SmallRelease
from tests.bench.updates.slow_link import BYTES_PER_S, ROUND_TRIP_S, slow_link
from tests.harness.measurements import Row, ratio_row
from tests.harness.releases.derived import BootableRelease
from tests.harness.releases.repository import CHANNEL, publish
from tests.harness.releases.serving import serve_repository

RATIO_TARGET = 2.0
PAUSE_TARGET_S = 5.0
ROUNDS = 3


@dataclass(frozen=True, slots=True)
class _Download:
    """An update's download. `pause` is the longest time without a new percentage, in seconds."""

    size: int
    seconds: float
    pause: float


def rows(
    change: str,
    old: BootableRelease,
    new: BootableRelease,
    keys: KeyDirectory,
    root: bytes,
    work: Path,
) -> list[Row]:
    """Time the update from `old` to `new`, in alternation with one download of as many bytes."""
    machine = _running(old, work / "machine")
    repository = publish([new], keys, work, deltas=False)
    updates = []
    plain = []
    with (
        serve_repository(repository.store.directory, root) as server,
        slow_link(server.server_port) as url,
        trust.session(work / "trust", root, trust.Source.at(url), utc_now()) as session,
    ):
        (published,) = session.channel(CHANNEL, old.version).offers
        offer = flavor_of(published, new.flavor)
        for _ in range(ROUNDS):
            updates.append(_update(machine, session, offer, work))
            plain.append(_plain_seconds(session, offer, updates[-1].size))
    link = f"{8 * BYTES_PER_S / 1e6:.0f} Mbit/s, {1e3 * ROUND_TRIP_S:.0f} ms round trip"
    name = f"{change} without a delta"
    seconds = [update.seconds for update in updates]
    pause = max(update.pause for update in updates)
    return [
        Row(f"{name}: download", updates[0].size / 1e6, "MB"),
        ratio_row(f"{name}: time, beside one plain download", seconds, plain, RATIO_TARGET, link),
        Row(f"{name}: longest pause in the progress", pause, "s", target=PAUSE_TARGET_S),
    ]


def _running(release: BootableRelease, directory: Path) -> BootDisk:
    """Return the disk of a machine that runs the release, and whose other slot is empty."""
    line = command_line(io.BytesIO(release.uki))
    slot = release.slot.read_bytes()
    installed = SmallRelease(str(release.version), slot, release.uki, line, release.partition)
    return SmallMachine(directory, installed).machine


def _update(machine: BootDisk, session: trust.Session, offer: Offer, work: Path) -> _Download:
    download.clear(work)
    moments = [time.monotonic()]

    def report(*_: object) -> None:
        moments.append(time.monotonic())

    agent = download.Downloader(machine, session, CHANNEL, offer, work, report, machine.flavor)
    agent.fetch_slot(agent.fetch_uki())
    report()
    pause = max(later - earlier for earlier, later in pairwise(moments))
    return _Download(agent.fetched, moments[-1] - moments[0], pause)


def _plain_seconds(session: trust.Session, offer: Offer, size: int) -> float:
    """Time one request for `size` bytes of the published slot, or for all if it has fewer."""
    slot = session.find(target_path(CHANNEL, str(offer.version), offer.slot.name))
    assert slot is not None
    started = time.monotonic()
    for _ in session.part(slot, 0, min(size, slot.size)):
        pass
    return time.monotonic() - started
