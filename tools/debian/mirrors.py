"""Mirror selection from the user's settings and the host, in the order of `source_order`."""

from __future__ import annotations

import os
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from tools.debian import aptsources, debootstrap, settings, source_order
from tools.debian.errors import MirrorError
from tools.debian.lock import LockedPackage
from tools.debian.source_order import ContentMirror, DebianMirror
from tools.debian.store import blob_path

NO_MIRROR = MirrorError(
    "no Debian mirror is known: nothing is set and this host's apt names none",
    "set STRAKE_DEBIAN_MIRROR to the URL that holds debian/ and debian-security/"
    " (or STRAKE_MIRROR to a directory created by the 'mirror sync' command)",
)


@dataclass(frozen=True, slots=True)
class OwnArchive:
    """The apt archive of a brand, which the lock entries of its packages name."""


Mirror = ContentMirror | DebianMirror | OwnArchive


def package_url(mirror: Mirror, package: LockedPackage) -> str:
    """Return the URL of a package on a mirror."""
    return (
        package.url if isinstance(mirror, OwnArchive) else mirror.url(package.pool, package.sha256)
    )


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

    mirrors: tuple[ContentMirror | DebianMirror, ...]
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
        return bool(self.mirrors) and not (self.debian and self.debian.is_on_server)


def choose(
    store: Path, env: Mapping[str, str] = os.environ, etc_apt: Path | None = None
) -> MirrorSelection:
    """Select the sources to download packages from.

    Raises:
        MirrorError: no source is known, or a setting is malformed.
    """
    return _with_fallbacks(_named(store, env), store, env, etc_apt)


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
        if debian := values.get(source_order.DEBIAN, ""):
            return MirrorSelection(_parse({source_order.DEBIAN: debian}), origin)
    return _with_fallbacks(None, store, env, etc_apt)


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
        if mirrors := _parse(values):
            return MirrorSelection(mirrors, origin)
    return None


def _parse(values: Mapping[str, str]) -> tuple[ContentMirror | DebianMirror, ...]:
    try:
        return source_order.users_mirrors(values)
    except ValueError as error:
        hint = "give the URL that holds debian/ and debian-security/"
        raise MirrorError(str(error), hint) from error


def _with_fallbacks(
    named: MirrorSelection | None, store: Path, env: Mapping[str, str], etc_apt: Path | None
) -> MirrorSelection:
    """Add the host's mirror, the public mirrors and the snapshot archive, as far as allowed."""
    users = named.mirrors if named else ()
    host = aptsources.mirror(etc_apt or settings.ETC_APT)
    sources = source_order.choose(users, host, settings.snapshot_archive(store, env))
    # The URLs of the public mirrors are in the `debootstrap` package, which needs a source too.
    has_source = sources.mirrors or sources.snapshot
    if not has_source and not blob_path(store, debootstrap.package().sha256).exists():
        raise NO_MIRROR
    default_origin = "the host's apt sources" if host else "Debian's defaults"
    return MirrorSelection(
        sources.mirrors,
        named.origin if named else default_origin,
        sources.snapshot,
        store if sources.uses_public_mirrors else None,
    )
