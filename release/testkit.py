"""Test helpers: small releases, keys and repositories, and a mirror that tests can tamper with."""

import datetime
import hashlib
import json
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

from tuf.api.exceptions import DownloadHTTPError
from tuf.api.metadata import Metadata
from tuf.ngclient.fetcher import FetcherInterface

from release.manifest import Manifest, Policy, Release, describe_file
from release.repository import Repository, add, refresh
from release.repository.state import encode
from release.signing.keys import (
    KeyDirectory,
    Keyring,
    generate_keyring,
    make_test_keyring,
    write_keyring,
)
from release.signing.keys.ceremony import Document, sign
from release.signing.keys.source import generate
from release.signing.sigstore import KeySigner, sign_release
from services.lib.release.version import Version
from services.lib.trust import Channel, Source, session
from services.lib.trust.file_names import MANIFEST

NOW = datetime.datetime(2026, 11, 21, 12, tzinfo=datetime.UTC)
ONE, TWO, THREE = (Version(number, 0, 0) for number in (324, 325, 326))
HOUR = datetime.timedelta(hours=1)
DAY = datetime.timedelta(days=1)

_KINDS = {"strake.root.erofs": "slot", "strake.efi": "uki", "strake.raw.zst": "disk"}
_OPTIONAL_KINDS = {"files.json": "files", "uki.json": "uki-facts", "notes.md": "notes"}
_OPTIONAL_KINDS |= {
    "strake-arm64.root.erofs": "slot-arm64",
    "strake-arm64.efi": "uki-arm64",
    "strake-arm64.raw.zst": "disk-arm64",
    "files-arm64.json": "files-arm64",
}


def bootable_files(version: Version) -> dict[str, bytes]:
    """Return the files of a small release that has what the checks of a promotion read."""
    files = {name: f"{name} {version}".encode() * 50 for name in _KINDS}
    return {**files, "uki.json": b'{"test_key": false}'}


def with_arm64(version: Version) -> dict[str, bytes]:
    """Return the files of a small release that has both architectures."""
    names = (*_KINDS, *(name.replace(".", "-arm64.", 1) for name in _KINDS))
    return {name: f"{name} {version}".encode() * 50 for name in names}


def fail_on_prompt(what: str) -> str:
    """Fail the test, because no test should be prompted for a passphrase."""
    raise AssertionError(f"asked for {what}")


def make_keys(
    directory: Path, now: datetime.datetime = NOW, keyring: Keyring | None = None
) -> KeyDirectory:
    """Run a complete key ceremony. By default, generate key files with a 2-of-3 root threshold."""
    write_keyring(directory, keyring or generate_keyring(directory, 3, 2, ""))
    keys = KeyDirectory(directory, fail_on_prompt)
    keys.draft(now)
    keys.sign(keys.ceremony_keys())
    return keys


def make_test_keys(directory: Path, now: datetime.datetime = NOW) -> KeyDirectory:
    """Run a complete key ceremony with the well-known test keys."""
    return make_keys(directory, now, make_test_keyring())


def make_repository(directory: Path, now: datetime.datetime = NOW) -> Repository:
    """Create an empty repository with newly generated keys."""
    repository = Repository(directory / "repository", make_keys(directory / "keys", now))
    refresh(repository, now)
    return repository


def make_release(
    directory: Path, version: Version, keys: KeyDirectory, files: Mapping[str, bytes] | None = None
) -> Release:
    """Create a signed release of a few small files, with a provenance statement for them."""
    content = files or {name: f"{name} {version}".encode() * 50 for name in _KINDS}
    folder = directory / str(version)
    folder.mkdir(parents=True)
    for name, data in content.items():
        (folder / name).write_bytes(data)
    kinds = _KINDS | _OPTIONAL_KINDS
    artifacts = [describe_file(folder / name, kinds.get(name, "disk")) for name in content]
    manifest = Manifest(version, tuple(artifacts), {"commit": "0" * 40})
    (folder / MANIFEST).write_bytes(manifest.encode())
    signer = KeySigner(keys.signers("artifacts")[0])
    statements = directory / f"{version}.statements"
    subjects = {name: hashlib.sha256(data).hexdigest() for name, data in content.items()}
    sign_release(manifest, {"provenance": make_statement(subjects)}, signer, statements)
    return Release(version, folder, statements)


def make_statement(subjects: Mapping[str, str]) -> bytes:
    """Return a SLSA provenance statement with the given subjects and an empty predicate."""
    document = {
        "_type": "https://in-toto.io/Statement/v1",
        "subject": [{"name": name, "digest": {"sha256": sha}} for name, sha in subjects.items()],
        "predicateType": "https://slsa.dev/provenance/v1",
        "predicate": {},
    }
    return json.dumps(document).encode()


def pinned_root(keys: KeyDirectory) -> bytes:
    """Return the first root metadata of a ceremony."""
    return (keys.path / "1.root.json").read_bytes()


def channel_of(
    repository: Repository, name: str, now: datetime.datetime = NOW, cache: str = "cache"
) -> Channel:
    """Return a channel as seen by a client that keeps its metadata cache between calls."""
    directory = repository.store.directory
    source = Source.at(str(directory))
    root = pinned_root(repository.keys)
    with session(directory.parent / cache, root, source, now) as opened:
        return opened.channel(name)


def publish(
    repository: Repository, tmp_path: Path, version: Version, channel: str = "alpha"
) -> Release:
    """Publish a small release. Its source files remain below `tmp_path`."""
    release = make_release(tmp_path, version, repository.keys)
    add(repository, release, channel, Policy(), NOW)
    return release


def reopened(repository: Repository) -> Repository:
    """Return a new `Repository` for the same directory, with the keyring reloaded from disk."""
    return Repository(
        repository.store.directory, KeyDirectory(repository.keys.path, fail_on_prompt)
    )


def resign(document: Document, keys: KeyDirectory, role: str) -> bytes:
    """Re-sign a document with a role's keys, as an attacker who stole them could."""
    document.signatures.clear()
    sign(document, keys.signers(role))
    return encode(document)


def rotate_online_key(keys: KeyDirectory, now: datetime.datetime) -> KeyDirectory:
    """Rotate the snapshot and timestamp key, as after a compromise. Return the new ceremony."""
    generate(keys.path / "private/online-2.pem")
    keyring = keys.path / "keyring.toml"
    keyring.write_text(keyring.read_text().replace("online-1", "online-2"))
    rotated = KeyDirectory(keys.path, fail_on_prompt)
    rotated.draft(now)
    rotated.sign(rotated.ceremony_keys())
    return rotated


class Mirror(FetcherInterface):
    """An in-memory mirror whose files a test can modify to simulate an attack.

    Attributes:
        files: maps each path in the repository to its content, or to a function that yields it.
        fetched: the path and size of every chunk that was sent.
    """

    def __init__(self) -> None:
        self.files: dict[str, bytes | Callable[[], Iterator[bytes]]] = {}
        self.fetched: list[tuple[str, int]] = []

    @property
    def source(self) -> Source:
        """The `Source` through which a client session uses this mirror."""
        return Source.at("http://mirror", self)

    def copy(self, directory: Path) -> dict[str, bytes]:
        """Serve a snapshot of a repository directory. Return the snapshot for later replay."""
        state = {
            str(path.relative_to(directory)): path.read_bytes()
            for path in directory.rglob("*")
            if path.is_file() and not path.name.startswith(".")
        }
        self.files = dict(state)
        return state

    def metadata(self, name: str) -> Document:
        """Parse one of the served metadata files."""
        data = self.files[f"metadata/{name}"]
        assert isinstance(data, bytes)
        document: Document = Metadata.from_bytes(data)
        return document

    def newest(self, role: str) -> str:
        """Return the file name of the newest version of a role's metadata."""
        numbers = [
            int(path.removeprefix("metadata/").partition(".")[0])
            for path in self.files
            if path.endswith(f".{role}.json")
        ]
        return f"{max(numbers)}.{role}.json"

    def _fetch(self, url: str) -> Iterator[bytes]:
        path = url.removeprefix("http://mirror/")
        content = self.files.get(path)
        if content is None:
            raise DownloadHTTPError(f"{url}: 404", 404)
        for chunk in [content] if isinstance(content, bytes) else content():
            self.fetched.append((path, len(chunk)))
            yield chunk
