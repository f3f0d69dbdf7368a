"""A TUF client session: refresh the metadata once, then look up and download targets.

    with trust.session(cache, root, source, now) as session:
        alpha = session.channel("alpha")
        target = session.find("alpha/324.0.0/manifest.json")
        session.fetch(target, path)

python-tuf's `Updater` implements the client workflow (TUF specification, section 5). This module
adds what OS updates need: bootstrapping from the caller's pinned root in every session, an explicit
and sanity-checked time, a cache that survives power loss, downloads with a minimum rate, and
actionable errors.

The top-level `targets` role delegates to one role for each channel, such as `alpha`. A channel's
role lists its newest releases, as *offers*, and delegates the files of each to a role such as
`alpha-324.0.0`. Older releases are moved to the channel's *archive*, the role `alpha-archive`.
"""

from __future__ import annotations

import datetime
import hashlib
import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from tuf.api.exceptions import DownloadHTTPError, RepositoryError
from tuf.api.metadata import MetaFile, Root, Snapshot, TargetFile, Targets, Timestamp
from tuf.ngclient import Updater, UpdaterConfig
from tuf.ngclient._internal.trusted_metadata_set import TrustedMetadataSet
from tuf.ngclient.fetcher import FetcherInterface

from services.lib.files import atomic_writer
from services.lib.release import variants
from services.lib.release.flavors import LEAN
from services.lib.release.version import Version
from services.lib.trust.cache import Cache
from services.lib.trust.errors import (
    ClockError,
    EndlessDataError,
    ExpiredError,
    MismatchError,
    NotFoundError,
    RangeNotSupportedError,
    RootError,
    TestKeyError,
    TrustError,
)
from services.lib.trust.expiry import Freshness
from services.lib.trust.explain import explained
from services.lib.trust.file_names import is_file_name
from services.lib.trust.layout import (
    SIGNED_AT,
    TEST_KEY,
    TEST_KEY_CHANNEL,
    Channel,
    archive_role,
    delta_flavor,
    labelled_keys,
    parse_channel,
    parse_delta,
    parse_time,
    release_role,
    supplement_role,
    target_path,
)
from services.lib.trust.oci_fetch import OciFetcher
from services.lib.trust.source import Source

CLOCK_TOLERANCE = datetime.timedelta(hours=1)
"""The maximum time by which the local clock may lag behind the signer's clock."""

_DAMAGED_COPY = "a mirror or a cache holds a damaged copy, or a proxy changes the file"
"""The hint for a download that does not match the signed metadata."""

_PARTIAL_COPY = "the connection was cut, or a mirror or medium has only part of the file; try again"

_NOT_FOUND_STATUSES = frozenset({403, 404})
"""HTTP status codes for a missing file. Object stores respond with 403."""

LIMITS = UpdaterConfig(root_max_length=64_000, snapshot_max_length=1_000_000)
"""Maximum metadata sizes in bytes, far above the real sizes."""


@dataclass(frozen=True, slots=True)
class Target:
    """A target file listed in trusted metadata. `location` is relative to `Source.targets`."""

    path: str
    location: str
    digests: Mapping[str, str]
    size: int
    custom: Mapping[str, object] = field(default_factory=dict)

    @property
    def sha256(self) -> str:
        """The SHA-256 in hexadecimal. Every file of a release has this hash."""
        try:
            return self.digests["sha256"]
        except KeyError:
            raise MismatchError(f"{self.path}: the metadata has no SHA-256 hash") from None

    def hashers(self) -> dict[str, Any]:
        """Return a new hash object for each algorithm in `digests`.

        Raises:
            MismatchError: the metadata uses an unsupported hash algorithm.
        """
        try:
            return {name: hashlib.new(name) for name in self.digests}
        except ValueError as error:
            raise MismatchError(f"{self.path}: {error}") from error


@dataclass(frozen=True, slots=True)
class Delta:
    """A delta update from the older release `version`, whose root slot has `root_hash`."""

    version: Version
    root_hash: str
    target: Target

    @property
    def size(self) -> int:
        """The download size in bytes."""
        return self.target.size

    @property
    def flavor(self) -> str:
        """The flavor of both releases."""
        return self.variant.flavor

    @property
    def variant(self) -> variants.Variant:
        """The flavor and the architecture of both releases."""
        return variants.named(delta_flavor(self.target.path) or LEAN)


@contextmanager
def session(
    cache: Path,
    root: bytes,
    source: Source,
    now: datetime.datetime,
    *,
    limits: UpdaterConfig = LIMITS,
) -> Iterator[Session]:
    """Lock the cache, refresh the top-level metadata and yield a `Session`.

    Args:
        cache: the directory for trusted metadata. It is created if necessary.
        root: the pinned root metadata, of any version. Newer roots are verified starting from it.
        now: the current time, in UTC.

    Raises:
        TrustError: verification or a download failed. The subclass gives the reason.
        OSError: the cache cannot be written.
    """
    store = Cache(cache)
    with store.opened():
        opened = Session(store, root, source, now, limits)
        yield opened
        store.sync()
        # Report again: the caller may have loaded a delegated role that has an earlier expiry date.
        opened.report_freshness()


@contextmanager
def first_trusted_session(
    cache: Path,
    root: bytes,
    sources: Sequence[Source],
    now: datetime.datetime,
    *,
    limits: UpdaterConfig = LIMITS,
) -> Iterator[Session]:
    """Yield a session with the first mirror that verifies, so a bad mirror cannot block updates.

    Raises:
        TrustError: all mirrors failed. This is the error of the last mirror.
    """
    with ExitStack() as stack:
        for attempt, source in enumerate(sources, 1):
            try:
                opened = stack.enter_context(session(cache, root, source, now, limits=limits))
            except TrustError:
                if attempt == len(sources):
                    raise
            else:
                yield opened
                return


class Session:
    """A repository's trusted metadata at one point in time. Use `session` to create it."""

    def __init__(
        self,
        cache: Cache,
        root: bytes,
        source: Source,
        now: datetime.datetime,
        limits: UpdaterConfig,
    ) -> None:
        self._cache = cache
        self._source = source
        if isinstance(source.fetcher, OciFetcher):
            source.fetcher.forget(cache.directory)  # It must read the registry's tag again.
        self._fetcher = _TrackingFetcher(source.fetcher, self._listed_sha256)
        try:
            self._updater = Updater(
                str(cache.directory),
                source.metadata,
                fetcher=self._fetcher,
                config=limits,
                bootstrap=root,
            )
        except (RepositoryError, ValueError) as error:
            raise RootError(f"the pinned root is not valid: {error}") from error
        self._now = now
        self._trusted.reference_time = source.expiry.reference_time(now)
        with self._explained():
            self._updater.refresh()
        cache.sync()
        if not source.expiry.ignore:
            self._check_clock(now)
        source.expiry.check_age(self.freshness.signed, now)
        self.report_freshness()

    @property
    def freshness(self) -> Freshness:
        """When the timestamp was signed, and when the first loaded role expired, if any has."""
        signed_at = self.timestamp.unrecognized_fields.get(SIGNED_AT)
        first_expiry = min(role.expires for role in self._trusted)
        return Freshness(
            None if signed_at is None else parse_time(signed_at),
            first_expiry if first_expiry <= self._now else None,
        )

    def report_freshness(self) -> None:
        """Pass `freshness` to the source's `Expiry.report`."""
        if self._source.expiry.report:
            self._source.expiry.report(self.freshness)

    @property
    def root(self) -> Root:
        """The latest trusted root metadata."""
        return self._trusted.root

    @property
    def timestamp(self) -> Timestamp:
        """The trusted timestamp metadata. The snapshot may have been downloaded much earlier."""
        return self._trusted.timestamp

    @property
    def snapshot(self) -> Snapshot:
        """The trusted snapshot metadata, which lists the version of every targets role."""
        return self._trusted.snapshot

    @property
    def targets(self) -> Targets:
        """The top-level targets metadata, with the channel delegations and the public keys."""
        return self._trusted.targets

    @property
    def source(self) -> Source:
        """The place that the session reads from."""
        return self._source

    def timestamp_bytes(self) -> bytes:
        """Return the timestamp.json that this session verified. The source may have a newer one."""
        return (self._cache.directory / "timestamp.json").read_bytes()

    def test_keys_sign(self, channel: str) -> bool:
        """Return whether any top-level key or any key of `channel` is a public test key."""
        keys = list(labelled_keys(self.root).values())
        delegations = self.targets.delegations
        if delegations is not None and delegations.roles and channel in delegations.roles:
            named = labelled_keys(self.targets)
            keys += [named[keyid] for keyid in delegations.roles[channel].keyids]
        return any(TEST_KEY in key.unrecognized_fields for key in keys)

    def channel_names(self) -> tuple[str, ...]:
        """Return the channels that have published metadata, in delegation order."""
        delegations = self.targets.delegations
        roles = delegations.roles if delegations else None
        return tuple(name for name in roles or () if self._published(name))

    def channel(
        self, name: str, running: Version | None = None, wanted: Version | None = None
    ) -> Channel:
        """Return the releases and withdrawals of a channel.

        Args:
            running: the version that the machine runs. An update check passes it to avoid the
                download of the archive. The result then has only the newest releases, unless the
                archive has `wanted`, or a release that the machine must install on its way.
            wanted: the version that the machine was asked to install, if any.

        Raises:
            NotFoundError: the channel does not exist, or has never been published.
            TestKeyError: a channel other than alpha is signed with test keys.
            TrustError: the channel's metadata failed verification.
        """
        role = self._channel_role(name)
        newest = parse_channel(name, [role], role.expires)
        if running is not None and _can_skip_archive(newest, running, wanted):
            return newest
        archive = self.role(archive_role(name))
        return parse_channel(name, [role, archive], role.expires) if archive else newest

    def supplement(self, channel: str, kind: str) -> dict[str, Target]:
        """Return a channel's supplementary files of one `kind`, by name. Raises like `channel`.

        These are signed files that can change without a new release, such as the kind "advisories".
        """
        role = self._delegated(supplement_role(channel, kind), channel, self._channel_role(channel))
        files = sorted(role.targets.items()) if role else ()
        prefix = target_path(channel, kind, "")
        named = ((path.removeprefix(prefix), file) for path, file in files)
        return {name: self._target(file) for name, file in named if is_file_name(name)}

    def _channel_role(self, name: str) -> Targets:
        role = self.role(name)
        if role is None:
            available = ", ".join(self.channel_names()) or "none"
            raise NotFoundError(
                f"the repository has no channel {name}", f"available channels: {available}"
            )
        if name != TEST_KEY_CHANNEL and self.test_keys_sign(name):
            raise TestKeyError(
                f"channel {name} is signed with test keys, which are public",
                "create private keys for production channels",
                command="./strake keys init",
            )
        return role

    def files(self, channel: str, version: Version | str) -> tuple[Target, ...]:
        """Return the files of a release except its manifest and deltas, sorted by name.

        Raises:
            NotFoundError: the channel does not contain that version.
        """
        return tuple(
            target
            for target in self._release_targets(channel, version)
            if parse_delta(target.path, target.custom) is None
        )

    def differences(self, channel: str, version: Version | str) -> tuple[Delta, ...]:
        """Return the deltas that update to a release, newest source version first.

        Raises:
            NotFoundError: the channel does not contain that version.
        """
        found = [
            Delta(*origin, target)
            for target in self._release_targets(channel, version)
            if (origin := parse_delta(target.path, target.custom))
        ]
        return tuple(sorted(found, key=lambda delta: delta.version, reverse=True))

    def _release_targets(self, channel: str, version: Version | str) -> tuple[Target, ...]:
        role = self.role(release_role(channel, version))
        if role is None:
            raise NotFoundError(
                f"{channel} has no version {version}",
                "list the releases",
                command="./strake channels",
            )
        return tuple(self._target(file) for _, file in sorted(role.targets.items()))

    def role(self, name: str) -> Targets | None:
        """Load a channel, archive or release role. Return None if no role delegates to it.

        Raises:
            TrustError: the role's metadata failed verification.
        """
        # `alpha` is delegated by `targets`, and `alpha-archive` by `alpha`. A release such as
        # `alpha-324.0.0` is delegated by `alpha` or, if it is older, by `alpha-archive`.
        channel, _, rest = name.partition("-")
        if not rest:
            return self._delegated(name, "targets", self.targets)
        parent = self.role(channel)
        found = self._delegated(name, channel, parent) if parent else None
        archive = archive_role(channel)
        if found is None and name != archive and (older := self.role(archive)):
            return self._delegated(name, archive, older)
        return found

    def find(self, path: str) -> Target | None:
        """Look up a target path in trusted metadata. Return None if no role lists it."""
        with self._explained():
            file = self._updater.get_targetinfo(path)
        return None if file is None else self._target(file)

    def stream(self, target: Target) -> Iterator[bytes]:
        """Yield the contents of a target in chunks. They are verified only once iteration ends.

        Raises:
            MismatchError: after the last chunk, if the length or a hash is wrong. The caller must
                then discard the data.
            EndlessDataError: as soon as the data exceeds the signed length.
        """
        hashers = target.hashers()
        size = 0
        with self._explained():
            for chunk in self._source.fetcher.fetch(self._source.targets + target.location):
                size += len(chunk)
                if size > target.size:
                    raise EndlessDataError(
                        f"{target.path} exceeds its signed length of {target.size} bytes",
                        _DAMAGED_COPY,
                    )
                for hasher in hashers.values():
                    hasher.update(chunk)
                yield chunk
        if size != target.size:
            raise MismatchError(
                f"{target.path} is truncated: {size} of {target.size} bytes",
                _PARTIAL_COPY,
            )
        if any(hasher.hexdigest() != target.digests[name] for name, hasher in hashers.items()):
            raise MismatchError(
                f"{target.path} is not the file that was signed: wrong digest", _DAMAGED_COPY
            )

    @property
    def connections(self) -> int:
        """How many threads may call `part` at once."""
        return getattr(self._source.fetcher, "connections", 1)

    def part(self, target: Target, start: int, length: int) -> Iterator[bytes]:
        """Yield a byte range of a target, unverified. The caller must check it with its own hashes.

        Raises:
            RangeNotSupportedError: the server or the fetcher does not support range requests.
            TrustError: the download failed, or the server sent more than was requested.
        """
        part = getattr(self._source.fetcher, "part", None)
        if part is None:
            raise RangeNotSupportedError(
                f"{target.path}: the source does not support range requests"
            )
        # A range may reach past the end of the file, and the response is then that much shorter.
        # `length` counts down the bytes that have not arrived.
        beyond_end = max(start + length - target.size, 0)
        with self._explained():
            for chunk in part(self._source.targets + target.location, start, length):
                length -= len(chunk)
                if length < 0:
                    raise EndlessDataError(
                        f"{target.path}: the response exceeds the requested range"
                    )
                yield chunk
        if length > beyond_end:
            raise MismatchError(f"{target.path} is truncated", _PARTIAL_COPY)

    def read(self, target: Target) -> bytes:
        """Download and verify a small target, and return its contents."""
        return b"".join(self.stream(target))

    def fetch(self, target: Target, path: Path) -> None:
        """Download and verify a target, unless `path` already matches it.

        The file is synced to disk and then renamed to `path` atomically.
        """
        if matches_target(path, target):
            return
        path.parent.mkdir(parents=True, exist_ok=True)
        unverified = path.with_name(f".unverified-{path.name}")
        with atomic_writer(path, temporary=unverified) as file:
            for chunk in self.stream(target):
                file.write(chunk)

    def unsigned(self, location: str, limit: int) -> bytes | None:
        """Download a file outside TUF, relative to `Source.base`. Return None if it is missing.

        The contents are unverified, so the caller must check the file's own signature.

        Raises:
            EndlessDataError: the file is longer than `limit` bytes.
            TrustError: the download failed.
        """
        if not self._source.base:
            return None
        with self._explained():
            try:
                return self._source.fetcher.download_bytes(self._source.base + location, limit)
            except DownloadHTTPError as error:
                if error.status_code in _NOT_FOUND_STATUSES:
                    return None
                raise

    @contextmanager
    def _explained(self) -> Iterator[None]:
        """Turn python-tuf's exceptions into TrustError. The source may set the hint for expiry."""
        try:
            with explained(self._now, self._fetcher.name):
                yield
        except ExpiredError as error:
            if not self._source.expiry.hint:
                raise
            raise ExpiredError(error.message, self._source.expiry.hint) from error

    @property
    def _trusted(self) -> TrustedMetadataSet:
        # Updater has no public access to its verified metadata or its reference time. This property
        # and `_delegated` use its private API. python-tuf is pinned, and tests cover both.
        return self._updater._trusted_set

    def _delegated(self, name: str, delegator: str, parent: Targets) -> Targets | None:
        """Load a delegated role directly. A target search would download other roles as well."""
        if parent.delegations is None or name not in (parent.delegations.roles or {}):
            return None
        if not self._published(name):
            return None
        with self._explained():
            return self._updater._load_targets(name, delegator)

    def _published(self, role: str) -> bool:
        """Return whether the snapshot lists a role, and the source has the channel of that role.

        An OCI export can leave out channels that its snapshot still lists.
        """
        listed = f"{role}.json" in self._trusted.snapshot.meta
        return listed and self._source.has_channel(role.partition("-")[0])

    def _listed_sha256(self, file: str) -> str | None:
        """Return the SHA-256 that the timestamp or the snapshot gives for `VERSION.ROLE.json`."""
        name = file.partition(".")[2]
        if name == "snapshot.json":
            meta: MetaFile | None = self.timestamp.snapshot_meta
        elif name in ("json", "root.json"):
            meta = None  # No role lists a root, or timestamp.json, whose name has no version.
        else:
            meta = self.snapshot.meta.get(name)
        return meta.hashes.get("sha256") if meta and meta.hashes else None

    def _target(self, file: TargetFile) -> Target:
        location = file.path
        # With consistent snapshots, TUF stores `a/b.json` as `a/HASH.b.json`.
        if self.root.consistent_snapshot:
            folder, slash, name = file.path.rpartition("/")
            location = f"{folder}{slash}{next(iter(file.hashes.values()))}.{name}"
        custom = file.custom if isinstance(file.custom, dict) else {}
        return Target(file.path, location, dict(file.hashes), file.length, custom)

    def _check_clock(self, now: datetime.datetime) -> None:
        signed = self.freshness.signed
        if signed is not None and signed > now + CLOCK_TOLERANCE:
            raise ClockError(
                f"the clock is wrong: it says {now:%Y-%m-%d %H:%M} UTC, but the metadata was "
                f"signed at {signed:%Y-%m-%d %H:%M} UTC",
                "set the clock; metadata expiry cannot be checked without the correct time",
            )


class _TrackingFetcher(FetcherInterface):
    """A wrapper that records the last URL, which python-tuf's exceptions omit.

    It also passes the digest of each metadata file to an OCI source, which stores files by digest,
    while python-tuf asks for them by name.
    """

    def __init__(self, fetcher: FetcherInterface, sha256: Callable[[str], str | None]) -> None:
        self._sha256 = sha256
        self._fetcher = fetcher
        self._url = ""

    def name(self) -> str:
        """Return the name of the most recently fetched file."""
        return self._url.rpartition("/")[2]

    def _fetch(self, url: str) -> Iterator[bytes]:
        self._url = url
        if isinstance(self._fetcher, OciFetcher) and (digest := self._sha256(self.name())):
            return self._fetcher.known(url, digest)
        return self._fetcher.fetch(url)


def _can_skip_archive(newest: Channel, running: Version, wanted: Version | None) -> bool:
    """Return whether an update can be chosen from the newest offers, without the archive.

    If the owner wants a version that is not among those offers, the archive is needed, unless that
    version is already running.

    Otherwise it depends on the *barriers*. An offer's barrier is a release that a machine must
    install first. For example, 410.0.0 has the barrier 400.0.0, which has moved to the archive. A
    machine on 390.0.0 needs the archive, and one on 405.0.0 does not.
    """
    known = {offer.version for offer in newest.offers}
    if wanted is not None and wanted not in known:
        return wanted == running
    return all(
        offer.version <= running
        or offer.barrier is None
        or offer.barrier <= running
        or offer.barrier in known
        for offer in newest.offers
    )


def matches_target(path: Path, target: Target) -> bool:
    """Return whether the file at `path` has the target's length and hashes."""
    try:
        with path.open("rb") as file:
            if os.fstat(file.fileno()).st_size != target.size:
                return False
            for name, digest in target.digests.items():
                file.seek(0)
                if hashlib.file_digest(file, name).hexdigest() != digest:
                    return False
            return True
    except OSError:
        return False
