"""Test helpers: a repository with two releases, and tools to forge its metadata."""

from __future__ import annotations

import datetime
from collections.abc import Callable
from pathlib import Path

from tuf.api.metadata import Snapshot, Timestamp

from release.manifest import Policy
from release.repository import Repository, add
from release.repository.state import meta_of
from release.signing.keys import KeyDirectory
from release.signing.keys.ceremony import Document
from release.testkit import (
    HOUR,
    NOW,
    ONE,
    TWO,
    Mirror,
    make_keys,
    make_release,
    make_repository,
    pinned_root,
    resign,
)
from services.lib import trust
from services.lib.trust.layout import TEST_KEY_CHANNEL, target_path


class Forger:
    """An attacker who modifies a mirror's metadata and signs it with the keys at hand."""

    def __init__(self, mirror: Mirror, keys: KeyDirectory) -> None:
        self.mirror = mirror
        self.keys = keys

    def forge(self, role: str, change: Callable[[Document], None], by: KeyDirectory | None) -> None:
        """Modify a role's latest metadata. Re-sign it with `by`, or keep the stale signatures."""
        name = "timestamp.json" if role == "timestamp" else self.mirror.newest(role)
        document = self.mirror.metadata(name)
        change(document)
        data = resign(document, by, role.partition("-")[0]) if by else document.to_bytes()
        self.mirror.files[f"metadata/{name}"] = data

    def forge_snapshot(self, change: Callable[[Snapshot], None], keys: KeyDirectory) -> None:
        """Serve a modified snapshot and a matching timestamp, signed with the online keys."""
        snapshot = self.mirror.metadata(self.mirror.newest("snapshot"))
        assert isinstance(snapshot.signed, Snapshot)
        snapshot.signed.version += 1
        change(snapshot.signed)
        data = resign(snapshot, keys, "snapshot")
        self.mirror.files[f"metadata/{snapshot.signed.version}.snapshot.json"] = data
        timestamp = self.mirror.metadata("timestamp.json")
        assert isinstance(timestamp.signed, Timestamp)
        timestamp.signed.version += 1
        timestamp.signed.snapshot_meta = meta_of(snapshot)
        self.mirror.files["metadata/timestamp.json"] = resign(timestamp, keys, "timestamp")

    def inject_metadata(
        self, role: str, document: Document, by: KeyDirectory, key: str = ""
    ) -> None:
        """Serve `document` as the next version of `role`, and list it in a new snapshot.

        The document is signed with the keys in `by`: those of the role's channel, or of the channel
        `key` if given. The snapshot is signed with the real online keys.
        """
        document.signed.version += 1
        data = resign(document, by, key or role.partition("-")[0])
        self.mirror.files[f"metadata/{document.signed.version}.{role}.json"] = data

        def list_in_snapshot(snapshot: Snapshot) -> None:
            snapshot.meta[f"{role}.json"] = meta_of(document)

        self.forge_snapshot(list_in_snapshot, self.keys)


class AttackScenario(Forger):
    """A repository with two releases, a mirror, and a client that has seen the first release."""

    def __init__(self, directory: Path) -> None:
        self.repository: Repository = make_repository(directory)
        super().__init__(Mirror(), self.repository.keys)
        self.root = pinned_root(self.keys)
        self.cache = directory / "cache"
        self._publish(directory, ONE, NOW)
        self.before = self.mirror.copy(self.repository.store.directory)
        assert self.update(NOW) == ONE
        self._publish(directory, TWO, NOW + HOUR)
        self.after = self.mirror.copy(self.repository.store.directory)
        self.attacker_keys: KeyDirectory = make_keys(directory / "thief")

    def _publish(self, directory: Path, version: object, now: datetime.datetime) -> None:
        assert version in (ONE, TWO)
        release = make_release(directory, ONE if version == ONE else TWO, self.keys)
        add(self.repository, release, TEST_KEY_CHANNEL, Policy(), now)

    def update(self, now: datetime.datetime) -> object:
        """Refresh as a client would, download the newest disk image and return its version."""
        with trust.session(self.cache, self.root, self.mirror.source, now) as session:
            offer = session.channel(TEST_KEY_CHANNEL).current
            assert offer is not None
            target = session.find(target_path(TEST_KEY_CHANNEL, offer.version, "strake.raw.zst"))
            assert target is not None
            session.fetch(target, self.cache.parent / "disk")
            return offer.version

    def served(self, role: str) -> str:
        return f"metadata/{self.mirror.newest(role)}"

    def disk(self) -> str:
        """Return the mirror's path of the newest disk image."""
        return next(
            path for path in self.mirror.files if path.endswith(".strake.raw.zst") and "325" in path
        )
