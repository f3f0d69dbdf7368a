"""Write an export as an OCI image layout. It needs no links or permissions, so FAT will do."""

import errno
import fcntl
import json
import os
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

from release.publishing.export.oci.contents import ExportError
from release.publishing.export.oci.run import Chunks
from services.lib import files
from services.lib.oci import artifact
from services.lib.oci.artifact import LAYOUT_BLOBS, LAYOUT_FILE, LAYOUT_INDEX, REF_NAME, File
from services.lib.oci.reference import DEFAULT_TAG

_PARTIAL = ".export-partial"
_HINTS: dict[int | None, str] = {
    errno.ENOSPC: "free some space, or export less with --channel, --since or --updates-only",
    errno.EFBIG: "FAT32 holds no file of 4 GiB or more; pass --updates-only, or use ext4",
}
_UNREADABLE = (OSError, ValueError, KeyError, TypeError, AttributeError)


class DirectoryDestination:
    """A directory, which may also hold other files and other images. Use it through `opened`."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._blobs = directory / LAYOUT_BLOBS

    @classmethod
    @contextmanager
    def opened(cls, directory: Path) -> Iterator[DirectoryDestination]:
        """Create and lock the layout. An OSError in the block becomes an ExportError."""
        try:
            with ExitStack() as stack:
                _check_usable(directory)
                (directory / LAYOUT_BLOBS).mkdir(parents=True, exist_ok=True)
                lock = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
                stack.callback(os.close, lock)
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                destination = cls(directory)
                destination._write(LAYOUT_FILE, artifact.encode({"imageLayoutVersion": "1.0.0"}))
                yield destination
        except BlockingIOError as error:
            raise ExportError(f"another export is writing to {directory}", "wait for it") from error
        except OSError as error:
            hint = _HINTS.get(error.errno, "check that the medium is attached and writable")
            raise ExportError(f"cannot write to {directory}: {error.strerror}", hint) from error

    def __str__(self) -> str:
        return str(self._directory)

    def current(self) -> bytes | None:
        """Return the tagged document. A damaged one counts as missing, so that it is repaired."""
        with suppress(*_UNREADABLE):
            (entry,) = filter(_is_ours, self._entries())
            data = (self._blobs / artifact.digest_of(entry)).read_bytes()
            return data if File.of("", data).sha256 == artifact.digest_of(entry) else None
        return None

    def has(self, file: File) -> bool:
        """Return whether the blob is there and intact."""
        with suppress(OSError):
            return files.sha256(self._blobs / file.sha256) == file.sha256
        return False

    def read(self, sha256: str) -> bytes:
        """Return a small blob, or nothing if it is missing."""
        with suppress(OSError):
            return (self._blobs / sha256).read_bytes()
        return b""

    def put(self, file: File, chunks: Chunks) -> None:
        """Store a blob durably."""
        partial = self._directory / _PARTIAL
        with files.atomic_writer(self._blobs / file.sha256, temporary=partial) as target:
            target.writelines(chunks())

    def publish(self, manifests: Sequence[bytes], index: bytes) -> None:
        """Move the tag, and then delete the blobs that no image needs any longer."""
        for data in (*manifests, index):
            self._write(f"{LAYOUT_BLOBS}/{File.of('', data).sha256}", data)
        ours = File.of("", index).descriptor(artifact.INDEX)
        old = self._entries()
        replaced = self._reachable([entry for entry in old if _is_ours(entry)])
        # Other images stay, but not an entry without a name that is a part of the earlier export.
        others = (entry for entry in old if not _is_ours(entry))
        entries = [entry for entry in others if _name(entry) or _sha(entry) not in replaced]
        entries.append({**ours, "annotations": {REF_NAME: DEFAULT_TAG}})
        document = {"schemaVersion": 2, "mediaType": artifact.INDEX, "manifests": entries}
        self._write(LAYOUT_INDEX, artifact.encode(document))
        needed = self._reachable(entries)
        for path in self._blobs.iterdir():
            with suppress(ValueError):  # The file is not named like a blob.
                if artifact.checked_sha256(path.name) not in needed:
                    path.unlink()
        files.sync_directory(self._blobs)

    def _entries(self) -> list[dict[str, Any]]:
        """Return the well-formed entries of the layout's index, or none if it is unreadable."""
        with suppress(*_UNREADABLE):
            entries = json.loads((self._directory / LAYOUT_INDEX).read_bytes())["manifests"]
            return [
                entry
                for entry in entries
                if _sha(entry).isalnum() and isinstance(_name(entry), str)
            ]
        return []

    def _reachable(self, entries: list[dict[str, Any]]) -> set[str]:
        """Return the digests of some indexes or manifests, and of all that they refer to."""
        found: set[str] = set()
        while entries:
            *entries, entry = entries
            with suppress(*_UNREADABLE):
                digest = artifact.digest_of(entry)
                if digest not in found:
                    found.add(digest)
                    document = json.loads((self._blobs / digest).read_bytes())
                    entries += document.get("manifests", ())
                    blobs = (document.get("config"), *document.get("layers", ()))
                    found.update(map(_sha, filter(None, blobs)))
        return found

    def _write(self, relative: str, data: bytes) -> None:
        path = self._directory / relative
        with suppress(OSError):
            if path.read_bytes() == data:
                return
        with files.atomic_writer(path, temporary=self._directory / _PARTIAL) as target:
            target.write(data)


def _check_usable(directory: Path) -> None:
    if (directory / "metadata/timestamp.json").exists():
        raise ExportError(f"{directory} is a release repository", "export to another directory")
    if (directory / LAYOUT_FILE).exists():
        return
    for name in (LAYOUT_INDEX, LAYOUT_BLOBS):
        path = directory / name
        if path.is_file() or (path.is_dir() and any(path.iterdir())):
            raise ExportError(
                f"{directory} contains {name}, but is no OCI image layout",
                "export to a new directory inside it",
            )


def _name(entry: dict[str, Any]) -> str:
    name: str = entry.get("annotations", {}).get(REF_NAME, "")
    return name


def _sha(entry: dict[str, Any]) -> str:
    return str(entry["digest"]).partition(":")[2]


def _is_ours(entry: dict[str, Any]) -> bool:
    """Return whether an entry of the layout's index has the tag that exports use."""
    return _name(entry) == DEFAULT_TAG
