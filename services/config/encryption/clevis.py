"""Splits a key among Tang servers and the TPM, in the format of Clevis's `sss` pin.

The key is encrypted with a secret that is split by Shamir's scheme, and each share is encrypted for
one holder. Clevis can read the shares of Tang servers. The TPM's is a systemd credential.

A *pin* is Clevis's term for a method of encryption, which the header of each JWE names.
"""

from __future__ import annotations

import math
import secrets
from collections.abc import Callable, Sequence

from cryptography.exceptions import InvalidTag

from services.config import commands
from services.config.encryption import jwe, tang
from services.config.errors import ConfigError

TOKEN = "clevis"
"""The type of the LUKS2 token."""

Encrypt = Callable[[bytes], str]
"""Encrypts a share for one holder, and returns a JWE."""

_PRIME = 2**256 - 189
_BYTES = 32
_TPM_PIN = "systemd-creds"


def split(plaintext: bytes, holders: Sequence[Encrypt], threshold: int) -> str:
    """Return a JWE that any `threshold` of the holders can decrypt.

    The secret is the constant term of a random polynomial. A share is one of its points: x and y,
    in 32 bytes each.
    """
    coefficients = [secrets.randbelow(_PRIME) for _ in range(threshold)]
    shares = []
    for x, encrypt in enumerate(holders, 1):
        y = sum(value * x**power for power, value in enumerate(coefficients)) % _PRIME
        shares.append(encrypt(_bytes(x) + _bytes(y)))
    sss = {"t": threshold, "p": jwe.encode(_bytes(_PRIME)), "jwe": shares}
    return _direct("sss", sss, _bytes(coefficients[0]), plaintext)


def seal(pcrs: str, plaintext: bytes) -> str:
    """Return a JWE that only this machine's TPM can decrypt. Raises ConfigError."""
    key = secrets.token_bytes(_BYTES)
    options = ("--with-key=tpm2", f"--tpm2-pcrs={pcrs}", f"--name={TOKEN}")
    credential = commands.run("systemd-creds", "encrypt", *options, "-", "-", stdin=key)
    return _direct(_TPM_PIN, {"credential": "".join(credential.decode().split())}, key, plaintext)


def decrypt(compact: str, post: tang.Post = tang.http_post) -> bytes:
    """Decrypt a JWE. Raises ConfigError, which names the holders that did not help."""
    try:
        config = jwe.header(compact)["clevis"]
        pin = config["pin"]
        if pin == "tang":
            return tang.decrypt(compact, post)
        if pin == "sss":
            return jwe.decrypt(compact, _combine(config[pin], post))
        if pin == _TPM_PIN:
            argv = ("systemd-creds", "decrypt", f"--name={TOKEN}", "-", "-")
            key = commands.run(*argv, stdin=config[pin]["credential"].encode())
            return jwe.decrypt(compact, key)
    except (ValueError, LookupError, TypeError, StopIteration, InvalidTag) as error:
        raise ConfigError("the Clevis token is damaged") from error
    raise ConfigError(f"the Clevis pin {pin} is not supported")


def _combine(sss: jwe.Json, post: tang.Post) -> bytes:
    """Decrypt enough shares, and interpolate their polynomial at 0."""
    prime = int.from_bytes(jwe.decode(sss["p"]), "big")
    points: dict[int, int] = {}
    failures = []
    for share in sss["jwe"]:
        try:
            point = decrypt(share, post)
        except ConfigError as error:
            failures.append(error.message)
            continue
        points[int.from_bytes(point[:_BYTES], "big")] = int.from_bytes(point[_BYTES:], "big")
        if len(points) == sss["t"]:
            terms = (
                y * math.prod(other * pow(other - x, -1, prime) for other in points if other != x)
                for x, y in points.items()
            )
            return _bytes(sum(terms) % prime)
    raise ConfigError(f"got {len(points)} of {sss['t']} key shares: {'; '.join(failures)}")


def _direct(pin: str, config: jwe.Json, key: bytes, plaintext: bytes) -> str:
    return jwe.encrypt({"alg": "dir", "clevis": {"pin": pin, pin: config}}, key, plaintext)


def _bytes(number: int) -> bytes:
    return number.to_bytes(_BYTES, "big")
