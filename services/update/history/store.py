"""The directory of kept releases. Only the update agent changes `releases`.

    releases/VERSION/release.json   the digests of the release's parts, and the release it needs
    releases/VERSION/PART.delta     the root slot, the UKI, and each extension
    releases/VERSION/damaged        why the release was refused, if it was
    channel.json                    see `catalog`
    lists/                          see `contents`
    vulnerabilities/                see `vulnerabilities`

A release's directory is complete and synced before it gets its name.
"""

from __future__ import annotations

import json
import os
import shutil
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from services.lib import files
from services.lib.release.version import Version, VersionError, parse_version
from services.lib.trust.file_names import is_file_name
from services.update.errors import IntegrityError

STORE = Path("/var/lib/strake/update/history")
ROOT = "root"
KERNEL = "kernel"
EXTENSION = "extension-"
"""The names of the parts. That of an extension continues with the extension's name."""

_FORMAT = 1
_RECORD = "release.json"
_DAMAGED = "damaged"
_UNFINISHED = ".unfinished"


class UnusableReleaseError(IntegrityError):
    """A kept release cannot be rebuilt. The message is the cause alone."""


@dataclass(frozen=True, slots=True)
class Part:
    """A file of a kept release.

    Attributes:
        has_base: whether its delta refers to the same part of the base release.
        is_published: for an extension, whether it was compared with the signed metadata.
    """

    sha256: str
    size: int
    delta_sha256: str
    has_base: bool
    is_published: bool = True


@dataclass(frozen=True, slots=True)
class Record:
    """The description of a kept release.

    Attributes:
        name: the file name of its UKI, without the boot counter and the suffix.
        order: a number that is higher for a release that was kept later.
        base: the release that was running when this one was kept.
        absent: the enabled extensions that the release does not publish.
    """

    version: Version
    root_hash: str
    name: str
    order: int
    base: Version
    base_root_hash: str
    parts: Mapping[str, Part]
    absent: tuple[str, ...] = ()

    @property
    def extensions(self) -> list[str]:
        """The names of the extensions whose builds are kept."""
        return [name.removeprefix(EXTENSION) for name in self.parts if name.startswith(EXTENSION)]


@dataclass(frozen=True, slots=True)
class HistoryStore:
    """The directory. Methods that change it raise OSError."""

    top: Path = STORE

    @property
    def kernel(self) -> Path:
        """Where the UKI of a release is rebuilt before it is installed."""
        return self.top / "kernel.efi"

    def directory(self, version: Version) -> Path:
        """Return the directory of a kept release."""
        return self._releases / str(version)

    def delta(self, version: Version, part: str) -> Path:
        """Return the path of a part's delta."""
        return self.directory(version) / f"{part}.delta"

    def versions(self) -> list[Version]:
        """Return the kept releases, last kept first. Those with a damaged record come last."""
        order_by_version = {}
        for path in self._releases.glob("*.*.*"):
            with suppress(VersionError):
                version = parse_version(path.name)
                order_by_version[version] = -1
                with suppress(UnusableReleaseError):
                    order_by_version[version] = self.record(version).order
        return sorted(
            order_by_version, key=lambda version: (order_by_version[version], version), reverse=True
        )

    def record(self, version: Version) -> Record:
        """Read the record of a kept release. Raises UnusableReleaseError."""
        path = self.directory(version) / _RECORD
        try:
            return _parse(json.loads(path.read_bytes()), version)
        except OSError as error:
            raise UnusableReleaseError(f"{path} cannot be read: {error.strerror}") from error
        except (ValueError, LookupError, TypeError, AttributeError, VersionError) as error:
            raise UnusableReleaseError(f"{path} is damaged, or has a newer format") from error

    def chain(self, version: Version, live: Collection[str]) -> list[Record]:
        """Return the record of a release, that of its base, and so on, until a base is in a slot.

        `live` has the root hashes of the releases in the slots.

        Raises:
            UnusableReleaseError: a record is damaged, or a base is gone.
        """
        kept = self.versions()
        records = [self.record(version)]
        while (last := records[-1]).base_root_hash not in live:
            base = self.record(last.base) if last.base in kept else None
            if base is None or base.root_hash != last.base_root_hash or base in records:
                raise UnusableReleaseError(
                    f"it is stored as a delta against {last.base}, which is no longer on this"
                    " machine"
                )
            records.append(base)
        return records

    def size(self, version: Version) -> int:
        """Return the number of bytes that a kept release takes, or 0 if it is not kept."""
        with suppress(OSError):
            return sum(path.stat().st_size for path in self.directory(version).iterdir())
        return 0

    def damage(self, version: Version) -> str:
        """Return why a release was refused the last time, or "" if it was not."""
        with suppress(OSError):
            return (self.directory(version) / _DAMAGED).read_text(errors="replace").strip()
        return ""

    def note_damage(self, version: Version, cause: str) -> None:
        """Record why a release was refused, or that it was accepted if `cause` is empty."""
        path = self.directory(version) / _DAMAGED
        with suppress(OSError):  # the note is only for display
            if cause:
                files.write(path, f"{cause}\n".encode())
            else:
                path.unlink()

    @contextmanager
    def draft(self) -> Iterator[Path]:
        """Yield an empty directory for a release's deltas. It is deleted unless it is committed."""
        self.discard_unfinished()
        draft = self._releases / _UNFINISHED
        draft.mkdir(parents=True)
        try:
            yield draft
        finally:
            self.discard_unfinished()

    def commit(self, draft: Path, record: Record) -> None:
        """Make a draft the directory of a release. An earlier directory of it is replaced."""
        versions = {"version": str(record.version), "base": str(record.base)}
        document = {"format": _FORMAT, **asdict(record), **versions}
        files.write(draft / _RECORD, json.dumps(document, indent=1).encode())
        if self.directory(record.version).exists():
            shutil.rmtree(self.directory(record.version))
        draft.rename(self.directory(record.version))
        for directory in (self._releases, self.top, self.top.parent):
            files.sync_directory(directory)

    def delete(self, version: Version) -> None:
        """Delete a kept release."""
        shutil.rmtree(self.directory(version))

    def discard_unfinished(self) -> None:
        """Delete what an interrupted `draft` has left."""
        shutil.rmtree(self._releases / _UNFINISHED, ignore_errors=True)

    def space(self) -> tuple[int, int]:
        """Return the free and the total bytes of the file system."""
        self.top.mkdir(parents=True, exist_ok=True)
        stats = os.statvfs(self.top)
        return stats.f_bavail * stats.f_frsize, stats.f_blocks * stats.f_frsize

    @property
    def _releases(self) -> Path:
        return self.top / "releases"


def _parse(document: Mapping[str, Any], version: Version) -> Record:
    if document["format"] != _FORMAT or document["version"] != str(version):
        raise ValueError("another format or version")
    parts = {name: Part(**fields) for name, fields in document["parts"].items()}
    names = (document["name"], *parts, *document["absent"])
    if not {ROOT, KERNEL} <= parts.keys() or not all(map(is_file_name, names)):
        raise ValueError("a part is missing or has an invalid name")
    return Record(
        version,
        # Even a damaged record gives a hash of valid form, from which callers can take a UUID.
        bytes.fromhex(document["root_hash"]).rjust(32, b"\0").hex(),
        document["name"],
        int(document["order"]),
        parse_version(document["base"]),
        str(document["base_root_hash"]),
        parts,
        tuple(document["absent"]),
    )
