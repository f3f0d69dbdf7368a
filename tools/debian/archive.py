"""Download and verify the package indices of a Debian archive.

All data from a mirror is verified against a pinned key before it is used. gpgv verifies InRelease,
and InRelease has the hash and size of each package index. Indices are cached in the store by hash,
so an unchanged index is downloaded only once.
"""

from __future__ import annotations

import hashlib
import lzma
import zlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from datetime import date, datetime
from itertools import product
from pathlib import Path

from tools.debian import release, signature
from tools.debian import store as stores
from tools.debian.errors import MirrorError, SignatureError
from tools.debian.lock import NATIVE, LockedSuite
from tools.debian.package_list import Suite
from tools.debian.source_order import DebianMirror
from tools.debian.transport import MIRROR_HINT, Transport

_INRELEASE_LIMIT = 8 << 20
_INDEX_LIMIT = 512 << 20
_GZIP = 16 + zlib.MAX_WBITS


@dataclass(frozen=True, slots=True)
class SuiteIndex:
    """A verified suite: the text of its Release file and of its Packages indices."""

    suite: Suite
    locked: LockedSuite
    release_text: str
    packages: str
    architecture: str = NATIVE


def release_url(suite: Suite, mirror: DebianMirror) -> str:
    """Return the URL of a suite's signed release file."""
    return f"{mirror.archive_url(suite.archive)}/dists/{suite.name}/InRelease"


def fetch_suite(
    suite: Suite,
    mirror: DebianMirror,
    transport: Transport,
    store: Path,
    keys: Sequence[Path],
    now: datetime,
    *,
    architecture: str = NATIVE,
    gpgv: Sequence[str] = ("gpgv",),
    note: Callable[[str], None] = lambda _: None,
    allow_expired: bool = False,
    snapshot: date | None = None,
) -> SuiteIndex:
    """Fetch and verify a suite's indices for its components and one architecture.

    With `snapshot`, they must have been valid on that day instead of `now`.

    Raises:
        SignatureError: InRelease is not signed by a pinned key or has expired, or an index does not
            match its signed hash.
        MirrorError: the mirror is unreachable or lacks a file.
        StoreError: the store cannot be written.
    """
    base = f"{mirror.archive_url(suite.archive)}/dists/{suite.name}"
    note(f"{suite.name}: release file")
    signed = transport.read(release_url(suite, mirror), _INRELEASE_LIMIT)
    text = signature.verify(signed, keys, f"{suite.name}/InRelease", gpgv)
    verified = release.parse(text)
    release.check(verified, suite.name, now, allow_expired, snapshot)
    parts = []
    # Some archives list their architecture-independent packages only in an index of their own.
    architectures = (architecture, "all") if verified.splits_arch_all else (architecture,)
    for component, arch in product(suite.components, architectures):
        note(f"{suite.name}: {arch} package index")
        file = verified.files.get(f"{component}/binary-{arch}/Packages.xz")
        if file is None:
            raise SignatureError(
                f"{suite.name}: the release file lists no package index for {arch} in {component}"
            )
        parts.append(_index(base, file, verified.by_hash, transport, store, suite.name))
    locked = LockedSuite(suite.name, hashlib.sha256(signed).hexdigest(), verified.epoch)
    return SuiteIndex(suite, locked, text, "\n\n".join(filter(None, parts)), architecture)


def with_components(
    index: SuiteIndex,
    components: Sequence[str],
    mirror: DebianMirror,
    transport: Transport,
    store: Path,
) -> SuiteIndex:
    """Return an index that also has the packages of more components, such as `contrib`.

    A component that the suite's release file does not list adds no packages. Raises like
    `fetch_suite`.
    """
    suite = index.suite
    verified = release.parse(index.release_text)
    base = f"{mirror.archive_url(suite.archive)}/dists/{suite.name}"
    added = [component for component in components if component not in suite.components]
    architectures = (index.architecture, *(["all"] if verified.splits_arch_all else []))
    paths = (
        f"{component}/binary-{arch}/Packages.xz"
        for component, arch in product(added, architectures)
    )
    parts = [
        _index(base, verified.files[path], verified.by_hash, transport, store, suite.name)
        for path in paths
        if path in verified.files
    ]
    return replace(
        index,
        suite=replace(suite, components=(*suite.components, *added)),
        packages="\n\n".join(filter(None, (index.packages, *parts))),
    )


def fetch_sources(
    index: SuiteIndex, mirror: DebianMirror, transport: Transport, store: Path
) -> str:
    """Fetch and verify the Sources indices of a verified suite. Raises like `fetch_suite`."""
    suite = index.suite
    verified = release.parse(index.release_text)
    base = f"{mirror.archive_url(suite.archive)}/dists/{suite.name}"
    listed = (
        verified.files.get(f"{component}/source/Sources.xz") for component in suite.components
    )
    return "\n\n".join(
        _index(base, file, verified.by_hash, transport, store, suite.name)
        for file in listed
        if file is not None
    )


def fetch_contents(
    index: SuiteIndex, component: str, mirror: DebianMirror, transport: Transport, store: Path
) -> str:
    """Fetch and verify the list of files in a component's packages for all architectures.

    Raises like `fetch_suite`.
    """
    suite = index.suite
    verified = release.parse(index.release_text)
    base = f"{mirror.archive_url(suite.archive)}/dists/{suite.name}"
    if (file := verified.files.get(f"{component}/Contents-all.gz")) is None:
        raise SignatureError(f"{suite.name}: the release file lists no contents of {component}")
    return _index(base, file, verified.by_hash, transport, store, suite.name)


def _index(
    base: str,
    file: release.IndexFile,
    by_hash: bool,
    transport: Transport,
    store: Path,
    what: str,
) -> str:
    """Return the text of an index, from the store or else from the mirror, verified by its hash.

    `base` is the suite's URL, and `what` names the suite in errors. `by_hash` says that the archive
    also offers its indices under their hashes.
    """
    path = stores.blob_path(store, file.sha256)
    data = _cached(path, file)
    if data is None:
        # A by-hash URL stays valid while the mirror is being updated.
        folder = file.path.rpartition("/")[0]
        name = f"{folder}/by-hash/SHA256/{file.sha256}" if by_hash else file.path
        data = transport.read(f"{base}/{name}", file.size)
        if not _matches(data, file):
            raise SignatureError(
                f"{what}: {file.path} is not the file that was signed: expected sha256"
                f" {file.sha256}, found {hashlib.sha256(data).hexdigest()}",
                "the mirror is being updated or broken; try again, or use another mirror",
            )
        with stores.partial(path, file.sha256) as target, stores.as_store_error(path):
            target.truncate(0)
            target.write(data)
            stores.publish(target, path)
    return _decompressed(data, file, what)


def _cached(path: Path, file: release.IndexFile) -> bytes | None:
    try:
        data = path.read_bytes()
    except OSError:
        return None
    return data if _matches(data, file) else None


def _matches(data: bytes, file: release.IndexFile) -> bool:
    return len(data) == file.size and hashlib.sha256(data).hexdigest() == file.sha256


def _decompressed(data: bytes, file: release.IndexFile, what: str) -> str:
    try:
        if file.path.endswith(".gz"):
            text = zlib.decompressobj(_GZIP).decompress(data, _INDEX_LIMIT)
        else:
            text = lzma.LZMADecompressor().decompress(data, _INDEX_LIMIT)
        return text.decode("utf-8").strip("\n")
    except (lzma.LZMAError, zlib.error, UnicodeDecodeError) as error:
        raise MirrorError(f"{what}: {file.path} cannot be read: {error}", MIRROR_HINT) from error
