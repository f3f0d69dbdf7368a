"""Prepare a machine's UEFI firmware: OVMF from the tools tree and a private variable store."""

import re
import ssl
from pathlib import Path

from tools.vm.errors import VmError
from tools.vm.first_boot import first_boot_variables
from tools.vm.programs import Programs
from tools.vm.spec import Uefi
from tools.vm.uefivars import add_variables, enrol_keys

_CODE = "usr/share/OVMF/OVMF_CODE_4M.fd"
_SECURE_CODE = "usr/share/OVMF/OVMF_CODE_4M.secboot.fd"
_VARIABLES = "usr/share/OVMF/OVMF_VARS_4M.fd"
_FACTORY_VARIABLES = "usr/share/OVMF/OVMF_VARS_4M.ms.fd"
_STORE = ".fd"
_DER_START = b"\x30\x82"
"""A SEQUENCE whose length takes two bytes."""
_BETWEEN_CERTIFICATES = re.compile(r"(?<=-----)\s+(?=-----BEGIN)")


def uefi(programs: Programs, directory: Path, certificate: Path | None = None) -> Uefi:
    """Write a pre-initialised UEFI variable store to `directory` and return the firmware files.

    If `certificate` (X.509, PEM or DER) is given, Secure Boot is enabled and only binaries signed
    with its key can boot. A PEM file may have several certificates.

    `certificate` may instead be a variable store from `factory_keys` or `setup_mode`, which has the
    suffix .fd. The machine then uses and changes that file.

    Raises:
        VmError: the tools tree has no firmware, or the certificate is invalid.
    """
    if certificate is not None and certificate.suffix == _STORE:
        return Uefi(programs.file(_SECURE_CODE), certificate, secure=True)
    flash = _without_keys(programs)
    if certificate is not None:
        flash = enrol_keys(flash, *read_certificates(certificate))
    variables = directory / "variables.fd"
    variables.write_bytes(flash)
    code = programs.file(_CODE if certificate is None else _SECURE_CODE)
    return Uefi(code, variables, secure=certificate is not None)


def factory_keys(programs: Programs, store: Path) -> Path:
    """Write a variable store as PCs are shipped: Secure Boot is on, with Microsoft's keys."""
    store = store.with_suffix(_STORE)
    store.write_bytes(programs.file(_FACTORY_VARIABLES).read_bytes())
    return store


def setup_mode(programs: Programs, store: Path) -> Path:
    """Write a variable store without keys, in which Secure Boot can be set up."""
    store = store.with_suffix(_STORE)
    store.write_bytes(_without_keys(programs))
    return store


def _without_keys(programs: Programs) -> bytes:
    return add_variables(programs.file(_VARIABLES).read_bytes(), *first_boot_variables())


def read_certificates(certificate: Path) -> list[bytes]:
    """Read a file with one or more certificates, and return them in DER encoding.

    Raises:
        VmError: the file cannot be read, or is neither PEM nor DER.
    """
    try:
        data = certificate.read_bytes()
        if data.startswith(_DER_START):
            return [data]
        blocks = _BETWEEN_CERTIFICATES.split(data.decode("ascii").strip())
        return [ssl.PEM_cert_to_DER_cert(block) for block in blocks]
    except (OSError, ValueError) as error:
        raise VmError(f"{certificate} is not an X.509 certificate: {error}") from error
