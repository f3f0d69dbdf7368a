"""Derive a second release from a built one in seconds, without rebuilding.

The derived release has a different dm-verity salt, and therefore a different root hash and
partition UUID. Its UKI, its os-release file and the level of its extensions are patched in place,
with strings of the same length. Patching invalidates the UKI's signature, which matters only under
Secure Boot. Its TPM policy is signed again with the test key, so that it unlocks an encrypted
machine that trusts that key.
"""

import hashlib
import io
import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from uuid import UUID

from cryptography.hazmat.primitives import serialization

from release.signing.keys.rsa import open_rsa
from services.lib.disk import pcr_policy, pe, verity
from services.lib.release import architectures, flavors, variants
from services.lib.release.architectures import Architecture
from services.lib.release.version import Version, parse_version
from tests.harness.releases.extension import with_level
from tests.harness.under_test import IMAGE, Subject
from tools.image.boot import authenticode

TEST_KEY = Path(__file__).resolve().parents[3] / "os/brands/strake/keys/test-secure-boot.key"
TEST_CERTIFICATE = TEST_KEY.with_suffix(".crt")
_PE_HEADER_BYTES = 4096
_TREE_UUID = UUID("6f1a3c2e-8d57-5b5c-a2f6-0d3d1d0f7a11")


@dataclass(frozen=True, slots=True)
class BootableRelease:
    """A root slot image, the UKI that boots it, and its system extensions by name."""

    version: Version
    slot: Path
    uki: bytes
    root_hash: str
    salt: str
    erofs_bytes: int
    extensions: Mapping[str, Path] = field(default_factory=dict)
    flavor: str = flavors.LEAN
    brand_id: str = "strake"
    architecture: Architecture = architectures.DEFAULT

    @property
    def variant(self) -> variants.Variant:
        """Its flavor and architecture."""
        return variants.of(self.architecture, self.flavor)

    @property
    def partition(self) -> UUID:
        """The UUID of the partition that holds the slot."""
        return UUID(self.root_hash[:32])

    @classmethod
    def load(cls, directory: Path, extensions: Mapping[str, Path] | None = None) -> BootableRelease:
        """Load the release from a build's output directory, and add built extensions to it."""
        slot_info = json.loads((directory / "slot.json").read_text(encoding="utf-8"))
        uki_info = json.loads((directory / "uki.json").read_text(encoding="utf-8"))
        return cls(
            version=parse_version(uki_info["release"]),
            slot=directory / "root.slot",
            uki=(directory / "strake.efi").read_bytes(),
            root_hash=slot_info["root_hash"],
            salt=slot_info["salt"],
            erofs_bytes=slot_info["erofs_bytes"],
            extensions=extensions or {},
            flavor=flavors.of_command_line(uki_info.get("cmdline", "")),
            brand_id=uki_info["name"].rpartition("_")[0],
            architecture=architectures.named(uki_info.get("architecture", "x86-64")),
        )

    @classmethod
    def of(
        cls, subject: Subject, extensions: Iterable[str] = (), target: str = IMAGE
    ) -> BootableRelease:
        """Load the release of a subject, with the named system extensions."""
        directory = subject.outputs(target)
        images = {
            name: subject.file(f"os/image:{name}-sysext", f"{name}.raw") for name in extensions
        }
        return cls.load(directory, images)

    def successors(self, directory: Path, count: int) -> list[BootableRelease]:
        """Derive `count` ever newer releases, and write their images to `directory`."""
        versions = [self.version]
        for _ in range(count):
            versions.append(adjacent_versions(versions[-1])[0])
        return [self.derive(directory, version) for version in versions[1:]]

    def derive(self, directory: Path, version: Version | None = None) -> BootableRelease:
        """Derive a release with the same files, and write its images to `directory`.

        A version with another BUILD has another SYSEXT_LEVEL, and gets its own extensions.

        Raises:
            ValueError: `version` differs in length from this release's version.
        """
        version = version or self.version
        slot = directory / f"{version}.slot"
        with self.slot.open("rb") as source:
            slot.write_bytes(_relabelled(source.read(self.erofs_bytes), self.version, version))
        salt = hashlib.shake_256(f"{self.salt} {version}".encode()).digest(len(self.salt) // 2)
        tree = verity.append(slot, salt, _TREE_UUID)
        uki = retarget_uki(self.uki, self, tree.root_hash, tree.salt)
        if version != self.version:
            uki = _patched(uki, str(self.version), str(version))
        uki = with_policy_signed(uki)
        extensions = dict(self.extensions)
        if version.build != self.version.build:
            for name, image in self.extensions.items():
                extensions[name] = directory / f"{version}-{name}.raw"
                with_level(image, extensions[name], self.version.build, version.build)
        files = (version, slot, uki, tree.root_hash, tree.salt, self.erofs_bytes)
        return BootableRelease(*files, extensions, self.flavor, self.brand_id, self.architecture)

    def signed(self) -> BootableRelease:
        """Return the release with its UKI signed for Secure Boot again, with the test key."""
        certificate = authenticode.read_certificate(TEST_CERTIFICATE)
        signer = open_rsa(f"file:{TEST_KEY.name}", TEST_KEY.parent, input)
        return replace(self, uki=authenticode.sign_pe(self.uki, certificate, signer))


def adjacent_versions(version: Version) -> tuple[Version, Version | None]:
    """Return a newer and, if possible, an older version whose strings are as long as `version`."""
    candidates = [
        replace(version, build=max(0, version.build + days), patch=max(0, version.patch + patches))
        for days, patches in ((0, 1), (1, 0), (0, -1), (-1, 0))
    ]
    same_length = [other for other in candidates if len(str(other)) == len(str(version))]
    newer = next((other for other in same_length if other > version), candidates[0])
    return newer, next((other for other in same_length if other < version), None)


def retarget_uki(uki: bytes, old: BootableRelease, root_hash: str, salt: str) -> bytes:
    """Return a copy of a UKI with another root hash, salt and partition UUID on its command line.

    Raises:
        ValueError: the UKI does not contain the values of `old`.
    """
    replacements = (
        (old.root_hash, root_hash),
        (old.salt, salt),
        (str(old.partition), str(UUID(root_hash[:32]))),
    )
    for before, after in replacements:
        uki = _patched(uki, before, after)
    return uki


def policy_key(uki: bytes) -> bytes | None:
    """Return the public key of a UKI's signed TPM policy, or None if it has no such policy."""
    if b".pcrsig\0" not in uki[:_PE_HEADER_BYTES]:
        return None
    image = io.BytesIO(uki)
    return pe.sections(image)[".pcrpkey"].read(image)


def with_policy_signed(uki: bytes, key: Path = TEST_KEY) -> bytes:
    """Return a UKI whose TPM policy, if it has one, matches its other sections and is by `key`.

    Raises:
        ValueError: the UKI's key has another size.
    """
    if (old := policy_key(uki)) is None:
        return uki
    public = (
        serialization.load_pem_private_key(key.read_bytes(), None)
        .public_key()
        .public_bytes(serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo)
    )
    uki = _patched(uki, old.decode(), public.decode())
    image = io.BytesIO(uki)
    digest = pcr_policy.policy_digest(image)
    signature = open_rsa(f"file:{key.name}", key.parent, input)(digest)
    signed = pcr_policy.signature_section(public, digest, signature)
    return uki.replace(pe.sections(image)[".pcrsig"].read(image), signed)


def _relabelled(erofs: bytes, old: Version, new: Version) -> bytes:
    """Return a root file system with another version in its os-release file.

    LZ4 stores the version once, as a literal. VERSION_ID, SYSEXT_LEVEL and the other fields refer
    to it, and so change with it.
    """
    before, after = (f'VERSION="{version}'.encode() for version in (old, new))
    if len(before) != len(after):
        raise ValueError(f"{new} differs in length from {old}")
    return erofs.replace(before, after)


def _patched(uki: bytes, before: str, after: str) -> bytes:
    if before.encode() not in uki or len(before) != len(after):
        raise ValueError(f"the UKI does not contain {before}, or {after} differs in length")
    return uki.replace(before.encode(), after.encode())
