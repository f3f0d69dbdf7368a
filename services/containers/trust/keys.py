"""Public keys: sigstore's PEM files, and OpenPGP keys, which gpg reads in a temporary home."""

from __future__ import annotations

import hashlib
import re
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from services.containers.api.errors import Invalid
from services.lib import proc
from services.lib.errors import StrakeError
from services.lib.text import textfile

_GPG = ("gpg", "--batch", "--no-tty", "--no-autostart", "--no-options")
_OPENPGP_KEY_PACKETS = (b"\x94", b"\x95", b"\x96", b"\x98", b"\x99", b"\x9a", b"\xc5", b"\xc6")
"""The first byte of a secret or public key packet (RFC 9580, 4.2 and 5.5.1)."""
# The fields of a record in gpg's colon-separated listing; see GnuPG's doc/DETAILS.
_TYPE = 0
_VALIDITY = 1
_VALUE = 9
_UNUSABLE = {"e": "has expired", "r": "is revoked"}
_PUBLIC_ONLY = "give the public key: cosign.pub, or the output of gpg --armor --export"


@dataclass(frozen=True, slots=True)
class Key:
    kind: str
    """`gpg` or `sigstore`."""
    fingerprint: str
    """OpenPGP's fingerprint, or the SHA-256 digest of a sigstore key in DER."""
    data: bytes
    owner: str = ""


def parse(data: bytes, where: str) -> list[Key]:
    """Return the keys in a file. Raises Invalid, with `where` as the file's name."""
    is_binary_openpgp = data[:1] in _OPENPGP_KEY_PACKETS
    if not is_binary_openpgp:
        lines = textfile.decode(data, where, Invalid).splitlines()
        data = "".join(f"{line.strip()}\n" for line in lines).encode()
    if re.search(rb"-----BEGIN [A-Z ]*PRIVATE KEY", data):
        raise Invalid(f"{where} is a private key", _PUBLIC_ONLY)
    blocks = re.findall(rb"-----BEGIN PUBLIC KEY-----.*?-----END PUBLIC KEY-----", data, re.S)
    if blocks:
        return [_sigstore_key(block, where) for block in blocks]
    is_openpgp = is_binary_openpgp or b"-----BEGIN PGP PUBLIC KEY" in data
    if is_openpgp and (keys := _openpgp_keys(data, where)):
        return keys
    raise Invalid(f"{where} is not a sigstore or GPG public key", _PUBLIC_ONLY)


def _sigstore_key(pem: bytes, where: str) -> Key:
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives import serialization

    try:
        key = serialization.load_pem_public_key(pem)
    except (ValueError, UnsupportedAlgorithm):
        raise Invalid(f"{where} holds a damaged public key", _PUBLIC_ONLY) from None
    form = serialization.PublicFormat.SubjectPublicKeyInfo
    fingerprint = hashlib.sha256(key.public_bytes(serialization.Encoding.DER, form)).hexdigest()
    return Key("sigstore", fingerprint, key.public_bytes(serialization.Encoding.PEM, form))


def _openpgp_keys(data: bytes, where: str) -> list[Key]:
    with _keyring() as home:
        listing = _gpg(home, "--with-colons", "--show-keys", stdin=data).text
        _gpg(home, "--import", stdin=data)
        keys = []
        # Each key's records start with a line `pub:...`, or `sec:...` if it is a private key.
        for block in re.split(r"(?m)^(?=pub:|sec:)", listing)[1:]:
            fingerprint, owner = _fingerprint_and_owner(block, where)
            if exported := _gpg(home, "--armor", "--export", fingerprint).stdout:
                # The listing escapes the colons in a user ID.
                keys.append(Key("gpg", fingerprint, exported, owner.replace("\\x3a", ":")))
        return keys


def _fingerprint_and_owner(block: str, where: str) -> tuple[str, str]:
    """Read one key of gpg's listing. Raises Invalid if it is private, expired or revoked."""
    records = [line.split(":") for line in block.splitlines()]
    primary_key = records[0]
    if primary_key[_TYPE] == "sec":
        raise Invalid(f"{where} is a private key", _PUBLIC_ONLY)
    fingerprint = next(record[_VALUE] for record in records if record[_TYPE] == "fpr")
    if problem := _UNUSABLE.get(primary_key[_VALIDITY]):
        raise Invalid(f"the key {fingerprint} in {where} {problem}", "get a current key")
    owner = next((record[_VALUE] for record in records if record[_TYPE] == "uid"), "")
    return fingerprint, owner


def signer(file: Path, signature: bytes, keys: list[bytes]) -> str | None:
    """Return the owner of the key that made a valid detached signature, or None."""
    with _keyring() as home:
        for key in keys:
            _gpg(home, "--import", stdin=key)
        done = _gpg(home, "--status-fd=1", "--verify", "-", str(file), stdin=signature)
    # gpg reports a signature by an expired or revoked key with another word than GOODSIG.
    match = re.search(r"(?m)^\[GNUPG:\] GOODSIG \w+ (.*)", done.text)
    return match[1] if match else None


@contextmanager
def _keyring() -> Iterator[str]:
    with tempfile.TemporaryDirectory(prefix="gpg-") as home:
        yield home


def _gpg(home: str, *arguments: str, stdin: bytes = b"") -> proc.Completed:
    try:
        return proc.run([*_GPG, "--homedir", home, *arguments], stdin=stdin, check=False)
    except proc.ProgramNotFound:
        raise StrakeError("GPG keys need the program gpg", "install the package gpg") from None
