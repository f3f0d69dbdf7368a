"""An in-memory TUF repository with an arbitrary layout, and a client for it.

    simulator = RepositorySimulator(directory)    # serves version 1 of each top-level role
    simulator.snapshot.expires = NOW - DAY
    simulator.publish()                           # a new snapshot and timestamp
    simulator.refresh()                           # raises ExpiredError
    simulator.trusted()                           # (1, 2, 0, 0)

For a repository with the layout of real releases, use `release.testkit`.
"""

import copy
import datetime
import functools
import json
import urllib.parse
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any, TypeAlias, cast

from securesystemslib.signer import CryptoSigner, Key
from tuf.api.metadata import (
    DelegatedRole,
    Delegations,
    Metadata,
    MetaFile,
    Role,
    Root,
    Snapshot,
    TargetFile,
    Targets,
    Timestamp,
)

from release.signing.keys.ceremony import Document
from release.testkit import DAY, NOW, Mirror
from services.lib import trust
from services.lib.trust.session import Session

TOP_LEVEL_ROLES = ("root", "timestamp", "snapshot", "targets")
_KINDS: dict[str, Callable[[], CryptoSigner]] = {
    "rsa": CryptoSigner.generate_rsa,
    "ecdsa": CryptoSigner.generate_ecdsa,
}

Signed: TypeAlias = Root | Timestamp | Snapshot | Targets


@functools.cache
def signer(name: str) -> CryptoSigner:
    """Return the signer called `name`. It uses Ed25519 unless the name is `rsa` or `ecdsa`."""
    return _KINDS.get(name, CryptoSigner.generate_ed25519)()


def _public(keys: Sequence[str]) -> list[Key]:
    """Return copies of the public keys, since tests modify them and the signers are cached."""
    return [copy.deepcopy(signer(key).public_key) for key in keys]


class RepositorySimulator:
    """A repository's unpublished metadata, the files that it serves, and its client's cache.

    `signers` lists the keys that sign each role, authorized or not. With `hashes`, snapshot and
    timestamp include the length and hash of the metadata that they list.
    """

    def __init__(self, directory: Path, hashes: bool = False) -> None:
        expires = NOW + 30 * DAY
        self.root = Root(expires=expires)
        self.timestamp = Timestamp(expires=expires)
        self.snapshot = Snapshot(expires=expires, meta={})
        self.targets = Targets(expires=expires)
        self.roles: dict[str, Signed] = {
            "root": self.root,
            "timestamp": self.timestamp,
            "snapshot": self.snapshot,
            "targets": self.targets,
        }
        self.signers: dict[str, Sequence[str]] = {}
        self.hashes = hashes
        self.mirror = Mirror()
        self.cache = directory / "cache"
        for role in TOP_LEVEL_ROLES:
            self.roles[role].version = 0
            self.set_keys(role, [role])
        self.publish("root", "targets")
        self.pinned = self.served("root")

    def publish(self, *roles: str) -> None:
        """Sign and serve the next version of each role, then a snapshot and a timestamp."""
        for role in (*roles, "snapshot", "timestamp"):
            self.sign(role)

    def sign(self, role: str) -> None:
        """Sign and serve a role's next version, and record it in the next snapshot or timestamp."""
        self.roles[role].version += 1
        self._serve(role, self._signed(role))

    def serve_wrong_version(self, role: str) -> None:
        """Serve a role's current file with a valid signature but a version field one too high."""
        self.roles[role].version += 1
        data = self._signed(role)
        self.roles[role].version -= 1
        self._serve(role, data)

    def rewrite(self, role: str, change: Callable[[Any], None]) -> None:
        """Modify the JSON that is served for a role, without signing it again."""
        document = json.loads(self.served(role))
        change(document)
        self._serve(role, json.dumps(document).encode())

    def set_keys(self, role: str, keys: Sequence[str], threshold: int = 1) -> None:
        """Make `keys` the only authorized keys of a top-level role, and its signers."""
        public = _public(keys)
        self.root.keys |= {key.keyid: key for key in public}
        self.root.roles[role] = Role([key.keyid for key in public], threshold)
        self.signers[role] = keys

    def delegate(
        self,
        parent: str,
        role: str,
        *paths: str,
        terminating: bool = False,
        keys: Sequence[str] = (),
        threshold: int = 1,
    ) -> None:
        """Delegate `paths` (default: `*`) from `parent` to `role`.

        By default the role has a key of its own. The first delegation to a role creates the role
        and makes `keys` its signers.
        """
        delegator = self.roles[parent]
        assert isinstance(delegator, Targets)
        delegations = delegator.delegations or Delegations({}, {})
        assert delegations.roles is not None
        keys = keys or [role]
        public = _public(keys)
        delegations.keys |= {key.keyid: key for key in public}
        delegations.roles[role] = DelegatedRole(
            role, [key.keyid for key in public], threshold, terminating, list(paths or "*")
        )
        delegator.delegations = delegations
        if role not in self.roles:
            self.roles[role] = Targets(expires=self.targets.expires)
            self.roles[role].version = 0
            self.signers[role] = keys

    def add(self, role: str, path: str, data: bytes, *hashes: str) -> None:
        """Add a target to a role, and serve it under each of its hash-prefixed names."""
        targets = self.roles[role]
        assert isinstance(targets, Targets)
        file = TargetFile.from_data(path, data, list(hashes or ["sha256"]))
        targets.targets[path] = file
        folder, slash, name = path.rpartition("/")
        for digest in file.hashes.values():
            self.mirror.files[f"targets/{folder}{slash}{digest}.{name}"] = data

    def served(self, role: str) -> bytes:
        """Return the latest metadata that is served for a role."""
        data = self.mirror.files[self.metadata_path(role)]
        assert isinstance(data, bytes)
        return data

    def metadata_path(self, role: str) -> str:
        """Return the mirror's path of a role's latest metadata."""
        if role == "timestamp":
            return "metadata/timestamp.json"
        name = urllib.parse.quote(role, safe="")
        return f"metadata/{self.roles[role].version}.{name}.json"

    def session(self, now: datetime.datetime = NOW) -> AbstractContextManager[Session]:
        """Open a client session, and reset the list that `fetched` returns."""
        self.mirror.fetched.clear()
        return trust.session(self.cache, self.pinned, self.mirror.source, now)

    def refresh(self, now: datetime.datetime = NOW) -> None:
        """Make the client refresh the top-level metadata."""
        with self.session(now):
            pass

    def fetched(self) -> list[str]:
        """Return the names of the files that the client downloaded in its latest session."""
        return [urllib.parse.unquote(path.partition("/")[2]) for path, _ in self.mirror.fetched]

    def trusted(self) -> tuple[int, ...]:
        """Return the versions of the top-level roles in the client's cache, 0 for a
        missing role.
        """
        return tuple(self._trusted(role) for role in TOP_LEVEL_ROLES)

    def _trusted(self, role: str) -> int:
        path = self.cache / f"{role}.json"
        return int(json.loads(path.read_bytes())["signed"]["version"]) if path.exists() else 0

    def _signed(self, role: str) -> bytes:
        document: Document = Metadata(cast(Any, self.roles[role]))
        for key in self.signers[role]:
            document.sign(signer(key), append=True)
        return document.to_bytes()

    def _serve(self, role: str, data: bytes) -> None:
        self.mirror.files[self.metadata_path(role)] = data
        version = self.roles[role].version
        meta = MetaFile.from_data(version, data, ["sha256"]) if self.hashes else MetaFile(version)
        if role == "snapshot":
            self.timestamp.snapshot_meta = meta
        elif role not in TOP_LEVEL_ROLES or role == "targets":
            self.snapshot.meta[f"{role}.json"] = meta
