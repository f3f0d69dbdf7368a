"""The UEFI firmware of an arm64 machine: AAVMF from the tools tree, and its variable store."""

import os
from pathlib import Path

from tools.vm.firmware import read_certificates
from tools.vm.programs import Programs
from tools.vm.spec import Uefi
from tools.vm.uefivars import enrol_keys

_CODE = "usr/share/AAVMF/AAVMF_CODE.no-secboot.fd"
_SECURE_CODE = "usr/share/AAVMF/AAVMF_CODE.secboot.fd"
_VARIABLES = "usr/share/AAVMF/AAVMF_VARS.fd"
_STORE_BYTES = 768 << 10
"""The part of the flash that the firmware uses. The rest of its 64 MiB stays a hole in the file."""


def uefi(programs: Programs, directory: Path, certificate: Path | None = None) -> Uefi:
    """Like `firmware.uefi`, for this board."""
    template = programs.file(_VARIABLES)
    variables = directory / "variables.fd"
    with template.open("rb") as file:
        flash = file.read(_STORE_BYTES)
    if certificate is not None:
        flash = enrol_keys(flash, *read_certificates(certificate))
    variables.write_bytes(flash)
    os.truncate(variables, template.stat().st_size)
    # The board has no System Management Mode, which is all that `secure` turns on.
    return Uefi(programs.file(_CODE if certificate is None else _SECURE_CODE), variables)
