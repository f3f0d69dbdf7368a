"""Make the releases to which the Secure Boot scenario updates, by patching an existing release.

They have another Secure Boot key, or a newer shim and boot loader. A release carries those two
programs, its *boot files*, in a section of its unified kernel image (UKI), as an xz-compressed tar.
"""

import datetime
import io
import lzma
import re
import struct
from dataclasses import dataclass, replace
from pathlib import Path

from release.branding.brand.secureboot import generate_key_pair
from release.signing.keys.rsa import open_rsa
from services.lib.disk import pe
from services.lib.secureboot import boot_files
from services.lib.secureboot.boot_files import BootFiles
from tests.harness.releases.derived import TEST_CERTIFICATE, TEST_KEY, BootableRelease
from tests.harness.scenario import expect
from tests.harness.under_test import NotApplicable
from tools.image.boot import authenticode


@dataclass(frozen=True, slots=True)
class Key:
    """The files of a private key and of its certificate, in PEM."""

    private: Path = TEST_KEY
    certificate: Path = TEST_CERTIFICATE

    @classmethod
    def generate(cls, directory: Path) -> Key:
        """Return a new key."""
        key = cls(directory / "other.key", directory / "other.crt")
        pair = generate_key_pair("Other", datetime.datetime.now(datetime.UTC), None)
        for path, data in zip((key.private, key.certificate), pair, strict=True):
            path.write_bytes(data)
        return key

    def sign(self, program: bytes) -> bytes:
        """Return a UEFI program with this key's signature in place of any other."""
        signer = open_rsa(f"file:{self.private.name}", self.private.parent, input)
        return authenticode.sign_pe(
            program, authenticode.read_certificate(self.certificate), signer
        )


def files_of(release: BootableRelease) -> BootFiles:
    """Return the boot files of a release. Raises NotApplicable if it is too old to have any."""
    files = boot_files.of(io.BytesIO(release.uki))
    if files is None:
        raise NotApplicable(f"{release.version} has no shim")
    return files


def with_newer_programs(release: BootableRelease) -> BootableRelease:
    """Return the release with a loader and a shim of higher versions, signed with the test key.

    The first digit of each version becomes a 9. The shim also gets a later SBAT level (its list of
    revoked boot programs). It measures that level into the TPM's PCR 7, so PCR 7 really changes.
    """
    files = files_of(release)
    key = Key()
    loader = re.sub(rb"(LoaderInfo: systemd-boot )\d", rb"\g<1>9", files.loader)
    shim = re.sub(rb"(shim\.debian,\d+,Debian,shim,)\d", rb"\g<1>9", files.shim)
    level = pe.sections(io.BytesIO(shim))[".sbatlevel"].read(io.BytesIO(shim))
    shim = shim.replace(level, level.replace(b"sbat,1,20", b"sbat,1,21"))
    packed = replace(files, loader=key.sign(loader), shim=key.sign(shim)).pack()
    packed = lzma.compress(lzma.decompress(packed), preset=9)  # so that it fits the old section
    uki = bytearray(release.uki)
    section = pe.sections(io.BytesIO(release.uki))[boot_files.SECTION]
    expect(len(packed) <= section.stored, "the newer programs do not fit into the UKI")
    uki[section.offset : section.offset + len(packed)] = packed
    # Update the section's size. In a PE section header, it follows the 8 bytes of the name.
    struct.pack_into("<I", uki, uki.index(boot_files.SECTION.encode()) + 8, len(packed))
    return replace(release, uki=key.sign(bytes(uki)))
