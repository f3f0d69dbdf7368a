"""The releases on this machine: in the two slots, and kept on STATE.

An earlier release is *kept* as a delta from a newer one. Its *chain* is the deltas that rebuild it
from a release in a slot. STATE is the writable partition.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass
from enum import StrEnum
from pathlib import Path

from services.lib.release.version import Version, parse_version
from services.update.delta import hashtree, uki
from services.update.delta.hashtree import VerityParams
from services.update.errors import IntegrityError, UnsupportedError
from services.update.extensions.host import ExtensionHost
from services.update.history.store import HistoryStore, UnusableReleaseError
from services.update.machine.disk import BootDisk, this_machine
from services.update.machine.slots import Entry


class Place(StrEnum):
    """Where a release is."""

    RUNNING = "running"
    STAGED = "staged"
    """In the inactive slot, and it boots next."""
    SLOT = "slot"
    """In the inactive slot."""
    KEPT = "kept"


@dataclass(frozen=True, slots=True)
class LocalRelease:
    """A release on this machine. `size` is what it takes on STATE, in bytes.

    `problem` says why a kept release cannot be used, as far as that is known without reading it.
    """

    version: Version
    place: Place
    root_hash: str = ""
    size: int = 0
    problem: str = ""


@dataclass(frozen=True, slots=True)
class InactiveRelease:
    """The complete release in the inactive slot, with the paths of its partition and its UKI."""

    entry: Entry
    verity: VerityParams
    slot: Path
    kernel: Path

    def verify(self) -> None:
        """Compare the slot with the root hash in its UKI. Raises IntegrityError."""
        try:
            with self.slot.open("rb") as slot:
                for _ in hashtree.verified(slot, self.verity):
                    pass
        except IntegrityError as error:
            raise IntegrityError(
                f"{self.entry.version} in the inactive slot is damaged: {error.message}"
            ) from error


def inactive_release(machine: BootDisk) -> InactiveRelease | None:
    """Return the release in the inactive slot, or None if the slot holds no complete release."""
    disk = machine.read_disk_state()
    entry = disk.entry(disk.inactive.partition)
    kernel = machine.image(disk.inactive.partition)
    if entry is None or kernel is None or entry.is_development:
        return None
    with kernel.open("rb") as image:
        verity = VerityParams.from_command_line(uki.command_line(image))
    return InactiveRelease(entry, verity, machine.device(disk.inactive.label), kernel)


def take(machine: BootDisk, store: HistoryStore) -> list[LocalRelease]:
    """List the running release, the one in the inactive slot, and the kept ones. Raises OSError."""
    found = [LocalRelease(machine.version, Place.RUNNING, machine.running.root_hash)]
    if inactive := inactive_release(machine):
        place = Place.STAGED if machine.next_boot_version else Place.SLOT
        found.append(LocalRelease(inactive.entry.version, place, inactive.verity.root_hash))
    return [*found, *_kept(store, found)]


def of_this_machine() -> list[LocalRelease]:
    """Call `take` for the local machine. One without slots has only the running release."""
    try:
        return take(this_machine(), HistoryStore())
    except UnsupportedError:
        return [LocalRelease(ExtensionHost().running(), Place.RUNNING)]


def _kept(store: HistoryStore, in_slots: Sequence[LocalRelease]) -> Iterator[LocalRelease]:
    """Yield the releases that are kept on STATE, except those that are in a slot too."""
    for version in store.versions():
        if any(release.version == version for release in in_slots):
            continue
        try:
            chain = store.chain(version, [release.root_hash for release in in_slots])
            # The chain begins with the record of `version` itself.
            root_hash = chain[0].root_hash
            problem = store.damage(version)
        except UnusableReleaseError as error:
            root_hash = ""
            problem = error.message
        yield LocalRelease(version, Place.KEPT, root_hash, store.size(version), problem)


def to_json(releases: Sequence[LocalRelease]) -> str:
    """Serialize a list for D-Bus."""
    return json.dumps(
        [{**asdict(release), "version": str(release.version)} for release in releases]
    )


def from_json(text: str) -> list[LocalRelease]:
    """Invert `to_json`."""
    return [
        LocalRelease(
            **{**row, "version": parse_version(row["version"]), "place": Place(row["place"])}
        )
        for row in json.loads(text)
    ]
