"""Download and verify a release before the disk is modified.

If a delta from the running release was published, the UKI and the root slot are rebuilt from it.
Otherwise, or if the delta fails, the full UKI is downloaded, along with the blocks of the root slot
that the machine does not already have.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import BinaryIO, cast

from services.lib import files, trust
from services.lib.release import architectures, flavors, variants
from services.lib.trust.layout import Offer, target_path
from services.update import delta
from services.update.delta import blocks, hashtree, ranges, uki
from services.update.delta.hashtree import VerityParams
from services.update.errors import IntegrityError, UpdateError
from services.update.machine.disk import BootDisk, version_of
from services.update.machine.space import require_space
from services.update.machine.status import Operation
from services.update.machine.write_behind import CacheLimiter, OffsetWriter, drop_cache

_UKI = "kernel.efi"
_DELTA = "difference"
_BLOCKS = "blocks"

ReportProgress = Callable[[Operation, float], None]

_Stage = tuple[float, float]
"""The progress at which a part of the work begins, and that at which it ends."""
_FIRST_FILE: _Stage = (0.0, 0.3)
"""The download of the delta, or of the UKI."""
_SEARCH: _Stage = (0.3, 0.4)
"""Without a delta: the search for blocks that the machine has already."""
_MISSING_BLOCKS: _Stage = (0.4, 1.0)
"""Without a delta: the download of the other blocks."""
_REBUILD: _Stage = (0.3, 1.0)
"""With a delta: the rebuilding of the slot."""


class Downloader:
    """The downloader for one release. It also writes the downloaded data to the slot.

    Call `fetch_uki`, `fetch_slot` and `write` in that order. Only `write` changes the slot.

    Attributes:
        uki_path: the path of the release's UKI, valid once `fetch_uki` has returned.
    """

    def __init__(
        self,
        machine: BootDisk,
        session: trust.Session,
        channel: str,
        offer: Offer,
        work: Path,
        report: ReportProgress,
        flavor: str = flavors.LEAN,
    ) -> None:
        self.uki_path = work / _UKI
        self._counter = ranges.ByteCounter()
        self._percent: int | None = None
        self._machine = machine
        self._session = session
        self._channel = channel
        self._offer = offer
        self._variant = variants.Variant(architectures.running(), flavor)
        self._work = work
        self._report = report
        self._delta_path: Path | None = None
        self._plan: blocks.Plan | None = None

    @property
    def fetched(self) -> int:
        """The number of bytes downloaded so far."""
        return self._counter.total

    def size(self) -> tuple[int, bool]:
        """Return the download size in bytes, and whether it is exact or an upper bound."""
        if self._installed_uki() is not None:
            return 0, True
        if self.published_delta is not None:
            return self.published_delta.size, True
        return self._offer.uki.size + self._offer.slot.size, False

    def fetch_uki(self) -> VerityParams:
        """Copy, rebuild or download the UKI, and return the dm-verity parameters in it."""
        installed = self._installed_uki()
        if installed is not None:
            shutil.copyfile(installed, self.uki_path)
        elif not self._rebuild_uki_from_delta():
            self._fetch(self._target(self._offer.uki), self.uki_path)
        with self.uki_path.open("rb") as image:
            line = uki.command_line(image)
        if version_of(line) != self._offer.version:
            raise IntegrityError(f"the UKI of {self._offer.version} has version {version_of(line)}")
        return VerityParams.from_command_line(line)

    def fetch_slot(self, verity: VerityParams) -> None:
        """Download the missing blocks of the root slot, unless a delta is used."""
        if self._delta_path is None and self._plan is None:
            with self._machine.slot(self._machine.read_disk_state().inactive.label) as target:
                self._plan = self._download_blocks(verity, target)

    def write(self, verity: VerityParams, device: BinaryIO) -> None:
        """Write the inactive slot, and verify it by reading it back."""
        if self._rebuild_slot_from_delta(verity, device):
            return
        # There is no plan yet if a delta was to be used, and has just failed.
        plan = self._plan or self._download_blocks(verity, device)
        with self._block_sources() as local:
            blocks.write(plan, local, device)
        self._check(verity, device)

    def _check(self, verity: VerityParams, device: BinaryIO) -> None:
        """Verify the slot by reading it back, bypassing the page cache. Raises IntegrityError."""
        self._report(Operation.VERIFYING, 0.0)
        hashtree.read_back(device, verity, self._target(self._offer.slot).sha256)

    def _installed_uki(self) -> Path | None:
        """Return the path of the release's UKI if the release is already in the inactive slot."""
        image = self._machine.image(self._machine.read_disk_state().inactive.partition)
        return (
            image if image and trust.matches_target(image, self._target(self._offer.uki)) else None
        )

    # Delta updates

    @property
    def published_delta(self) -> trust.Delta | None:
        """The delta from the running release to the new release, if one was published."""
        if self._machine.active_release is None:
            return None
        deltas = self._session.differences(self._channel, self._offer.version)
        wanted = self._machine.running.root_hash, self._variant
        return next((entry for entry in deltas if (entry.root_hash, entry.variant) == wanted), None)

    def _rebuild_uki_from_delta(self) -> bool:
        """Download the delta and rebuild the UKI from it. Return whether that succeeded."""
        published = self.published_delta
        old = self._machine.active_release
        if published is None or old is None:
            return False
        path = self._work / _DELTA
        self._fetch(published.target, path)
        try:
            with self.uki_path.open("w+b") as image:
                delta.write_uki(path, old, image)
            if files.sha256(self.uki_path) != self._offer.uki.sha256:
                raise IntegrityError("the rebuilt UKI does not match the signed release")
        except UpdateError as error:
            self._log_delta_failure(error)
            return False
        self._delta_path = path
        return True

    def _rebuild_slot_from_delta(self, verity: VerityParams, device: BinaryIO) -> bool:
        """Rebuild the slot from the delta and the active slot. Return whether that succeeded.

        Deltas are tested before they are signed, so a failure points to a problem on this machine,
        such as a corrupt active slot.
        """
        old = self._machine.active_release
        if self._delta_path is None or old is None:
            return False
        try:
            progress = partial(self._advance, _REBUILD)
            delta.rebuild_slot(self._delta_path, old, OffsetWriter(device), progress=progress)
            self._check(verity, device)
        except UpdateError as error:
            self._log_delta_failure(error)
            return False
        return True

    def _log_delta_failure(self, why: UpdateError) -> None:
        version = self._offer.version
        print(f"delta update to {version} failed, downloading blocks instead: {why}", flush=True)

    # Block downloads

    def _download_blocks(self, verity: VerityParams, device: BinaryIO) -> blocks.Plan:
        """Download the blocks that the machine lacks into the cache, and return the plan.

        If the server does not support range requests, the whole slot image is downloaded into the
        cache. The plan is then made again, with that file in the place of the server.
        """
        target = self._target(self._offer.slot)

        def part(start: int, length: int) -> Iterator[bytes]:
            return self._counter.counted(self._session.part(target, start, length))

        def download(
            fetch: ranges.Fetch, local: blocks.BlockSources, connections: int
        ) -> blocks.Plan:
            cache = CacheLimiter(local.fetched)

            def searched(done: int, total: int) -> None:
                self._advance(_SEARCH, done / total)

            def downloaded(done: int, total: int) -> None:
                cache.written(done)
                self._advance(_MISSING_BLOCKS, done / total)

            plan = blocks.plan(verity, fetch, local, device, searched)
            drop_cache(device)
            drop_cache(local.running)
            self._check_free_space(plan.bytes)
            blocks.download_missing(plan, fetch, local, downloaded, connections)
            self._advance(_MISSING_BLOCKS, 1.0)
            return plan

        with self._block_sources() as local:
            try:
                return download(part, local, self._session.connections)
            except trust.RangeNotSupportedError:  # possibly after some ranges were served
                self._download_full_slot(target, local.fetched)
                return download(_range_reader(local.fetched), local, 1)

    def _download_full_slot(self, target: trust.Target, file: BinaryIO) -> None:
        """Download the entire slot image, for a server that does not support range requests."""
        file.truncate(0)
        self._check_free_space(target.size)
        file.seek(0)
        self._store(target, file, _MISSING_BLOCKS)

    @contextmanager
    def _block_sources(self) -> Iterator[blocks.BlockSources]:
        """Open the local sources of blocks: the active slot and the download cache."""
        path = self._work / _BLOCKS
        path.touch()
        with ExitStack() as stack:
            running = stack.enter_context(self._machine.slot(self._machine.running_slot))
            fetched = cast(BinaryIO, stack.enter_context(path.open("r+b")))
            yield blocks.BlockSources(running, self._machine.running.blocks, fetched)

    # Shared helpers

    def _target(self, blob: trust.Blob) -> trust.Target:
        """Return the TUF target of one of the offer's files. Both must state the same digest."""
        path = target_path(self._channel, str(self._offer.version), blob.name)
        target = self._session.find(path)
        if target is None or target.sha256 != blob.sha256:
            raise IntegrityError(f"the repository metadata for {path} does not match the channel")
        return target

    def _fetch(self, target: trust.Target, path: Path) -> None:
        """Download a file to `path`, unless an earlier attempt has left it there."""
        self._advance(_FIRST_FILE, 0.0)
        if not trust.matches_target(path, target):
            self._check_free_space(target.size)
            path.parent.mkdir(parents=True, exist_ok=True)
            unverified = path.with_name(f".unverified-{path.name}")
            with files.atomic_writer(path, temporary=unverified) as file:
                self._store(target, file, _FIRST_FILE)

    def _store(self, target: trust.Target, file: BinaryIO, stage: _Stage) -> None:
        """Download a whole file. Raises TrustError at its end if it is not the signed one."""
        cache = CacheLimiter(file)
        for chunk in self._counter.counted(self._session.stream(target)):
            file.write(chunk)
            cache.written(file.tell())
            self._advance(stage, file.tell() / target.size)

    def _advance(self, stage: _Stage, fraction: float) -> None:
        """Report that a `fraction` of a stage is done, if that changes the overall percentage.

        Reports are kept rare, because each one writes a file and sends a D-Bus signal.
        """
        first, last = stage
        percent = int(100 * (first * (1 - fraction) + last * fraction))
        if percent != self._percent:
            self._percent = percent
            self._report(Operation.DOWNLOADING, percent / 100)

    def _check_free_space(self, size: int) -> None:
        require_space(self._work, size, str(self._offer.version))


def clear(work: Path) -> None:
    """Delete the downloaded files, once they are no longer needed."""
    for name in (_UKI, _DELTA, _BLOCKS):
        (work / name).unlink(missing_ok=True)


def _range_reader(file: BinaryIO) -> ranges.Fetch:
    def part(start: int, length: int) -> Iterator[bytes]:
        file.seek(start)
        yield file.read(length)

    return part
