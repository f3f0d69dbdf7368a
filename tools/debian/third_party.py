"""Download and verify the package index of an apt archive that is not Debian's.

It is verified like Debian's (see `archive`), but against the one key that a brand names for it. The
tools that make such archives differ in layout, so this also reads what Debian does not use: flat
archives, indices that are compressed with gzip or not at all, and Release files without a codename.
"""

from __future__ import annotations

import gzip
import hashlib
import lzma
import posixpath
import zlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import datetime
from pathlib import Path

from tools.debian import deb822, release, signature
from tools.debian.archive import SuiteIndex
from tools.debian.errors import MirrorError, SignatureError
from tools.debian.lock import VENDOR, LockedSuite
from tools.debian.package_list import Suite
from tools.debian.transport import Transport

_INRELEASE_LIMIT = 8 << 20
_DECOMPRESSORS: Mapping[str, Callable[[bytes], bytes]] = {
    ".xz": lzma.decompress,
    ".gz": gzip.decompress,
    "": bytes,
}


def fetch_index(
    *,
    name: str,
    url: str,
    suite: str,
    components: Sequence[str],
    key: Path,
    architecture: str,
    transport: Transport,
    gpgv: Sequence[str],
    now: datetime,
) -> SuiteIndex:
    """Return an archive's packages for an architecture, as a suite that is called `name`.

    A `suite` that ends with a slash, such as `./`, names a flat archive, as in sources.list(5). A
    flat archive has InRelease and one Packages file in that directory, and no components.

    Raises:
        SignatureError: InRelease is not signed by the key or has expired, or an index does not
            match its signed hash.
        MirrorError: the archive is unreachable, or lacks a file.
    """
    is_flat = suite.endswith("/")
    folder = posixpath.normpath(f"/{suite.lstrip('/')}" if is_flat else f"/dists/{suite}")
    base = url + folder.rstrip("/")
    signed = transport.read(f"{base}/InRelease", _INRELEASE_LIMIT)
    fields = deb822.parse(signature.verify(signed, [key], f"{base}/InRelease", gpgv))
    # Debian's parser needs a codename, which this archive may lack, so `name` is used as one.
    verified = release.parse(deb822.dump(fields | {"codename": name}))
    release.check(verified, name, now)
    if is_flat:
        texts = list(_indices(base, "Packages", verified, transport))
    else:
        stems = (
            f"{component}/binary-{arch}/Packages"
            for component in components
            for arch in (architecture, "all")
        )
        texts = [text for stem in stems for text in _indices(base, stem, verified, transport)]
    if not texts:
        raise MirrorError(f"{base} has no packages for {architecture} in {', '.join(components)}")
    stanzas = (stanza for text in texts for stanza in deb822.stanzas(text))
    packages = [
        _normalized(stanza)
        for stanza in stanzas
        if stanza.get("architecture") in (architecture, "all")
    ]
    locked = LockedSuite(name, hashlib.sha256(signed).hexdigest(), verified.epoch)
    release_text = f"Suite: {name}\nCodename: {name}\nComponents: main\n"
    return SuiteIndex(
        Suite(name, VENDOR), locked, release_text, "\n\n".join(packages), architecture
    )


def _indices(
    base: str, stem: str, verified: release.SuiteRelease, transport: Transport
) -> Iterator[str]:
    """Yield the text of one index, or nothing if the Release file does not list it.

    `stem` is the index's path without a suffix. Of its xz, gzip and plain forms, the first that is
    listed is downloaded.
    """
    for suffix, decompress in _DECOMPRESSORS.items():
        if (file := verified.files.get(stem + suffix)) is None:
            continue
        data = transport.read(f"{base}/{file.path}", file.size)
        if hashlib.sha256(data).hexdigest() != file.sha256:
            raise SignatureError(f"{base}/{file.path} is not the file that was signed")
        try:
            yield decompress(data).decode("utf-8", "replace")
        except (OSError, EOFError, lzma.LZMAError, zlib.error) as error:
            raise MirrorError(f"{base}/{file.path} cannot be read: {error}") from error
        return


def _normalized(stanza: Mapping[str, str]) -> str:
    """Return a stanza as Debian writes it: the name comes first, and a relation has one line."""
    fields = {"package": stanza.get("package", ""), **stanza}
    fields["filename"] = posixpath.normpath(fields.get("filename", ""))
    lines = {key.title(): " ".join(text.split()) for key, text in fields.items()}
    return deb822.dump(lines).strip()
