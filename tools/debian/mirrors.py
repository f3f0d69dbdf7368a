"""Mirror selection, and the URL layouts of the two kinds of mirror.

A package comes from the first of these sources that delivers it:

1. The mirrors that the user has set: in the environment, else in the user's config file, else in
   the settings that ./pants recorded in the store. A content-addressed mirror comes first.
2. The Debian mirror in the host's apt sources.
3. Debian's public mirrors: the default one, then the archive of old releases.
4. Debian's snapshot archive.

Some settings mean that the host is offline, and cut that list short:

- With only a content-addressed mirror, no other source is tried.
- With `STRAKE_DEBIAN_SNAPSHOT=off` and any mirror, only the user's mirrors are tried.
- With a Debian mirror that is a directory, 2 and 3 are left out. The snapshot archive is tried only
  if the user has set `STRAKE_DEBIAN_SNAPSHOT` to its URL.

`STRAKE_MIRROR` is the path or URL of a directory created by `./strake mirror sync`. It has each
package at `sha256/ab/abcdef...`.

`STRAKE_DEBIAN_MIRROR` has one of three formats:

- The URL of a directory that contains `debian/` and `debian-security/`.
- A URL that ends in `/debian`. `debian-security` is assumed to be next to it.
- Two URLs separated by a space: the main archive and the security archive.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from tools.debian import aptsources, debootstrap, settings, snapshot
from tools.debian.errors import MirrorError
from tools.debian.lock import LockedPackage
from tools.debian.store import blob_path

NO_MIRROR = MirrorError(
    "no Debian mirror is known: nothing is set and this host's apt names none",
    "set STRAKE_DEBIAN_MIRROR to the URL that holds debian/ and debian-security/"
    " (or STRAKE_MIRROR to a directory created by the 'mirror sync' command)",
)


@dataclass(frozen=True, slots=True)
class ContentMirror:
    """A content-addressed mirror at `base`, which has no trailing slash."""

    base: str

    def package_url(self, package: LockedPackage) -> str:
        """Return the package's URL on this mirror."""
        return f"{self.base}/sha256/{package.sha256[:2]}/{package.sha256}"


@dataclass(frozen=True, slots=True)
class DebianMirror:
    """A regular Debian mirror: the base URLs of the main and security archives."""

    debian: str
    security: str

    def archive_url(self, archive: str) -> str:
        """Return the base URL of `debian` or `debian-security`."""
        return self.security if archive == "debian-security" else self.debian

    def package_url(self, package: LockedPackage) -> str:
        """Return the package's pool URL, which is valid until Debian removes that version."""
        archive, _, path = package.pool.partition("/")
        return f"{self.archive_url(archive)}/{path}"


@dataclass(frozen=True, slots=True)
class OwnArchive:
    """The apt archive of a brand, which the lock entries of its packages name."""

    def package_url(self, package: LockedPackage) -> str:
        """Return the URL at which the package was when it was locked."""
        return package.url


Mirror = ContentMirror | DebianMirror | OwnArchive


@dataclass(frozen=True, slots=True)
class MirrorSelection:
    """The sources to try, in order.

    Attributes:
        mirrors: the user's mirrors and the host's.
        origin: where the first source is set, for messages.
        snapshot: the URL of the snapshot archive, or "" if it is off.
        store: the package store, or None if Debian's public mirrors are not to be used. Their URLs
            are read from Debian's `debootstrap` package, which is kept in the store.
    """

    mirrors: tuple[Mirror, ...]
    origin: str
    snapshot: str = ""
    store: Path | None = None

    @property
    def debian(self) -> DebianMirror | None:
        """The first regular Debian mirror, if any. Only that kind has package indices."""
        return next((item for item in self.mirrors if isinstance(item, DebianMirror)), None)

    @property
    def is_offline(self) -> bool:
        """Whether it has mirrors, but no Debian mirror on a server."""
        is_on_server = self.debian and self.debian.debian.startswith(("http://", "https://"))
        return bool(self.mirrors) and not is_on_server


def choose(
    store: Path, env: Mapping[str, str] = os.environ, etc_apt: Path | None = None
) -> MirrorSelection:
    """Select the sources to download packages from.

    Raises:
        MirrorError: no source is known, or a setting is malformed.
    """
    snapshot_setting = settings.snapshot_archive(store, env)
    users_mirrors = _named(store, env)
    if users_mirrors is None:
        return _without_setting(store, snapshot_setting, etc_apt)
    is_content_only = users_mirrors.debian is None
    if snapshot_setting == settings.OFF or is_content_only:
        return users_mirrors
    if users_mirrors.is_offline:  # The Debian mirror is a directory.
        return replace(users_mirrors, snapshot=snapshot_setting)
    found = dict.fromkeys([*users_mirrors.mirrors, *_of_host(etc_apt)])
    return MirrorSelection(
        tuple(found), users_mirrors.origin, snapshot_setting or snapshot.URL, store
    )


def choose_preferred(
    store: Path, env: Mapping[str, str] = os.environ, etc_apt: Path | None = None
) -> MirrorSelection:
    """Like `choose`, but if the user has set mirrors, select only those."""
    return _named(store, env) or choose(store, env, etc_apt)


def choose_debian(
    store: Path, env: Mapping[str, str] = os.environ, etc_apt: Path | None = None
) -> MirrorSelection:
    """Select the mirrors for package indices. Content-addressed mirrors have no indices.

    If the user has set a Debian mirror, there is no fallback to other mirrors, because the indices
    decide which versions get locked.

    Raises:
        MirrorError: no source is known, or a setting is malformed.
    """
    for origin, values in settings.layers(store, env):
        if debian := values.get(settings.DEBIAN, ""):
            return MirrorSelection((parse_debian(debian),), origin)
    return _without_setting(store, settings.snapshot_archive(store, env), etc_apt)


def choose_with_debian(store: Path, env: Mapping[str, str] = os.environ) -> MirrorSelection:
    """Like `choose`, but add Debian's mirrors if the user has set only a content-addressed one.

    This is for files that `mirror sync` cannot have copied yet, such as those of a new lock.
    """
    chosen = choose(store, env)
    if chosen.mirrors and chosen.debian is None:
        with suppress(MirrorError):
            debian = choose_debian(store, env)
            return replace(debian, mirrors=chosen.mirrors + debian.mirrors, origin=chosen.origin)
    return chosen


def _named(store: Path, env: Mapping[str, str]) -> MirrorSelection | None:
    """Return the mirrors that the user has set, or None.

    The first place that sets any mirror decides alone. For example, if the environment has
    `STRAKE_MIRROR`, a Debian mirror in the user's config file is ignored.
    """
    for origin, values in settings.layers(store, env):
        found: list[Mirror] = []
        if content := values.get(settings.CONTENT):
            found.append(ContentMirror(_absolute(content)))
        if debian := values.get(settings.DEBIAN):
            found.append(parse_debian(debian))
        if found:
            return MirrorSelection(tuple(found), origin)
    return None


def _without_setting(store: Path, snapshot_setting: str, etc_apt: Path | None) -> MirrorSelection:
    """Select the sources for a user who has set no mirror.

    `snapshot_setting` is a URL, `settings.OFF`, or "" if the user has not set it. If the host's apt
    uses a directory as its mirror, the host is taken to be offline: the public mirrors are not
    used, and the snapshot archive only if the user has set its URL.
    """
    is_off = snapshot_setting == settings.OFF
    archive = "" if is_off else snapshot_setting or snapshot.URL
    if own := _of_host(etc_apt):
        host = MirrorSelection(own, "the host's apt sources", archive, store)
        if host.is_offline:
            return MirrorSelection(own, host.origin, "" if is_off else snapshot_setting)
        return host
    # Only the public mirrors are left. Their URLs are in the `debootstrap` package, which must be
    # in the store already, since there is no snapshot archive to download it from.
    if is_off and not blob_path(store, debootstrap.package().sha256).exists():
        raise NO_MIRROR
    return MirrorSelection((), "Debian's defaults", archive, store)


def _of_host(etc_apt: Path | None) -> tuple[DebianMirror, ...]:
    mirror = from_sources(aptsources.read(etc_apt or settings.ETC_APT))
    return (mirror,) if mirror else ()


def parse_debian(value: str) -> DebianMirror:
    """Parse a value of `STRAKE_DEBIAN_MIRROR`. The module docstring lists the formats.

    Raises:
        MirrorError: the value has no URL or more than two.
    """
    urls = [_absolute(url) for url in value.split()]
    if len(urls) == 2:
        return DebianMirror(urls[0], urls[1])
    if len(urls) != 1:
        raise MirrorError(
            f"STRAKE_DEBIAN_MIRROR is not one or two URLs: {value!r}",
            "give the URL that holds debian/ and debian-security/",
        )
    base = urls[0]
    if base.rsplit("/", 1)[-1] == "debian":
        return DebianMirror(base, f"{base}-security")
    return DebianMirror(f"{base}/debian", f"{base}/debian-security")


def from_sources(sources: Sequence[aptsources.Source]) -> DebianMirror | None:
    """Return the mirror in apt's sources. The security archive defaults to a sibling URL."""
    own = aptsources.of_debian(sources)
    main = next((source.url for source in own if not source.is_security), None)
    if main is None:
        return None
    security = next((source.url for source in own if source.is_security), f"{main}-security")
    return DebianMirror(main, security)


def _absolute(value: str) -> str:
    value = value.strip()
    if "://" in value or value.startswith(("file:", "copy:")):
        return value.rstrip("/")
    return os.path.abspath(os.path.expanduser(value))
