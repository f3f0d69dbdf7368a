"""The order of the sources of Debian packages, and their URL layouts.

A package comes from the first of these sources that delivers it:

1. The mirrors that the user has set. A content-addressed mirror comes first.
2. The Debian mirror in the host's apt sources.
3. Debian's public mirrors: the default one, then the archive of old releases.
4. Debian's snapshot archive.

Some settings mean that the host is offline, and cut that list short:

- With only a content-addressed mirror, no other source is tried.
- With `STRAKE_DEBIAN_SNAPSHOT=off`, a user who has set any mirror gets only the mirrors so set.
- With a Debian mirror that is a directory, 2 and 3 are left out. The snapshot archive is tried only
  if the user has set `STRAKE_DEBIAN_SNAPSHOT` to its URL.

build-support/debian_downloads.py imports this module before the project has an interpreter, so it
supports CPython 3.6 and uses only the standard library.
"""

import json
import os
import re
import tarfile
from collections.abc import Iterable, Mapping
from typing import NamedTuple
from urllib.parse import quote

CONTENT = "STRAKE_MIRROR"
DEBIAN = "STRAKE_DEBIAN_MIRROR"
SNAPSHOT = "STRAKE_DEBIAN_SNAPSHOT"
OFF = "off"
SNAPSHOT_URL = "https://snapshot.debian.org"
LISTING_LIMIT = 4 << 20
"""The most bytes of the snapshot archive's list of a package's files."""

_PUBLIC_MIRRORS = {
    "./usr/sbin/debootstrap": r'^DEF_MIRROR="(\S+)"',
    "./usr/share/debootstrap/scripts/etch": r"^default_mirror (\S+)",
}
"""Where the package debootstrap names the default mirror and the archive of old releases."""


class ContentMirror(NamedTuple):
    """A directory that `./strake mirror sync` has filled. `base` has no trailing slash."""

    base: str

    def url(self, pool: str, sha256: str) -> str:
        """Return the URL of a package."""
        return f"{self.base}/sha256/{sha256[:2]}/{sha256}"


class DebianMirror(NamedTuple):
    """A regular Debian mirror: the base URLs of the main and security archives."""

    debian: str
    security: str

    @property
    def is_on_server(self) -> bool:
        return self.debian.startswith(("http://", "https://"))

    def archive_url(self, archive: str) -> str:
        """Return the base URL of `debian` or `debian-security`."""
        return self.security if archive == "debian-security" else self.debian

    def url(self, pool: str, sha256: str) -> str:
        """Return the URL of a package, which is valid until Debian removes that version."""
        archive, _, path = pool.partition("/")
        return f"{self.archive_url(archive)}/{path}"


class Sources(NamedTuple):
    """The sources to try, in order. `snapshot` is that archive's URL, or "" if it is off."""

    mirrors: "tuple[ContentMirror | DebianMirror, ...]"
    uses_public_mirrors: bool
    snapshot: str


def choose(
    users: "tuple[ContentMirror | DebianMirror, ...]", host: "DebianMirror | None", snapshot: str
) -> Sources:
    """Order the user's mirrors and the host's. `snapshot` is a URL, `OFF`, or "" if it is unset."""
    hosts = (host,) if host else ()
    mirrors = users or hosts
    debian = next((mirror for mirror in mirrors if isinstance(mirror, DebianMirror)), None)
    if users and (debian is None or snapshot == OFF):
        return Sources(users, uses_public_mirrors=False, snapshot="")
    if debian and not debian.is_on_server:
        url = "" if snapshot == OFF else snapshot
        return Sources(mirrors, uses_public_mirrors=False, snapshot=url)
    distinct = tuple(dict.fromkeys(users + hosts))
    url = "" if snapshot == OFF else (snapshot or SNAPSHOT_URL)
    return Sources(distinct, uses_public_mirrors=True, snapshot=url)


def users_mirrors(settings: "Mapping[str, str]") -> "tuple[ContentMirror | DebianMirror, ...]":
    """Return the mirrors that one place of settings names. Raises ValueError."""
    content = settings.get(CONTENT)
    debian = settings.get(DEBIAN)
    contents = (ContentMirror(_absolute(content)),) if content else ()
    return (*contents, parse_debian(debian)) if debian else contents


def parse_debian(value: str) -> DebianMirror:
    """Parse a value of `STRAKE_DEBIAN_MIRROR`, or raise ValueError. It has one of three formats:

    - The URL of a directory that contains `debian/` and `debian-security/`.
    - A URL that ends in `/debian`. `debian-security` is assumed to be next to it.
    - Two URLs separated by a space: the main archive and the security archive.
    """
    urls = [_absolute(url) for url in value.split()]
    if len(urls) == 2:
        return DebianMirror(urls[0], urls[1])
    if len(urls) != 1:
        raise ValueError(f"{DEBIAN} is not one or two URLs: {value!r}")
    main = urls[0] if urls[0].endswith("/debian") else f"{urls[0]}/debian"
    return DebianMirror(main, f"{main}-security")


def _absolute(value: str) -> str:
    value = value.strip()
    if "://" in value or value.startswith(("file:", "copy:")):
        return value.rstrip("/")
    return os.path.abspath(os.path.expanduser(value))


def public_mirrors(debootstrap: tarfile.TarFile) -> "list[DebianMirror]":
    """Return the mirrors that the package debootstrap names. No file of this project names one.

    Raises:
        ValueError: the package no longer has the URLs where they used to be.
    """
    by_file = {}
    for member in debootstrap:
        file = debootstrap.extractfile(member) if member.name in _PUBLIC_MIRRORS else None
        if file is None:
            continue
        match = re.search(_PUBLIC_MIRRORS[member.name], file.read().decode(), re.M)
        if match:
            by_file[member.name] = parse_debian(match[1])
    missing = _PUBLIC_MIRRORS.keys() - by_file.keys()
    if missing:
        raise ValueError(f"debootstrap names no mirror in {min(missing)}")
    return [by_file[name] for name in _PUBLIC_MIRRORS]


def snapshot_urls(base: str, listing: bytes, pool: str, size: int) -> "list[str]":
    """Return the URLs of the files in the snapshot archive's listing that may be a package.

    The archive stores files by SHA-1, which a lock lacks, so they are picked by name and size.

    Raises:
        ValueError: the listing is malformed.
    """
    wanted = (pool.rpartition("/")[2], size)
    try:
        return [
            f"{base}/file/{quote(sha1, safe='')}"
            for sha1, places in json.loads(listing)["fileinfo"].items()
            if any((place["name"], place["size"]) == wanted for place in places)
        ]
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise ValueError("the snapshot archive sent no list of files") from error


def proxies(places: "Iterable[Mapping[str, str]]") -> "dict[str, str]":
    """Return the proxies by scheme, from the first place that sets any.

    The hosts that bypass them have the key `no`, and may come from an earlier place.
    """
    bypass = ""
    by_scheme = {}
    for settings in places:
        bypass = bypass or _proxy(settings, "no")
        urls = {scheme: _proxy(settings, scheme) for scheme in ("http", "https", "all")}
        by_scheme = {scheme: url for scheme, url in urls.items() if url}
        if by_scheme:
            break
    return {**by_scheme, "no": bypass} if bypass else by_scheme


def _proxy(settings: "Mapping[str, str]", scheme: str) -> str:
    name = f"{scheme}_proxy"
    return settings.get(name, "") or settings.get(name.upper(), "")
