"""The backup file: a compressed tar archive, which `age` may have encrypted.

    backup.json   the `Manifest`, which has the CA's key
    snapshot.db   as from `etcdctl snapshot save`; it ends with the SHA-256 of what comes before

Writing and reading both work on streams. So the snapshot never has to fit into memory, and needs no
unencrypted copy on a disk.
"""

from __future__ import annotations

import gzip
import hashlib
import io
import itertools
import json
import tarfile
import zlib
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import IO, Any, cast

from services.cluster.backup import age
from services.cluster.backup.status import FORMAT
from services.cluster.ca.issuer import ClusterCa
from services.cluster.ca.seed import MemberSeed
from services.lib.errors import StrakeError

MANIFEST = "backup.json"
SNAPSHOT = "snapshot.db"
# How a gzip file begins, and what a plain snapshot of etcd, a bbolt database, has at offset 16.
_GZIP_MAGIC = b"\x1f\x8b"
_BOLT_MAGIC = b"\xed\xda\x0c\xed"
_BOLT_MAGIC_AT = 16
_BLOCK = 1 << 16
_DIGEST = 32
_MAX_MANIFEST = 1 << 20


class BackupError(StrakeError):
    """A backup cannot be made, read or restored."""


class PlainSnapshot(BackupError):
    """A file is a snapshot of etcd, which lacks the CA's key."""


@dataclass(frozen=True, slots=True)
class Manifest:
    """What a restore needs besides the snapshot."""

    time: float
    seed: MemberSeed
    """The cluster's settings, its members at that time, and its CA."""
    retired: tuple[str, ...] = ()
    """The fingerprints of the earlier CAs."""
    network: bool = False
    """Whether the cluster has a container network."""

    def encode(self) -> bytes:
        fields = {"format": FORMAT, "time": self.time, "seed": json.loads(self.seed.encode())}
        fields |= {"retired": self.retired, "network": self.network}
        return json.dumps(fields, indent=1).encode()

    @classmethod
    def from_json(cls, stored: Any) -> Manifest:
        """Raises StrakeError, ValueError, LookupError or TypeError."""
        if stored["format"] != FORMAT:
            raise BackupError("a later release has written it", "update this machine")
        seed = MemberSeed.decode(json.dumps(stored["seed"]))
        ClusterCa.decode(seed.authority)  # This only checks that the CA is usable.
        return cls(float(stored["time"]), seed, tuple(stored["retired"]), bool(stored["network"]))


def write(
    file: IO[bytes], manifest: Manifest, size: int, snapshot: Iterable[bytes], passphrase: str
) -> None:
    """Write a backup with a snapshot of `size` bytes. An empty passphrase means no encryption."""
    encoded = manifest.encode()
    plain = itertools.chain(
        _entry(MANIFEST, len(encoded), (encoded,), manifest.time),
        _entry(SNAPSHOT, size, snapshot, manifest.time),
        (bytes(2 * tarfile.BLOCKSIZE),),  # Two empty blocks end a tar archive.
    )
    parts = _compressed(plain)
    file.writelines(age.encrypt(parts, passphrase) if passphrase else parts)


def _entry(name: str, size: int, parts: Iterable[bytes], time: float) -> Iterator[bytes]:
    """Yield one file of a tar archive: its header, its contents and its padding."""
    header = tarfile.TarInfo(name)
    written = 0
    header.size = size
    header.mode = 0o600
    header.mtime = int(time)
    yield header.tobuf()
    for part in parts:
        written += len(part)
        yield part
    if written != size:
        raise BackupError(f"the member has sent {written} of {size} bytes", "try again")
    yield bytes(-size % tarfile.BLOCKSIZE)


def _compressed(parts: Iterable[bytes]) -> Iterator[bytes]:
    compressor = zlib.compressobj(3, wbits=31)  # 31 selects the gzip format.
    yield from map(compressor.compress, parts)
    yield compressor.flush()


def read(
    file: IO[bytes],
    name: str,
    passphrase: Callable[[], str],
    snapshot: Callable[[bytes], object] = len,
) -> tuple[Manifest, bool]:
    """Verify a whole backup, and return its manifest and whether it is encrypted.

    Args:
        name: what errors call the file.
        passphrase: is called if the backup is encrypted.
        snapshot: is called with each part of the snapshot. The default discards them. They are not
            verified yet, so the caller must throw them away if this function raises.

    Raises:
        BackupError: the file is not an intact backup. OSError: it cannot be read.
    """
    start = file.read(len(age.MAGIC))
    if start == age.MAGIC:
        parts: Iterable[bytes] = age.decrypt(file, passphrase())
    elif start.startswith(_GZIP_MAGIC):
        parts = itertools.chain((start,), iter(lambda: file.read(_BLOCK), b""))
    elif start[_BOLT_MAGIC_AT:].startswith(_BOLT_MAGIC):
        raise PlainSnapshot(
            f"{name} is a snapshot of etcd, and lacks the key of the cluster's CA",
            "it can be restored on a member, or on a machine with a member's config of that time",
        )
    elif not start:
        raise BackupError(f"{name} is empty", "copy it again, or use another")
    else:
        raise BackupError(f"{name} is not a backup", "`fleetctl backup save` writes one")
    try:
        with gzip.GzipFile(fileobj=io.BufferedReader(_Reader(parts))) as plain:
            manifest = _unpack(plain, snapshot)
            while plain.read(_BLOCK):  # The checksums are at the end.
                pass
    except (BackupError, age.DecryptionError) as error:
        raise BackupError(f"cannot read the backup {name}: {error.message}", error.hint) from None
    except _INVALID:
        message = f"cannot read the backup {name}: it is damaged or incomplete"
        raise BackupError(message, "copy it again, or use another") from None
    return manifest, start == age.MAGIC


_INVALID = (
    StrakeError,
    tarfile.TarError,
    gzip.BadGzipFile,
    zlib.error,
    EOFError,
    ValueError,
    LookupError,
    TypeError,
)


def _unpack(plain: gzip.GzipFile, snapshot: Callable[[bytes], object]) -> Manifest:
    manifest = None
    is_complete = False
    with tarfile.open(fileobj=cast("IO[bytes]", plain), mode="r|") as archive:
        for entry in archive:
            contents = archive.extractfile(entry) if entry.isreg() else None
            if contents and entry.name == MANIFEST:
                manifest = Manifest.from_json(json.loads(contents.read(_MAX_MANIFEST)))
            elif contents and entry.name == SNAPSHOT and not is_complete:
                _copy_snapshot(contents, entry.size, snapshot)
                is_complete = True
    if manifest is None or not is_complete:
        raise BackupError("it is another kind of archive")
    return manifest


def _copy_snapshot(contents: IO[bytes], size: int, snapshot: Callable[[bytes], object]) -> None:
    """Pass a snapshot on in blocks, and check the SHA-256 in its last 32 bytes."""
    digest = hashlib.sha256()
    left = max(0, size - _DIGEST)
    while block := contents.read(min(left, _BLOCK)):
        digest.update(block)
        snapshot(block)
        left -= len(block)
    if contents.read() != digest.digest():
        raise BackupError("the checksum of its snapshot is wrong")
    snapshot(digest.digest())


class _Reader(io.RawIOBase):
    """A file with the concatenation of some parts."""

    def __init__(self, parts: Iterable[bytes]) -> None:
        self._parts = filter(None, parts)
        self._rest = memoryview(b"")

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        self._rest = self._rest or memoryview(next(self._parts, b""))
        size = min(len(buffer), len(self._rest))
        buffer[:size] = self._rest[:size]
        self._rest = self._rest[size:]
        return size
