"""The packages and the files of a release, and their differences between two releases.

A release publishes both lists. They are cached in the store's `lists` directory, compressed with
xz, so that they are available without a network. An update downloads only the small package list.
"""

from __future__ import annotations

import hashlib
import json
import lzma
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

from services.lib import files, trust
from services.lib.release import variants
from services.lib.release.debian_changelog import fixed_cves
from services.lib.release.version import Version, VersionError, parse_version
from services.lib.trust.layout import release_role
from services.update.errors import IntegrityError, NotOfferedError
from services.update.history.store import HistoryStore

PACKAGES = "-packages.json.xz"
FILES = "-files.json.xz"
"""The file name suffixes of the two lists. Older releases have the second only uncompressed."""
_MAX_LIST_SIZE = 16 << 20
_PRESET = 1
"""The xz preset of the cache. A higher one needs more memory than the agent has."""


class File(NamedTuple):
    """What is compared of a path. `content` is a file's SHA-256, or a symlink's target."""

    kind: str
    content: str = ""
    mode: int = 0
    uid: int = 0
    gid: int = 0


Tree = Mapping[str, File]
"""The files of a release, by absolute path."""


@dataclass(frozen=True, slots=True)
class PackageChange:
    """A package that changes version, is added (`before` is empty) or removed (`after` is empty).

    `fixes` lists the vulnerabilities that the changelog names between the two versions. `loses`
    lists the vulnerabilities that a downgrade reintroduces.
    """

    name: str
    before: str
    after: str
    fixes: tuple[str, ...] = ()
    loses: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Lists:
    """The lists of releases, from a repository if there is a session, and from the cache."""

    store: HistoryStore | None
    session: trust.Session | None = None
    channel: str = ""

    def packages(self, version: Version) -> Mapping[str, Any]:
        """Return a release's packages by name. Raises StrakeError."""
        try:
            by_name: Mapping[str, Any] = json.loads(self._text(version, PACKAGES))["packages"]
        except (lzma.LZMAError, ValueError, KeyError, TypeError) as error:
            raise IntegrityError(f"the package list of {version} is not valid: {error}") from error
        return by_name

    def files(self, version: Version) -> Tree:
        """Return a release's files. Raises StrakeError."""
        try:
            return _tree(json.loads(self._text(version, FILES), object_hook=_entry))
        except (lzma.LZMAError, ValueError, KeyError, TypeError) as error:
            raise IntegrityError(f"the file list of {version} is not valid: {error}") from error

    def save_files(self, version: Version, tree: Tree) -> None:
        """Cache a file list that was read from the release itself, in the published format."""
        rows = [
            {**file._asdict(), "path": path[1:], "mode": f"{file.mode:04o}", "sha256": file.content}
            for path, file in tree.items()
        ]
        self._save(version, FILES, lzma.compress(json.dumps(rows).encode(), preset=_PRESET))

    def _text(self, version: Version, suffix: str) -> bytes:
        """Return a list's JSON. The cache is used if it is current, or if nothing is published."""
        packed = text = None
        if self.store is not None:
            with suppress(OSError, lzma.LZMAError):
                packed = _path(self.store, version, suffix).read_bytes()
                text = _unpack(packed)
        try:
            session, target = self._target(version, suffix)
        except (NotOfferedError, trust.NotFoundError):
            if text is None:
                raise
            return text
        is_packed = target.path.endswith(".xz")
        cached_as_published = (packed if is_packed else text) or b""
        if text is not None and hashlib.sha256(cached_as_published).hexdigest() == target.sha256:
            return text
        data = session.read(target)
        text = _unpack(data) if is_packed else data
        self._save(version, suffix, data if is_packed else lzma.compress(data, preset=_PRESET))
        return text

    def _target(self, version: Version, suffix: str) -> tuple[trust.Session, trust.Target]:
        """Find a release's published list. Raises NotOfferedError."""
        what = "package list" if suffix == PACKAGES else "file list"
        if self.session is None:
            raise NotOfferedError(f"the {what} of {version} is not on this machine")
        targets = self.session.files(self._channel_with(self.session, version), version)
        variant = variants.running()
        # This variant's list has the variant's suffix before `.json.xz`. An x86 machine falls back
        # to the list without that suffix, and then to the uncompressed one.
        endings = [suffix.replace(".", variant.suffixed("") + ".", 1)]
        if variant.is_x86:
            endings += [suffix, suffix.removesuffix(".xz")]
        for ending in endings:
            for target in targets:
                if target.path.endswith(ending):
                    return self.session, target
        raise NotOfferedError(f"{version} has no {what}")

    def _channel_with(self, session: trust.Session, version: Version) -> str:
        """Return a channel that has a release. After a change of channel, it is another one."""
        for channel in dict.fromkeys((self.channel, *session.channel_names())):
            with suppress(trust.NotFoundError, trust.TestKeyError):
                session.channel(channel, version)  # refuses a channel with test keys
                if session.role(release_role(channel, version)) is not None:
                    return channel
        return self.channel

    def _save(self, version: Version, suffix: str, packed: bytes) -> None:
        if self.store is not None:
            path = _path(self.store, version, suffix)
            with suppress(OSError):  # the disk is full, or the caller is not root
                path.parent.mkdir(parents=True, exist_ok=True)
                files.write(path, packed, mode=0o644)


def package_changes(lists: Lists, old: Version, new: Version) -> tuple[PackageChange, ...]:
    """Return the packages that differ between two releases, sorted by name. Raises StrakeError."""
    return tuple(_package_changes(lists.packages(old), lists.packages(new)))


def file_changes(before: Tree, after: Tree) -> Iterator[tuple[str, str]]:
    """Yield each path that differs, sorted, with `added`, `deleted` or `modified`."""
    for path in sorted(before.keys() | after.keys()):
        if path not in before or path not in after:
            yield path, "added" if path in after else "deleted"
        elif before[path] != after[path]:
            yield path, "modified"


def prune(store: HistoryStore, local: Collection[Version], running: Version) -> None:
    """Delete the cached lists of earlier releases that are not on the machine. Raises OSError."""
    for path in (store.top / "lists").glob("*.xz"):
        with suppress(VersionError):
            version = parse_version(path.name.rpartition("-")[0])
            if version < running and version not in local:
                path.unlink()


def _package_changes(
    before: Mapping[str, Any], after: Mapping[str, Any]
) -> Iterator[PackageChange]:
    for name in sorted(before.keys() | after.keys()):
        old = before.get(name)
        new = after.get(name)
        if old is None or new is None:
            yield PackageChange(name, old["version"] if old else "", new["version"] if new else "")
        elif old["version"] != new["version"]:
            yield PackageChange(
                name, old["version"], new["version"], fixed_cves(old, new), fixed_cves(new, old)
            )


def _entry(row: Mapping[str, Any]) -> tuple[str, File] | None:
    """Convert a row of a file list while it is parsed, to save memory.

    The list is a JSON array of rows, whose paths have no leading slash. A symlink (`link`) or a
    hard link (`hard`) has its destination in `target`, or in `content` if `save_files` wrote it.
    An object without a path is nested in a row, and is discarded.
    """
    if "path" not in row:
        return None
    path = f"/{row['path']}"
    kind = row["kind"]
    if kind in ("link", "hard"):
        return path, File(kind, row.get("target") or row["content"])
    return path, File(kind, row.get("sha256", ""), int(row["mode"], 8), row["uid"], row["gid"])


def _tree(entries: list[tuple[str, File]]) -> Tree:
    """Index the entries, and describe a hard link as the file that it is another name of."""
    tree = {path: file for path, file in entries if path != "/"}
    return tree | {path: tree[f"/{file.content}"] for path, file in entries if file.kind == "hard"}


def _path(store: HistoryStore, version: Version, suffix: str) -> Path:
    return store.top / "lists" / f"{version}{suffix}"


def _unpack(packed: bytes) -> bytes:
    decompressor = lzma.LZMADecompressor()
    text = decompressor.decompress(packed, _MAX_LIST_SIZE)
    if not decompressor.eof:
        raise lzma.LZMAError("it is truncated or too long")
    return text
