"""Collects and signs the boot files in a UKI: the shim, systemd-boot and the key lists."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from services.lib.release.architectures import Architecture
from services.lib.secureboot.boot_files import BootFiles
from tools.brand import Brand
from tools.debian import unpack
from tools.debian.deb import Deb
from tools.image.boot import authenticode, key_lists, signatures
from tools.image.errors import ImageError

_SYSTEMD = "systemd-boot-efi"
_SYSTEMD_DIRECTORY = "usr/lib/systemd/boot/efi"


@dataclass(frozen=True, slots=True)
class Signing:
    """Signs with a brand's key. What has no detached signature yet stays unsigned.

    Attributes:
        missing: the data that needs a signature, in hex, by the name of its file.
    """

    certificate: bytes
    signer: authenticode.Signer
    missing: dict[str, str] = field(default_factory=dict)

    @classmethod
    def of(cls, brand: Brand) -> Signing:
        """Use the brand's private key if the build has it, and otherwise its stored signatures."""
        certificate = authenticode.read_certificate(brand.keys.secure_boot_certificate)
        if brand.keys.secure_boot_key is not None:
            return cls(certificate, authenticode.openssl_signer(brand.keys.secure_boot_key))
        return cls(certificate, signatures.signer(signatures.load(brand.directory), certificate))

    def program(self, name: str, image: bytes) -> bytes:
        """Sign a UEFI program."""
        return self._attempt(name, partial(authenticode.sign_pe, image), image)

    def countersigned(self, name: str, image: bytes) -> bytes:
        """Add a signature to those that a UEFI program has."""
        return self._attempt(name, partial(authenticode.countersign_pe, image), image)

    def detached(self, name: str, data: bytes) -> bytes:
        """Return the PKCS#7 SignedData of some data, which is empty if the signature is missing."""
        return self._attempt(name, partial(authenticode.sign_detached, data), b"")

    def _attempt(
        self, name: str, sign: Callable[[bytes, authenticode.Signer], bytes], unsigned: bytes
    ) -> bytes:
        try:
            return sign(self.certificate, self.signer)
        except signatures.NotSignedError as error:
            self.missing[name] = error.data.hex()
            return unsigned


def collect(
    debs: Mapping[str, Path], architecture: Architecture, brand: Brand, signing: Signing
) -> BootFiles:
    """Return a release's boot files. `debs` has the package set `shim`. Raises ImageError."""
    suffix = architecture.uefi
    helpers = f"shim-helpers-{architecture.debian}-signed"
    shim = _packaged(debs, "shim-signed", f"usr/lib/shim/shim{suffix}.efi.signed")
    loader = systemd_file(debs, f"systemd-boot{suffix}.efi")
    return BootFiles(
        shim=signing.countersigned("shim.efi", shim) if brand.keys.sign_shim else shim,
        manager=_packaged(debs, helpers, f"usr/lib/shim/mm{suffix}.efi.signed"),
        loader=signing.program("systemd-boot.efi", loader),
        certificate=signing.certificate,
        key_lists={
            path: key_lists.authenticated(variable, value, partial(signing.detached, path))
            for path, variable, value in key_lists.contents(signing.certificate)
        },
        test_key=brand.keys.test,
    )


def stub(debs: Mapping[str, Path], architecture: Architecture) -> bytes:
    """Return systemd-stub, the program with which a UKI begins."""
    return systemd_file(debs, f"linux{architecture.uefi}.efi.stub")


def systemd_file(debs: Mapping[str, Path], name: str) -> bytes:
    """Return one of systemd's UEFI programs: from its package in `debs`, or from the tools tree."""
    path = f"{_SYSTEMD_DIRECTORY}/{name}"
    return _packaged(debs, _SYSTEMD, path) if _SYSTEMD in debs else Path("/", path).read_bytes()


def _packaged(debs: Mapping[str, Path], package: str, path: str) -> bytes:
    if package not in debs:
        raise ImageError(f"the step lacks the package {package}", "add its set to `debs`")
    for name, member, archive in unpack.members(Deb(debs[package])):
        if name == path and (content := archive.extractfile(member)):
            return content.read()
    raise ImageError(f"the package {package} has no file {path}")
