"""Encryption with a passphrase, in the age file format (age-encryption.org/v1).

The only recipient type is `scrypt`. `age --decrypt` opens these files.

A random *file key* encrypts the data, in chunks of 64 KiB. The header has that key, *wrapped*:
encrypted with a key that scrypt derives from the passphrase and a salt. A MAC protects the header.
"""

from __future__ import annotations

import hashlib
import hmac
import itertools
import os
import re
from base64 import b64decode, b64encode
from collections.abc import Iterable, Iterator
from typing import IO

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from services.lib.errors import StrakeError

MAGIC = b"age-encryption.org/v1\n"
WORK_FACTOR = 16
"""The base-2 logarithm of scrypt's cost. 16 needs 64 MiB, which a small machine can spare."""
_MAX_WORK_FACTOR = 20
_CHUNK = 64 << 10
_TAG = 16
_NONCE = 16
_B64 = rb"[A-Za-z0-9+/]"
_HEADER = re.compile(
    rb"(-> scrypt (%s{22}) (?P<work_factor>[1-9]\d?)\n(%s{43})\n---) (%s{43})\n" % ((_B64,) * 3)
)
"""The header after `MAGIC`.

The groups are the part that the MAC covers, the salt, the work factor, the wrapped key and the MAC.
"""


class DecryptionError(StrakeError):
    """The passphrase is wrong, or the file is damaged."""


def encrypt(plaintext: Iterable[bytes], passphrase: str) -> Iterator[bytes]:
    """Yield the parts of an encrypted file."""
    file_key = os.urandom(16)
    salt = os.urandom(16)
    nonce = os.urandom(_NONCE)
    wrapped = _wrapper(passphrase, salt, WORK_FACTOR).encrypt(bytes(12), file_key, None)
    header = MAGIC + b"-> scrypt %s %d\n%s\n---" % (_encode(salt), WORK_FACTOR, _encode(wrapped))
    yield b"%s %s\n%s" % (header, _encode(_mac(file_key, header)), nonce)
    cipher = ChaCha20Poly1305(_derive(file_key, nonce, b"payload"))
    for chunk_nonce, chunk in _chunks(plaintext, _CHUNK):
        yield cipher.encrypt(chunk_nonce, chunk, None)


def decrypt(file: IO[bytes], passphrase: str) -> Iterator[bytes]:
    """Yield the plaintext of a file whose `MAGIC` has been read. Raises DecryptionError."""
    header = _HEADER.fullmatch(b"".join(file.readline(100) for _ in range(3)))
    if not header or int(header["work_factor"]) > _MAX_WORK_FACTOR:
        raise DecryptionError("its header is damaged, or it is not encrypted with a passphrase")
    authenticated, salt, work_factor, wrapped, mac = header.groups()
    wrapper = _wrapper(passphrase, _decode(salt), int(work_factor))
    try:
        file_key = wrapper.decrypt(bytes(12), _decode(wrapped), None)
    except InvalidTag:
        raise DecryptionError(
            "the passphrase is wrong", "name its file with --passphrase-file"
        ) from None
    if not hmac.compare_digest(_mac(file_key, MAGIC + authenticated), _decode(mac)):
        raise DecryptionError("its header is damaged")
    cipher = ChaCha20Poly1305(_derive(file_key, file.read(_NONCE), b"payload"))
    for chunk_nonce, chunk in _chunks(iter(lambda: file.read(_CHUNK), b""), _CHUNK + _TAG):
        try:
            yield cipher.decrypt(chunk_nonce, chunk, None)
        except InvalidTag:
            raise DecryptionError("it is damaged or incomplete") from None


def _chunks(parts: Iterable[bytes], size: int) -> Iterator[tuple[bytes, bytes]]:
    """Regroup data into chunks of `size`, and yield each chunk's nonce with the chunk.

    The nonce is a counter of 11 bytes, and one byte that is 1 for the last chunk and otherwise 0.
    """
    buffer = bytearray()
    counter = itertools.count()
    for part in parts:
        buffer += part
        while len(buffer) > size:
            yield next(counter).to_bytes(11) + b"\0", bytes(buffer[:size])
            del buffer[:size]
    yield next(counter).to_bytes(11) + b"\1", bytes(buffer)


def _wrapper(passphrase: str, salt: bytes, work_factor: int) -> ChaCha20Poly1305:
    """Return the cipher that wraps and unwraps the file key.

    Its key is used for only one message, so the format fixes its nonce at 12 zero bytes.
    """
    key = hashlib.scrypt(
        passphrase.encode(),
        salt=b"age-encryption.org/v1/scrypt" + salt,
        n=1 << work_factor,
        r=8,
        p=1,
        maxmem=(1024 << work_factor) + (1 << 20),  # scrypt needs 128 * r * n bytes, plus some.
        dklen=32,
    )
    return ChaCha20Poly1305(key)


def _mac(file_key: bytes, header: bytes) -> bytes:
    return hmac.digest(_derive(file_key, b"", b"header"), header, "sha256")


def _derive(file_key: bytes, salt: bytes, label: bytes) -> bytes:
    return HKDF(SHA256(), 32, salt, label).derive(file_key)


def _encode(data: bytes) -> bytes:
    return b64encode(data).rstrip(b"=")


def _decode(text: bytes) -> bytes:
    return b64decode(text + b"==")
