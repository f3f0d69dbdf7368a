"""A small fake source tree with an instant build, for testing cuts."""

import datetime
import hashlib
import io
import json
import os
import re
import shutil
import tarfile
from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from uuid import UUID

from cryptography.hazmat.primitives.serialization import Encoding

from release.branding.brand import replace_test_key
from release.contents.artifacts import ARTIFACTS_FILE, FORMATS_FILE, artifact_set
from release.manifest import describe_file
from release.repository import Repository
from release.signing.keys import KeyDirectory, open_rsa
from release.signing.sigstore import ArtifactSigner, KeySigner
from release.source_tree.versions import load, with_version
from release.testkit import make_keys
from release.workflows.cut import Request, SideEffects, published_versions
from release.workflows.cut.secureboot import load_certificate
from services.lib.disk import verity
from services.lib.proc import run
from services.lib.release import variants
from services.lib.release.version import Version
from tools.brand import Brand, load_brand
from tools.brand.image_files import PINNED_ROOT
from tools.debian.store import blob_path
from tools.debian.testkit import deb
from tools.image.boot import signatures
from tools.workspace import store_dir

ROOT = Path(__file__).resolve().parents[3]
NOW = datetime.datetime(2026, 11, 21, 12, tzinfo=datetime.UTC)
"""Day 324 after the version epoch."""
FIRST = Version(324, 0, 0)

_ROWS = """
[[format]]
name = "qcow2"
writer = "qcow2"
about = "QEMU"
use = "boot it"
files = { "disk.qcow2" = "@id@_@version@.qcow2" }
"""
"""The fake tree's table of disk image formats, which has only one."""
DEB = deb({"Package": "bash", "Version": "5.2", "Architecture": "amd64"}, ())
"""The only locked package."""
_PACKAGE = {
    "name": "bash",
    "version": "5.2",
    "arch": "amd64",
    "suite": "trixie",
    "pool": "debian/pool/main/b/bash/bash_5.2_amd64.deb",
    "sha256": hashlib.sha256(DEB).hexdigest(),
    "size": len(DEB),
    "sets": ["image"],
}
_SHA = "cd" * 32


@dataclass
class FakeTree:
    """A git repository with one commit and a fake build.

    Attributes:
        built: the targets of each build so far.
        messages: what the cut has logged.
        overrides: content for artifacts, by kind, so that a test can make a check fail. A dict is
            merged into the artifact's JSON, and any other value replaces the content.
        boot_problems: what the fake boot test reports.
    """

    root: Path
    built: list[Sequence[str]] = field(default_factory=list)
    messages: list[str] = field(default_factory=list)
    overrides: dict[str, Any] = field(default_factory=dict)
    boot_problems: tuple[str, ...] = ()
    image: dict[str, str] = field(default_factory=dict)
    """The files of the root file system, by path."""
    name: str = "strake"
    """The name of the brand to build."""

    @property
    def brand(self) -> Brand:
        """The brand to build."""
        return load_brand(self.root / "os/brands" / self.name)

    @property
    def store(self) -> Path:
        """The cache of Debian packages, if XDG_CACHE_HOME is `cache` beside the tree."""
        return store_dir({"XDG_CACHE_HOME": str(self.root.parent / "cache")})

    def git(self, *args: str) -> str:
        """Run git in the tree and return its output."""
        env = {"HOME": str(self.root.parent), "GIT_CONFIG_NOSYSTEM": "1"}
        who = ("-c", "user.name=T", "-c", "user.email=t@example.org")
        return run(["git", "-C", self.root, *who, *args], env=env).text.strip()

    def write(self, path: str, text: str) -> None:
        """Write a source file."""
        target = self.root / path
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_text(text)

    def take_own_key(self) -> Path:
        """Give the brand a Secure Boot key that is not committed. Return the path of the key."""
        private = replace_test_key(self.brand, NOW)
        self.git("add", "-A")
        self.git("commit", "-q", "-m", "Take a key of our own")
        return private

    def set_architectures(self, *names: str) -> None:
        """Commit the architectures that the brand has besides x86-64."""
        path = self.brand.directory / "brand.toml"
        text = re.sub(r"(?m)^architectures = .*\n", "", path.read_text())
        path.write_text(text.replace("[add]\n", f"[add]\narchitectures = {json.dumps(names)}\n"))
        lock = (self.root / "os/packages/packages.lock").read_text()
        for name in names:
            self.write(f"os/packages/{name}/packages.lock", lock)
        self.git("add", "-A")
        self.git("commit", "-q", "-m", "Change the architectures")

    def build(self, targets: Sequence[str]) -> None:
        """Write small but mutually consistent outputs for all release targets."""
        self.built.append(targets)
        if not (blob := blob_path(self.store, str(_PACKAGE["sha256"]))).exists():
            blob.parent.mkdir(parents=True, exist_ok=True)
            blob.write_bytes(DEB)
        version = load(self.root).version
        specs = artifact_set(self.root, self.brand, version).specs
        names = {variant.architecture.name for variant in self.brand.variants}
        files = {name: self._files(str(version), name) for name in names}
        for spec in specs:
            path = spec.path(self.root)
            path.parent.mkdir(parents=True, exist_ok=True)
            contents_by_kind = files[variants.architecture_of_kind(spec.kind).name]
            kind = variants.plain_kind(spec.kind).removeprefix("metal-")
            content = contents_by_kind.get(kind, f"{spec.kind} of {version}".encode())
            path.write_bytes(content if isinstance(content, bytes) else _json(content))
        built = artifact_set(self.root, self.brand, version)
        for variant in self.brand.variants:
            tree = variant.role("tree")
            uki = variant.role("uki")
            write_tar(built.output(tree, "root.tar", self.root), self.image)
            live = built.output(variant.role("live"), "uki.json", self.root)
            live.parent.mkdir(parents=True, exist_ok=True)
            live.write_bytes(_json({"unsigned": {}}))
            facts = built.output(uki, "uki.json", self.root)
            facts.parent.mkdir(parents=True, exist_ok=True)
            facts.write_bytes(
                _json({"unsigned": self._unsigned(_label(version, variant.architecture))})
            )

    def _unsigned(self, version: str) -> dict[str, str]:
        """Return the next data that needs a Secure Boot signature, as {name: hex}, or {}.

        As in a real build, the TPM policy comes first, and the UKI only once the policy is signed.
        If the brand's key is committed, the build signs by itself, and nothing is left.
        """
        payloads = {"the TPM policy": b"policy of ", "strake.efi": b"kernel of "}
        certificate = load_certificate(self.brand.keys.secure_boot_certificate)
        der = certificate.public_bytes(Encoding.DER)
        done = signatures.load(self.brand.directory)
        if not self.brand.keys.key_uri:  # The key is committed.
            return {}
        for name, prefix in payloads.items():
            data = prefix + version.encode()
            if signatures.signature_id(data, der) not in done:
                return {name: data.hex()}
        return {}

    def _files(self, version: str, architecture: str = "x86-64") -> dict[str, Any]:
        """Return the content of each artifact by kind: bytes, or a document to write as JSON."""
        label = _label(version, architecture)
        scratch = self.root / "dist/slot"
        scratch.parent.mkdir(exist_ok=True)
        scratch.write_bytes(f"root of {label}".encode().ljust(8192, b"\0"))
        salt = "12" * 32
        found = verity.append(scratch, bytes.fromhex(salt), UUID(int=0))
        slot = scratch.read_bytes()
        disk = b"disk " + label.encode()
        uki = b"uki"
        cmdline = f"root={found.root_hash} {found.root_hash} quiet"
        sums = {}
        for name, data in (("disk.raw.zst", disk), ("root.slot", slot), ("strake.efi", uki)):
            scratch.write_bytes(data)
            sums[name] = {"sha256": describe_file(scratch, "x").sha256}
        pinned = describe_file(self.brand.root, "x").sha256
        spdx = {
            "packages": [
                {"name": "bash", "versionInfo": "5.2", "licenseDeclared": "GPL-3.0-or-later"},
                {"name": "linux", "versionInfo": "6", "licenseDeclared": "GPL-2.0-only"},
            ],
            "files": [
                {
                    "fileName": "./usr/bin/bash",
                    "checksums": [{"algorithm": "SHA256", "checksumValue": _SHA}],
                },
                {
                    "fileName": f"./{PINNED_ROOT}",
                    "checksums": [{"algorithm": "SHA256", "checksumValue": pinned}],
                },
            ],
        }
        facts: dict[str, Any] = {
            "disk": disk,
            "slot": slot,
            "uki": uki,
            "uki-facts": {
                "release": version,
                "name": f"{self.name}_{version}",
                "cmdline": cmdline,
                "test_key": self.brand.keys.test,
                "unsigned": self._unsigned(label),
            },
            "image-facts": {
                "release": version,
                "cmdline": cmdline,
                "architecture": architecture,
                "files": sums,
                "slot": {"root_hash": found.root_hash, "salt": salt, "erofs_bytes": 8192},
            },
            "elf": {"violations": [], "files": {}},
            "files": [
                {"path": "usr/bin/bash", "sha256": _SHA, **_owned("file", size=1)},
                {"path": PINNED_ROOT, "sha256": pinned, **_owned("file", size=1)},
                {"path": "usr", **_owned("dir")},
            ],
            "packages": {"packages": {"bash": _package(version)}},
            "kernel-facts": {"symbols": {"NFS_FS": "y"}},
            "kernel-config": b"# CONFIG_BT is not set\nCONFIG_NFS_FS=m\n",
            "symbols": {"usr/lib/libc.so.6": ["puts"]},
            "sbom-spdx": spdx,
            "sbom-cyclonedx": {"components": [{"name": "bash"}, {"name": "linux"}]},
            "sysext-cyclonedx": {"components": []},
        }
        for kind, changes in self.overrides.items():
            facts[kind] = {**facts[kind], **changes} if isinstance(changes, dict) else changes
        return facts

    def keys(self) -> KeyDirectory:
        """Open the key directory next to the tree. The image pins its first root."""
        return KeyDirectory(self.root.parent / "keys", _fail_on_prompt)

    def request(self, channel: str = "alpha", **more: Any) -> Request:
        """Return a request to cut the checked-out commit. `more` overrides its fields.

        In `more`, `repository` is a directory, and `keys` is the key directory to open it with.
        """
        place = self.root.parent
        keys = more.pop("keys", None) or self.keys()

        def signing() -> AbstractContextManager[ArtifactSigner]:
            return nullcontext(KeySigner(keys.signers("artifacts")[0]))

        repository = Repository(more.pop("repository", place / "repository"), keys)
        boot = self.brand.keys.key_uri, self.brand.directory, _fail_on_prompt
        defaults = {"now": NOW, "brand": self.brand, "signing": signing}
        arguments = {**defaults, "boot_signing": lambda: open_rsa(*boot), **more}
        return Request(self.root, channel=channel, repository=repository, **arguments)

    def effects(self) -> SideEffects:
        """Return fake effects that record the built targets and the progress messages."""
        return SideEffects(
            build=self.build,
            package=lambda: None,  # `build` also writes the Python packages.
            boot_test=lambda _: self.boot_problems,
            log=self.messages.append,
            detail=self.messages.append,
            clock=lambda: NOW,
        )


def write_tar(path: Path, files: Mapping[str, str | bytes]) -> None:
    """Write a tar archive with the given files."""
    with tarfile.open(path, "w") as archive:
        for name, content in files.items():
            data = content.encode() if isinstance(content, str) else content
            member = tarfile.TarInfo(name)
            member.size = len(data)
            archive.addfile(member, io.BytesIO(data))


def make_tree(root: Path) -> FakeTree:
    """Create a fake tree at version 324.0.0 with one commit."""
    tree = FakeTree(root)
    tree.write(str(ARTIFACTS_FILE), (ROOT / ARTIFACTS_FILE).read_text())
    tree.write(str(FORMATS_FILE), _ROWS)
    tree.write("release/version.toml", (ROOT / "release/version.toml").read_text())
    tree.write("pants.toml", "[GLOBAL]\n")
    tree.write(".gitignore", "/dist\n")
    tree.write("3rdparty/python/default.lock", "click==8.5.1\n")
    lock = {"version": 1, "epoch": 1_795_000_000, "suites": [], "packages": [_PACKAGE]}
    tree.write("os/packages/packages.lock", json.dumps(lock))
    shutil.copytree(ROOT / "os/brands/strake", root / "os/brands/strake")
    make_keys(root.parent / "keys", NOW)
    shutil.copyfile(root.parent / "keys/1.root.json", tree.brand.root)
    for path in root.rglob("*"):
        os.chmod(path, 0o755 if path.is_dir() else 0o644)
    tree.git("init", "-q", "-b", "main")
    for name, value in (("user.name", "T"), ("user.email", "t@example.org")):
        tree.git("config", name, value)
    tree.write("release/version.toml", _at(tree, 324, 0, 0))
    tree.git("add", "-A")
    tree.git("commit", "-q", "-m", "Begin")
    return tree


def _at(tree: FakeTree, *numbers: int) -> str:
    """Return the text of the version file with another version."""
    return with_version((tree.root / "release/version.toml").read_text(), Version(*numbers))


def _label(version: object, architecture: object) -> str:
    """Return a text that differs between builds: "324.0.0", or "324.0.0 for arm64"."""
    return f"{version} for {architecture}".removesuffix(" for x86-64")


def _owned(kind: str, **more: Any) -> dict[str, Any]:
    """Return the fields of a file list's entry that root owns."""
    return {"kind": kind, "uid": 0, "gid": 0, "mode": "0755", **more}


def _package(version: str) -> dict[str, Any]:
    return {"version": version, "source": "bash", "source_version": version, "changes": []}


def _json(content: Any) -> bytes:
    return json.dumps(content).encode()


def _fail_on_prompt(what: str) -> str:
    raise AssertionError(f"asked for {what}")


def assert_nothing_published(tree: FakeTree) -> None:
    """Assert that nothing was published and that no stage was left behind."""
    request = tree.request()
    directory = request.repository.store.directory
    assert published_versions(request.repository) == frozenset()
    assert not [p for p in directory.parent.iterdir() if p.name.startswith(f".{directory.name}")]
