"""Mirror selection, and the URL layouts of the two kinds of mirror.

The first of these sources that names a mirror wins: the environment, the user's config file, the
settings that ./pants recorded in the store, and the host's apt sources. If a source names both
kinds, the content-addressed mirror is tried first and the Debian mirror is the fallback. Debian's
snapshot archive comes last, unless it is turned off or the build is offline.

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

from tools.debian import aptsources, settings, snapshot
from tools.debian.errors import MirrorError
from tools.debian.lock import LockedPackage

_NO_MIRROR = MirrorError(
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
class MirrorSelection:
    """The mirrors to try, in order. `origin` names the source of the setting, for messages.

    `snapshot` is the URL of the archive for the files that the mirrors lack, or "" if it is off.
    """

    mirrors: tuple[ContentMirror | DebianMirror, ...]
    origin: str
    snapshot: str = ""

    @property
    def debian(self) -> DebianMirror | None:
        """The first regular Debian mirror, if any. Only that kind has package indices."""
        return next((item for item in self.mirrors if isinstance(item, DebianMirror)), None)


def choose(
    store: Path, env: Mapping[str, str] = os.environ, etc_apt: Path = settings.ETC_APT
) -> MirrorSelection:
    """Select the mirrors to download packages from, and the snapshot archive behind them.

    Raises:
        MirrorError: no mirror is configured and the archive is off, or a setting is malformed.
    """
    setting = settings.snapshot_archive(store, env)
    if setting == settings.OFF:
        return choose_without_snapshot(store, env, etc_apt)
    chosen = _configured(store, env, etc_apt)
    if chosen is None:
        return MirrorSelection((), "Debian's snapshot archive", setting or snapshot.URL)
    if chosen.debian is None:  # A content-addressed mirror alone means an offline build.
        return chosen
    is_online = chosen.debian.debian.startswith(("http://", "https://"))
    return replace(chosen, snapshot=setting or (snapshot.URL if is_online else ""))


def choose_without_snapshot(
    store: Path, env: Mapping[str, str] = os.environ, etc_apt: Path = settings.ETC_APT
) -> MirrorSelection:
    """Select only the mirrors.

    Raises:
        MirrorError: no mirror is configured, or a setting is malformed.
    """
    if (chosen := _configured(store, env, etc_apt)) is None:
        raise _NO_MIRROR
    return chosen


def _configured(store: Path, env: Mapping[str, str], etc_apt: Path) -> MirrorSelection | None:
    for origin, values in settings.layers(store, env):
        content, debian = (
            values.get(settings.CONTENT, ""),
            values.get(settings.DEBIAN, ""),
        )
        found: list[ContentMirror | DebianMirror] = []
        if content:
            found.append(ContentMirror(_absolute(content)))
        if debian:
            found.append(parse_debian(debian))
        if found:
            return MirrorSelection(tuple(found), origin)
    if (host := from_sources(aptsources.read(etc_apt))) is not None:
        return MirrorSelection((host,), "the host's apt sources")
    return None


def choose_debian(
    store: Path, env: Mapping[str, str] = os.environ, etc_apt: Path = settings.ETC_APT
) -> MirrorSelection:
    """Select the mirror for package indices. Unlike `choose`, ignore content-addressed mirrors.

    Raises:
        MirrorError: no mirror is configured, or a setting is malformed.
    """
    for origin, values in settings.layers(store, env):
        if debian := values.get(settings.DEBIAN, ""):
            return MirrorSelection((parse_debian(debian),), origin)
    if (host := from_sources(aptsources.read(etc_apt))) is not None:
        return MirrorSelection((host,), "the host's apt sources")
    raise _NO_MIRROR


def choose_with_debian(store: Path, env: Mapping[str, str] = os.environ) -> MirrorSelection:
    """Like `choose`, but add a Debian mirror, for files that no content-addressed one has yet."""
    chosen = choose(store, env)
    if chosen.debian is None:
        with suppress(MirrorError):
            return replace(chosen, mirrors=(*chosen.mirrors, *choose_debian(store, env).mirrors))
    return chosen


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
    named: dict[str, str] = {}
    for source in sources:
        if source.archive:
            named.setdefault(source.archive, source.url)
    if "debian" not in named:
        return None
    return DebianMirror(
        named["debian"], named.get("debian-security", f"{named['debian']}-security")
    )


def _absolute(value: str) -> str:
    value = value.strip()
    if "://" in value or value.startswith(("file:", "copy:")):
        return value.rstrip("/")
    return os.path.abspath(os.path.expanduser(value))
