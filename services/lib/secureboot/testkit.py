"""Small UEFI programs, certificates and firmware for tests. The signatures have no real value."""

from __future__ import annotations

import base64
import datetime
import json
import struct
from collections.abc import Iterable, Mapping
from functools import cache
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from services.lib.certificates import der
from services.lib.disk import testkit as disk_testkit
from services.lib.secureboot import boot_files as carried
from services.lib.secureboot import firmware, signature_lists

_OPTIONAL_BYTES = 240
_STUB_SBAT = b"sbat,1,SBAT Version,sbat,1,url\nsystemd-stub,%d,systemd,systemd,257,url\n"


@cache
def certificate(name: str, issuer: str = "") -> bytes:
    """Return a DER certificate. The key depends on the name, and the subject on its first word."""
    subject, signer = (
        x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, each.split()[0])])
        for each in (name, issuer or name)
    )
    own, signing = (
        Ed25519PrivateKey.from_private_bytes(each.encode().ljust(32))
        for each in (name, issuer or name)
    )
    day = datetime.datetime(2026, 1, 1, tzinfo=datetime.UTC)
    builder = x509.CertificateBuilder(signer, subject, own.public_key(), 1, day, day)
    return builder.sign(signing, None).public_bytes(serialization.Encoding.DER)


BRAND = certificate("brand")
MICROSOFT = certificate("microsoft")
_SHIM_SIGNER = certificate("publisher", "microsoft")


def program(sections: Mapping[str, bytes], signers: Iterable[bytes] = ()) -> bytes:
    """Return a PE file with these sections, and with a signature for each DER certificate."""
    at = 0x58 + _OPTIONAL_BYTES + 40 * len(sections)
    table = b""
    strings = b""
    for name, data in sections.items():
        short = name.encode()
        if len(short) > 8:
            short, strings = b"/%d" % (4 + len(strings)), strings + short + b"\0"
        table += struct.pack("<8sIIII16x", short, len(data), 0, len(data), at)
        at += len(data)
    body = table + b"".join(sections.values()) + struct.pack("<I", 4 + len(strings)) + strings
    body += bytes(-len(body) % 8)
    signatures = b"".join(map(_signature, signers))
    optional = bytearray(struct.pack("<H", 0x20B).ljust(_OPTIONAL_BYTES, b"\0"))
    if signatures:
        struct.pack_into("<II", optional, 144, 0x58 + _OPTIONAL_BYTES + len(body), len(signatures))
    coff = struct.pack("<4sHH4xI4xH2x", b"PE", 0x8664, len(sections), at, _OPTIONAL_BYTES)
    return b"MZ".ljust(0x3C, b"\0") + struct.pack("<I", 0x40) + coff + optional + body + signatures


def shim(version: str = "16.1", level: str = "shim,4", signers: Iterable[bytes] = ()) -> bytes:
    """Return a shim that a certificate from `MICROSOFT` has signed."""
    rows = f"shim,4,UEFI shim,shim,1,url\nshim.debian,1,Debian,shim,{version},url\n"
    levels = struct.pack("<III", 0, 8, 8) + f"sbat,1,2025021800\n{level}\n\0".encode()
    return program({".sbatlevel": levels, ".sbat": rows.encode()}, (_SHIM_SIGNER, *signers))


def loader(version: str = "257.1", signer: bytes = BRAND, generation: int = 1) -> bytes:
    """Return a systemd-boot."""
    rows = f"systemd-boot,{generation},systemd,systemd,257,url\n"
    magic = f"#### LoaderInfo: systemd-boot {version} ####"
    return program({".sdmagic": magic.encode(), ".sbat": rows.encode()}, [signer])


def boot_files(*, signs_shim: bool = True, brand: bytes = BRAND) -> carried.BootFiles:
    """Return the boot files of a release."""
    kept = {carried.WITH_MICROSOFT: [MICROSOFT], carried.WITHOUT_MICROSOFT: []}
    header = bytes(16) + struct.pack("<I", 24).ljust(24, b"\0")
    lists = {
        carried.key_list(name, variable): header + key_database([brand, *others])
        for name, others in kept.items()
        for variable in ("PK", "KEK", "db")
    }
    first = shim(signers=[brand] if signs_shim else [])
    manager = program({".text": b"MokManager"})
    return carried.BootFiles(first, manager, loader(signer=brand), brand, lists)


def uki(files: carried.BootFiles | None, cmdline: str = "quiet", generation: int = 1) -> bytes:
    """Return a UKI with these boot files, signed by their brand."""
    sections = {".cmdline": cmdline.encode(), ".sbat": _STUB_SBAT % generation}
    if files:
        sections[carried.SECTION] = files.pack()
    return program(sections, [files.certificate if files else BRAND])


def key_database(certificates: Iterable[bytes]) -> bytes:
    """Return the value of a variable such as `db`."""
    return signature_lists.encode(certificates, bytes(16))


def boot(
    root: Path,
    state: firmware.State,
    db: Iterable[bytes] = (MICROSOFT,),
    owner_keys: Iterable[bytes] | None = None,
) -> firmware.Firmware:
    """Set the variables of a boot under `root`. Without `owner_keys`, there is no shim."""
    (root / "sys/firmware/efi/efivars").mkdir(parents=True, exist_ok=True)
    found = firmware.Firmware(root)
    for name, value in (("SecureBoot", state == "on"), ("SetupMode", state == "setup")):
        found.write(name, firmware.GLOBAL, b"" if state == "unsupported" else bytes([value]))
    found.write("db", firmware.DATABASES, key_database(db))
    keys = [] if owner_keys is None else [certificate("debian"), *owner_keys]
    found.write("MokListRT", firmware.SHIM, key_database(keys))
    return found


def write_tokens(device: Path, tokens: Mapping[str, object]) -> None:
    """Write a LUKS2 header whose tokens are named after their key slots."""
    text = json.dumps({"tokens": tokens, "keyslots": dict.fromkeys(tokens, "")}).encode()
    device.parent.mkdir(parents=True, exist_ok=True)
    device.write_bytes(disk_testkit.luks_header()[:4096] + text)


def encrypt(root: Path) -> Path:
    """Give the machine under `root` a STATE that is bound to PCR 7, and return its device."""
    key = base64.b64encode(disk_testkit.policy_key(1)).decode()
    token = {"type": "systemd-tpm2", "keyslots": ["1"], "tpm2-pcrs": [7]}
    write_tokens(root / "dev/vda5", {"1": token | {"tpm2_pubkey": key, "tpm2_pubkey_pcrs": [11]}})
    write(root, {"run/strake/encrypted": b"/dev/vda5", "state/recovery-key": b"key"})
    write(root, {"proc/sys/kernel/random/boot_id": b"first"})
    return root / "dev/vda5"


def write(root: Path, contents: Mapping[str, bytes]) -> None:
    """Write files below a directory."""
    for name, data in contents.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_bytes(data)


def _signature(signer: bytes) -> bytes:
    fields = (der.encode(0x02, b"\1"), der.encode(0x31), der.encode(0x30), der.encode(0xA0, signer))
    data = der.encode(0x30, der.encode(0x06, b"\1"), der.encode(0xA0, der.encode(0x30, *fields)))
    return struct.pack("<IHH", 8 + len(data), 0x0200, 2) + data + bytes(-len(data) % 8)
