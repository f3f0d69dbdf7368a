"""Download the extensions that a release publishes, and verify them against the TUF metadata."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import BinaryIO

from services.lib import trust
from services.lib.release import variants
from services.lib.release.version import Version
from services.lib.trust import rebuilds
from services.lib.trust.file_names import MANIFEST
from services.lib.trust.layout import target_path
from services.update.delta import image_blocks
from services.update.delta.ranges import ByteCounter, Fetch
from services.update.errors import IntegrityError, NotOfferedError
from services.update.extensions.store import ExtensionStore
from services.update.machine.space import require_space
from services.update.machine.write_behind import CacheLimiter

_KIND = "sysext"
_MAX_SOURCES = 2
"""The number of local builds in which blocks are looked up. Each costs about 7 MB of memory."""


class Fetcher:
    """The downloader of extensions. The caller holds the store's lock."""

    def __init__(self, store: ExtensionStore, session: trust.Session, channel: str) -> None:
        self._counter = ByteCounter()
        self._store = store
        self._session = session
        self._channel = channel
        self._published: dict[Version, dict[str, trust.Target]] = {}

    @property
    def fetched(self) -> int:
        """The number of bytes downloaded so far."""
        return self._counter.total

    def published(self, version: Version) -> dict[str, trust.Target]:
        """Return the extensions of a release, by name.

        Raises:
            NotOfferedError: no channel of the repository has the release.
            StrakeError: the metadata or the manifest cannot be downloaded or verified.
        """
        if version not in self._published:
            self._published[version] = published_extensions(
                self._session, self._channel_with(version), version
            )
        return self._published[version]

    def size(self, version: Version, name: str) -> int:
        """Return the number of bytes that `fetch` would download for a published extension."""
        target = self.published(version)[name]
        before = self.fetched
        if self._identical(name, target) is not None:
            return 0
        # Planning downloads the image's hash tree, which counts too. If no plan can be made, the
        # whole file would be downloaded.
        with suppress(trust.RangeNotSupportedError, IntegrityError):
            with self._sources(version, name) as sources:
                plan = image_blocks.plan(self._ranges(target), target.size, sources)
            return self.fetched - before + plan.bytes
        return target.size

    def fetch(
        self, version: Version, name: str, progress: Callable[[float], None] = lambda _: None
    ) -> bool:
        """Put the published build of an extension into the store. Return whether the store changed.

        If the store has the same bytes for another release, they are reused without a download.

        Raises:
            NoSpaceError: /var has too little free space.
            NotReproducedError: the owner requires independent rebuilders, and too few of them have
                reproduced the build.
            StrakeError: the download or its verification failed. The next call resumes it.
        """
        store = self._store
        target = self.published(version)[name]
        # `identical` is this release's own file, the file of another release with the same bytes,
        # or None. Only in the first case does the store stay as it is.
        identical = self._identical(name, target, first=version)
        changed = identical != store.file(version, name)
        if changed and self._session.source.rebuilder_policy.applies:
            rebuilds.require(self._session, self._channel_with(version), version, [target])
        if identical is None:
            store.create(version)
            part = store.file(version, name, "raw.part")
            self._download(version, name, part, progress)
            store.commit(part, version, name)
        elif changed:
            store.put(identical, version, name)
        store.note(version, name, "sha256", f"{target.sha256}\n")
        return changed

    def _channel_with(self, version: Version) -> str:
        """Return a channel that offers a release, preferably the machine's own channel.

        The own channel may lack it. For example, a machine that has just switched from alpha to
        stable still runs an alpha release, and needs that release's extensions.
        """
        for channel in dict.fromkeys((self._channel, *self._session.channel_names())):
            with suppress(trust.NotFoundError, trust.TestKeyError):
                if self._session.channel(channel).offer(version) is not None:
                    return channel
        raise NotOfferedError(
            f"the repository does not offer {version}, so its extensions cannot be downloaded",
            "update to a release that it offers",
            command="sudo strakectl update",
        )

    def _identical(
        self, name: str, target: trust.Target, first: Version | None = None
    ) -> Path | None:
        """Return a local build that has the signed digest, preferably that of release `first`."""
        versions = sorted(self._store.versions(name), key=lambda version: version != first)
        paths = (self._store.file(version, name) for version in versions)
        return next((path for path in paths if trust.matches_target(path, target)), None)

    def _download(
        self, version: Version, name: str, part: Path, progress: Callable[[float], None]
    ) -> None:
        """Download an extension into the file `part`, reusing local blocks if possible.

        If the server does not support ranges, or the result does not have the signed digest, the
        whole file is downloaded. Only the download by blocks can be resumed later.
        """
        target = self.published(version)[name]
        allocated = part.stat().st_blocks * 512 if part.exists() else 0
        require_space(
            part.parent, max(0, target.size - allocated), f"the extension {name} of {version}"
        )
        with suppress(trust.RangeNotSupportedError, IntegrityError):
            self._download_blocks(version, name, part, progress)
            if trust.matches_target(part, target):
                return
        try:
            with part.open("wb") as file:
                step = _pacer(file, lambda: progress(file.tell() / target.size))
                for chunk in self._counter.counted(self._session.stream(target)):
                    file.write(chunk)
                    step(len(chunk))
        except BaseException:
            part.unlink(missing_ok=True)
            raise

    def _download_blocks(
        self, version: Version, name: str, part: Path, progress: Callable[[float], None]
    ) -> None:
        """Build the image from local blocks, and download only the others."""
        target = self.published(version)[name]
        ranges = self._ranges(target)
        resumed = part.exists()
        with self._sources(version, name) as sources:
            plan = image_blocks.plan(ranges, target.size, sources)
            total = max(1, plan.bytes)
            before = self.fetched
            with part.open("r+b" if resumed else "w+b") as file:
                file.truncate(target.size)
                step = _pacer(file, lambda: progress((self.fetched - before) / total))
                image_blocks.write(plan, ranges, file, step, self._session.connections)

    @contextmanager
    def _sources(self, version: Version, name: str) -> Iterator[list[BinaryIO]]:
        """Open the newest local builds of an extension, and any interrupted download."""
        store = self._store
        paths = [store.file(release, name) for release in store.versions(name)[-_MAX_SOURCES:]]
        paths.append(store.file(version, name, "raw.part"))
        with ExitStack() as stack:
            yield [stack.enter_context(path.open("rb")) for path in paths if path.exists()]

    def _ranges(self, target: trust.Target) -> Fetch:
        return lambda start, length: self._counter.counted(
            self._session.part(target, start, length)
        )


def published_extensions(
    session: trust.Session, channel: str, version: Version
) -> dict[str, trust.Target]:
    """Return the extensions of a release in a channel, by name. Raises StrakeError."""
    return dict(_extensions(session, channel, version))


def _extensions(
    session: trust.Session, channel: str, version: Version
) -> Iterator[tuple[str, trust.Target]]:
    """Yield the name and the file of each extension for this machine's architecture."""
    targets = {target.path: target for target in session.files(channel, version)}
    path = target_path(channel, version, MANIFEST)
    manifest = session.find(path)
    if manifest is None:
        raise IntegrityError(f"the repository metadata does not list {path}")
    # All flavors of an architecture share their extensions, which its `base` variant has.
    variant = variants.running().base
    ending = variant.suffixed("") + ".raw"
    try:
        for artifact in json.loads(session.read(manifest))["artifacts"]:
            if artifact["kind"] == variant.kind(_KIND):
                # The name stands between the version and the ending, as in `os_400.0.0-docker.raw`.
                name = artifact["name"].rpartition(f"{version}-")[2].removesuffix(ending)
                yield name, targets[target_path(channel, version, artifact["name"])]
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise IntegrityError(f"{path} is not a valid manifest: {error}") from error


def _pacer(file: BinaryIO, report: Callable[[], None]) -> Callable[[int], None]:
    """Return a callback for written bytes, which reports progress and limits the page cache."""
    cache = CacheLimiter(file)
    total = 0

    def step(size: int) -> None:
        nonlocal total
        total += size
        cache.written(total)
        report()

    return step
