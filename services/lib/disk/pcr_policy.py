"""The signed PCR 11 policy of a unified kernel image (UKI), as systemd-measure(1) defines it.

systemd-stub measures the sections of a UKI into PCR 11 of the TPM. A secret that is sealed to a
public key is released in every state of that PCR whose policy digest the private key has signed.
The UKI carries the public key in `.pcrpkey`, and the signature for its own state in `.pcrsig`.
"""

from __future__ import annotations

import base64
import hashlib
import json
import struct
from pathlib import Path
from typing import BinaryIO

from services.lib.certificates import der
from services.lib.disk import pe

PCR = 11
PHASE = b"enter-initrd"
"""The word that /usr/lib/strake/crypt-state measures before it asks the TPM for the key."""

_MEASURED = (
    ".linux", ".osrel", ".cmdline", ".initrd", ".ucode", ".splash", ".dtb", ".uname", ".sbat",
    ".pcrpkey",
)  # fmt: skip
"""The sections that systemd-stub measures, in its order (UAPI.5)."""
_CC_POLICY_PCR = 0x17F
_ALG_SHA256 = 0x0B


def policy_digest(uki: BinaryIO) -> bytes:
    """Return the digest of TPM2_PolicyPCR for the state in which a UKI unlocks its disk."""
    sections = pe.sections(uki)
    events = []
    for name in _MEASURED:
        if section := sections.get(name):
            events += [f"{name}\0".encode(), section.read(uki).ljust(section.size, b"\0")]
    pcr_value = bytes(32)
    for event in (*events, PHASE):
        pcr_value = _sha256(pcr_value + _sha256(event))
    # A TPML_PCR_SELECTION with one bank, SHA-256, in which only the bit of `PCR` is set.
    bitmap = (1 << PCR).to_bytes(3, "little")
    selection = struct.pack(">IHB", 1, _ALG_SHA256, len(bitmap)) + bitmap
    empty_policy = bytes(32)
    command = struct.pack(">I", _CC_POLICY_PCR)
    return _sha256(empty_policy + command + selection + _sha256(pcr_value))


def signature_section(key: bytes, digest: bytes, signature: bytes) -> bytes:
    """Return the content of `.pcrsig`, given an RSA PKCS#1 v1.5 signature over a policy digest."""
    entry = {
        "pcrs": [PCR],
        "pkfp": fingerprint(key),
        "pol": digest.hex(),
        "sig": base64.b64encode(signature).decode(),
    }
    return json.dumps({"sha256": [entry]}, separators=(",", ":")).encode()


def fingerprint(key: bytes) -> str:
    """Return systemd's fingerprint of an RSA public key in PEM: the SHA-256 of its PKCS#1 form."""
    # Without its BEGIN and END lines, the key is a SubjectPublicKeyInfo: a SEQUENCE of the
    # algorithm and a BIT STRING with the PKCS#1 form.
    data = base64.b64decode(b"".join(line for line in key.splitlines() if b"-" not in line))
    info, _ = der.split(data)
    _, after_algorithm = der.split(info)
    bits, _ = der.split(after_algorithm)
    pkcs1 = bits[1:]  # The first byte of a BIT STRING counts its unused bits.
    return _sha256(pkcs1).hex()


def signing_key(uki: Path) -> bytes | None:
    """Return the public key (PEM) of a UKI's policy, or None if it has no signed policy.

    Raises:
        ValueError: the file is not a PE file.
    """
    with uki.open("rb") as image:
        sections = pe.sections(image)
        is_signed = sections.keys() >= {".pcrsig", ".pcrpkey"}
        return sections[".pcrpkey"].read(image) if is_signed else None


def _sha256(data: bytes) -> bytes:
    return hashlib.sha256(data).digest()
