"""Select and generate the delta updates that are published with a release.

A machine that runs one of the last few releases of a channel downloads a delta instead of the whole
root slot and UKI. A machine on any other release reuses the blocks that it already has, which needs
no additional published files.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from release.repository.bucket.contents import local_file, sha256_of
from release.repository.errors import RepositoryError
from services.lib.errors import StrakeError
from services.lib.release.version import Version
from services.lib.trust.layout import Channel, delta_name

MAX_DELTA_SOURCES = 3
"""The number of previous releases in a channel from which deltas are generated.

It is a fixed number because the publisher does not know which releases machines are running.
"""


@dataclass(frozen=True, slots=True)
class Payload:
    """The files of a release that an update installs: the root slot and the UKI."""

    version: Version
    slot: Path
    uki: Path

    @property
    def size(self) -> int:
        """The combined size of both files in bytes."""
        return self.slot.stat().st_size + self.uki.stat().st_size

    def local(self) -> Payload:
        """Return the payload as local files, which are downloaded if it is in a bucket."""
        return Payload(self.version, local_file(self.slot), local_file(self.uki))


GenerateDelta = Callable[[Payload, Payload, Path], str | None]
"""Writes the delta from an old to a new payload, and returns the root hash of the old slot.

It returns None if the releases are of different Debians, or the old one cannot apply deltas.
"""


@dataclass(frozen=True, slots=True)
class DeltaGenerator:
    """A function that generates deltas, and a callback for progress messages."""

    generate: GenerateDelta
    log: Callable[[str], None] = lambda _: None


@dataclass(frozen=True, slots=True)
class Delta:
    """A generated delta file. It applies to version `old`, whose slot has the given root hash."""

    old: Version
    root_hash: str
    path: Path
    sha256: str
    size: int


def delta_sources(
    channel: Channel | None, version: Version, barrier: Version | None
) -> tuple[Version, ...]:
    """Return the versions in a channel from which to generate deltas to `version`.

    These are the newest older releases that are not below `barrier`. Withdrawn releases count,
    because machines that run them need the next update most urgently. The result is empty if the
    channel already has a newer release, because machines update to that release instead.
    """
    if channel is None or (channel.current and channel.current.version > version):
        return ()
    known = {offer.version for offer in channel.offers}
    known |= {withdrawal.version for withdrawal in channel.withdrawn}
    newest = sorted((old for old in known if old < version), reverse=True)[:MAX_DELTA_SOURCES]
    return tuple(old for old in newest if barrier is None or old >= barrier)


def generate_deltas(
    delta_generator: DeltaGenerator, olds: Sequence[Payload], new: Payload, scratch: Path
) -> Iterator[Delta]:
    """Generate a delta from each of `olds` to `new`, in the directory `scratch`.

    A delta larger than half of the new slot and UKI is skipped. It would not be worth the storage,
    or the time that a machine needs to apply it.

    Raises:
        RepositoryError: generating a delta failed.
    """
    full_size = new.size
    for number, old in enumerate(olds, 1):
        delta_generator.log(
            f"generate delta from {old.version} to {new.version}, {number}/{len(olds)}"
        )
        if not (old.slot.is_file() and old.uki.is_file()):
            delta_generator.log(f"skipped: the files of {old.version} are not in the repository")
            continue
        path = scratch / delta_name(old.version)
        try:
            root_hash = delta_generator.generate(old.local(), new.local(), path)
        except StrakeError as error:
            raise RepositoryError(
                f"cannot generate the delta from {old.version} to {new.version}: {error.message}",
                error.advice if error.hint else "nothing was published",
                command=error.command,
            ) from error
        if root_hash is None:
            delta_generator.log(
                f"skipped: {old.version} has another Debian, or cannot apply deltas"
            )
            continue
        size = path.stat().st_size
        if size * 2 > full_size:
            delta_generator.log(
                f"skipped: {size:,} bytes is more than half of the full {full_size:,}"
            )
            path.unlink()
            continue
        delta_generator.log(f"{size:,} bytes instead of {full_size:,}")
        yield Delta(old.version, root_hash, path, sha256_of(path), size)
