"""What the agent saves before it changes the disk: /etc, and the release in the inactive slot.

History never prevents an update. If something cannot be saved, the update goes on and says so. Kept
releases are deleted if a download needs their space.

A *kept* release is an earlier one that is stored in /var, as deltas against the release that was
running when it was saved.
"""

from __future__ import annotations

import hashlib
import os
from collections.abc import Collection, Iterable, Iterator
from contextlib import ExitStack, suppress
from dataclasses import replace
from pathlib import Path

from services.lib import trust
from services.lib.errors import StrakeError
from services.lib.release import architectures, variants
from services.lib.release.version import Version
from services.lib.text.sizes import mebibytes
from services.update.delta import hashtree
from services.update.errors import NoSpaceError
from services.update.extensions.host import ExtensionHost
from services.update.extensions.store import ExtensionStore
from services.update.history import catalog, contents, inventory, reverse_delta, vulnerabilities
from services.update.history.inventory import InactiveRelease, Place
from services.update.history.reverse_delta import EMPTY, View
from services.update.history.store import EXTENSION, KERNEL, ROOT, HistoryStore, Part, Record
from services.update.machine import slots
from services.update.machine.disk import BootDisk
from services.update.machine.space import RESERVED_BYTES
from services.update.machine.status import Result, State

SNAPSHOT_UNIT = "strake-etc-snapshot.service"
"""The agent has no capabilities, so it cannot read all of /etc itself."""

_FREE_SHARE = 0.05
_MAX_FREE_BYTES = 1 << 30
"""Kept releases leave this share of the file system free, up to this size."""
_SYNC_BYTES = 4 << 20
"""Dirty pages count as the agent's memory, so a delta is synced at this interval."""


class Keeper:
    """The history's side of one update attempt.

    Attributes:
        limit: the number of earlier releases to keep, including the one in the inactive slot.
        host: the host whose /etc and extensions are saved, or None to leave them out.
        notes: what was not saved, and why, for the user.
    """

    def __init__(
        self,
        store: HistoryStore,
        machine: BootDisk,
        limit: int,
        state: State,
        host: ExtensionHost | None = None,
    ) -> None:
        self.store = store
        self.machine = machine
        self.limit = limit
        self.host = host
        self.notes: list[str] = []
        self._state = state
        self._has_snapshot = False
        self._tried_inactive = False

    def prepare(self, step: slots.Step) -> None:
        """Save what is lost if `step`, and the rest of an installation, is applied."""
        if isinstance(step, slots.DestructiveStep) and not self._tried_inactive and self.limit:
            try:
                self.keep_inactive()
            except (StrakeError, OSError) as error:
                self._note(f"{self.machine.previous} is not kept", error)
        if self.host is not None and not self._has_snapshot:
            self._has_snapshot = True
            try:
                self.host.systemctl("start", SNAPSHOT_UNIT)
            except StrakeError:
                self._note("/etc was not snapshotted", f"see `journalctl -u {SNAPSHOT_UNIT}`")

    def keep_inactive(self, needed: Collection[Version] = ()) -> None:
        """Keep the release in the inactive slot, if it ever ran here.

        Args:
            needed: kept releases that are about to be rebuilt from the inactive slot's release.
                That release is then kept even if it never ran, and may take all free space but
                `RESERVED_BYTES`. They are not deleted to make room.

        Raises:
            StrakeError, OSError: the slot is damaged, or there is no room.
        """
        self._tried_inactive = True
        inactive = inventory.inactive_release(self.machine)
        if inactive is None or inactive.entry.version == self.machine.version:
            return
        if needed or self._has_run(inactive.entry):
            with self.store.draft() as draft:
                _Writer(self, draft, needed).write(inactive)

    def remember(self, session: trust.Session, channel: str, staged: Version) -> None:
        """Download the package lists of the running and the staged release, for use offline."""
        for version in (self.machine.version, staged):
            with suppress(StrakeError, OSError):
                contents.Lists(self.store, session, channel).packages(version)

    def remember_vulnerabilities(
        self, session: trust.Session, channel: str, staged: Version | None, flavor: str
    ) -> None:
        """Download what is published about the running and the staged release, for use offline."""
        releases = ((self.machine.version, self.machine.flavor), (staged, flavor))
        for version, release_flavor in releases:
            variant = variants.of(architectures.running(), release_flavor)
            with suppress(StrakeError, OSError):
                if version is not None and variant in variants.ALL:
                    vulnerabilities.fetch(self.store, session, channel, version, variant.name)

    def saw(self, channel: trust.Channel) -> catalog.Catalog:
        """Record the releases and withdrawals of a verified channel."""
        return catalog.record(self.store, channel)

    def tidy(self) -> None:
        """Delete the releases beyond the limit, and those for which there is no space."""
        try:
            self.store.discard_unfinished()
            self.store.kernel.unlink(missing_ok=True)
            local = inventory.take(self.machine, self.store)
            counted_places = self._counted_places()
            earlier = [release for release in local if release.place in counted_places]
            earlier.sort(key=lambda release: bool(release.problem))  # unusable ones last
            wanted = {release.version for release in earlier[: self.limit]}
            wanted |= {release.version for release in local if release.place is Place.STAGED}
            for version in set(self.store.versions()) - wanted:
                self.store.delete(version)
            self.make_room(size=0, floor=self.floor())
            contents.prune(self.store, [release.version for release in local], self.machine.version)
            vulnerabilities.prune(self.store, [release.version for release in local])
        except (StrakeError, OSError) as error:
            print(f"old releases were not deleted: {error}", flush=True)

    def _counted_places(self) -> list[Place]:
        """Return the places whose releases count towards the limit."""
        inactive = inventory.inactive_release(self.machine)
        if inactive and self._has_run(inactive.entry):
            return [Place.KEPT, Place.SLOT]
        return [Place.KEPT]

    def floor(self) -> int:
        """Return the number of bytes that kept releases leave free."""
        _, total = self.store.space()
        share = int(total * _FREE_SHARE)
        return max(RESERVED_BYTES, min(share, _MAX_FREE_BYTES))

    def make_room(self, size: int, floor: int, needed: Collection[Version] = ()) -> bool:
        """Delete kept releases, oldest first, until `size` bytes fit. Return whether they do.

        `floor` bytes must stay free besides. The releases in `needed` are not deleted.
        """
        spare = [version for version in self.store.versions() if version not in needed]
        while self._free_bytes() < size + floor:
            if not spare:
                return False
            version = spare.pop()
            self.store.delete(version)
            self._note(f"the kept release {version} was deleted", "its space is needed")
        return True

    def give_way(self, missing: int) -> bool:
        """Free `missing` bytes for a download, if the kept releases take that many."""
        if sum(map(self.store.size, self.store.versions())) < missing:
            return False
        return self.make_room(self._free_bytes() + missing, floor=0)

    def _free_bytes(self) -> int:
        free, _ = self.store.space()
        return free

    def _has_run(self, entry: slots.Entry) -> bool:
        """Return whether a release ran and was healthy, and was not only staged."""
        history = self._state.history
        ran = {update.previous for update in history}
        ran |= {update.version for update in history if update.result is Result.GOOD}
        for version in self.store.versions():
            with suppress(StrakeError):
                ran |= {version, self.store.record(version).base}
        is_marked_good = entry.tries_left is None
        return is_marked_good or entry.version in ran

    def _note(self, what: str, why: object) -> None:
        cause = why.strerror if isinstance(why, OSError) else why
        self.notes.append(f"{what}: {cause}")
        print(self.notes[-1], flush=True)


class _Writer:
    """Writes the deltas of one release into a draft."""

    def __init__(self, keeper: Keeper, draft: Path, needed: Collection[Version]) -> None:
        self._keeper = keeper
        self._draft = draft
        self._needed = needed
        self._floor = RESERVED_BYTES if needed else keeper.floor()

    def write(self, inactive: InactiveRelease) -> None:
        machine = self._keeper.machine
        store = self._keeper.store
        version = inactive.entry.version
        parts = {
            ROOT: self._root(inactive),
            KERNEL: self._file(KERNEL, inactive.kernel, machine.image(machine.running.partition)),
        }
        absent: tuple[str, ...] = ()
        if self._keeper.host is not None:
            builds = ExtensionStore(self._keeper.host)
            directory = builds.top / str(version)
            absent = tuple(sorted(path.stem for path in directory.glob("*.absent")))
            for image in sorted(directory.glob("*.raw")):
                name = EXTENSION + image.stem
                base = builds.file(machine.version, image.stem)
                published = builds.has(version, image.stem, "sha256")
                parts[name] = replace(self._file(name, image, base), is_published=published)
        record = Record(
            version,
            inactive.verity.root_hash,
            inactive.entry.stem,
            self._next_order(),
            machine.version,
            machine.running.root_hash,
            parts,
            absent,
        )
        store.commit(self._draft, record)

    def _next_order(self) -> int:
        store = self._keeper.store
        with suppress(IndexError, StrakeError):
            last_kept = store.versions()[0]
            return store.record(last_kept).order + 1
        return 0

    def _root(self, inactive: InactiveRelease) -> Part:
        machine = self._keeper.machine
        with inactive.slot.open("rb") as slot, machine.slot(machine.running_slot) as running:
            target = View.of(slot, inactive.verity.end)
            base = View.of(running, machine.running.end)
            return self._part(ROOT, target, base, hashtree.verified(slot, inactive.verity))

    def _file(self, name: str, path: Path, base_path: Path | None) -> Part:
        with ExitStack() as stack:
            target = View.of(stack.enter_context(path.open("rb")))
            base = EMPTY
            if base_path is not None and base_path.exists():
                base = View.of(stack.enter_context(base_path.open("rb")))
            return self._part(name, target, base, target.chunks())

    def _part(self, name: str, target: View, base: View, chunks: Iterable[bytes]) -> Part:
        content_hash = hashlib.sha256()
        delta_hash = hashlib.sha256()

        def hashed() -> Iterator[bytes]:
            for chunk in chunks:
                content_hash.update(chunk)
                yield chunk

        with (self._draft / f"{name}.delta").open("wb") as file:
            synced = 0
            for piece in reverse_delta.encode(target, base, hashed()):
                self._require_room(len(piece))
                delta_hash.update(piece)
                file.write(piece)
                file.flush()
                if file.tell() - synced >= _SYNC_BYTES:
                    synced = file.tell()
                    os.fdatasync(file.fileno())
            os.fsync(file.fileno())
        return Part(
            content_hash.hexdigest(),
            target.size,
            delta_hash.hexdigest(),
            has_base=base is not EMPTY,
        )

    def _require_room(self, size: int) -> None:
        if not self._keeper.make_room(size, self._floor, self._needed):
            raise NoSpaceError(
                f"less than {mebibytes(self._floor)} would be left free in /var",
                "enlarge the disk and reboot, or check what uses the space",
                command="sudo du -xh /var | sort -h | tail",
            )
