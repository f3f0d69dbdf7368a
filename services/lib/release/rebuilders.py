"""The owner's policy for rebuilders: the number in update.conf, and the public keys.

A rebuilder is someone who builds a release from its commit and signs the resulting digests.
`services.lib.trust.rebuilds` counts those statements. The status commands and `config check` load
this module, so it reads keys without a cryptographic library.
"""

from __future__ import annotations

import binascii
import difflib
import re
from collections.abc import Mapping
from typing import NamedTuple

from services.lib.errors import StrakeError
from services.lib.text.plural import counted

KEY = "UPDATE_REBUILDERS"
"""The key in update.conf for the number of rebuilders that must agree.

An older release that does not know this key takes it for a misspelled UPDATE_GROUP, and so stops
its automatic updates. With most other names, it would go on installing releases unchecked.
"""
SHORT_KEY = "REBUILDERS"
"""The alias that an older release writes for `coreos.update.rebuilders` in a cloud-config."""
DIRECTORY = "/etc/strake/rebuilders.d"

P256_PRIME = 2**256 - 2**224 + 2**192 + 2**96 - 1
P256_B = 0x5AC635D8AA3A93E7B3EBBD55769886BC651D06B0CC53B0F63BCE3C3E27D2604B
"""The curve P-256 is y^2 = x^3 - 3x + B, modulo the prime (FIPS 186)."""

_P256_HEADER = bytes.fromhex("3059301306072a8648ce3d020106082a8648ce3d03010703420004")
"""A SubjectPublicKeyInfo for an uncompressed point on P-256, up to the coordinates (RFC 5480)."""
_PEM = r"-----BEGIN PUBLIC KEY-----([^-]*)-----END PUBLIC KEY-----"
_SET_ASIDE = ("~", ".bak", ".disabled", ".off", ".old", ".orig", ".save", ".swp", ".md", "README")
_EXPORT = "the rebuilder gets it with `openssl pkey -in KEY.pem -pubout`"


class RebuilderPolicyError(StrakeError):
    """The setting or a key is invalid."""


class Rebuilder(NamedTuple):
    """A rebuilder, named after its file. It counts once, however many `keys` (in DER) it has."""

    name: str
    keys: tuple[bytes, ...]


class RebuilderPolicy(NamedTuple):
    """How many of which rebuilders must have reproduced a file before it is installed.

    Attributes:
        error: why the policy cannot be read. Nothing may be installed then.
    """

    required: int = 0
    rebuilders: tuple[Rebuilder, ...] = ()
    error: StrakeError | None = None

    @property
    def applies(self) -> bool:
        """Whether installations are restricted at all."""
        return self.required > 0 or self.error is not None


def is_key_file(path: str) -> bool:
    """Return whether a file in `DIRECTORY` is read. Hidden files and backups are not."""
    return not (path.rpartition("/")[2].startswith(".") or path.endswith(_SET_ASIDE))


def parse_required(text: str) -> int:
    """Parse the value of `KEY`. Raises RebuilderPolicyError."""
    if not re.fullmatch(r"[0-9]{1,2}", text):
        raise RebuilderPolicyError(
            f"{KEY}={text} is not valid",
            f"use the number of rebuilders that must agree, and put their keys in {DIRECTORY}",
        )
    return int(text)


def policy(required: int, files: Mapping[str, str]) -> RebuilderPolicy:
    """Return the policy for `required` rebuilders. `files` has the texts in `DIRECTORY` by name.

    Raises:
        RebuilderPolicyError: a file is invalid, two files share a key, or there are too few.
    """
    owners: dict[bytes, str] = {}
    rebuilders = []
    for file, text in sorted(files.items()):
        keys = parse_keys(text, f"{DIRECTORY}/{file}")
        for key in keys:
            if owners.setdefault(key, file) != file:
                raise RebuilderPolicyError(
                    f"{owners[key]} and {file} in {DIRECTORY} hold the same key",
                    "remove one of them: a key counts once",
                )
        rebuilders.append(Rebuilder(file.removesuffix(".pem").removesuffix(".pub"), keys))
    if len(rebuilders) < required:
        raise too_few(required, len(rebuilders))
    return RebuilderPolicy(required, tuple(rebuilders))


def too_few(required: int, files: int) -> RebuilderPolicyError:
    """Return the error for a policy that the files in `DIRECTORY` can never meet."""
    return RebuilderPolicyError(
        f"{KEY}={required}, but {DIRECTORY} has the keys of {counted(files, 'rebuilder')}",
        "add a file NAME.pem with the public key of each rebuilder, or lower the number",
    )


def parse_keys(text: str, where: str) -> tuple[bytes, ...]:
    """Return the keys in a PEM file, in DER. Raises RebuilderPolicyError.

    Only one encoding of a key is accepted, so equal keys have equal bytes.
    """
    if "PRIVATE KEY-----" in text:
        raise RebuilderPolicyError(f"{where} holds a private key", f"use the public key; {_EXPORT}")
    blocks = re.findall(_PEM, text)
    if not blocks or len(blocks) != text.count("-----BEGIN"):
        raise RebuilderPolicyError(f"{where} is not a public key in PEM", f"replace it; {_EXPORT}")
    try:
        keys = [binascii.a2b_base64("".join(block.split()), strict_mode=True) for block in blocks]
    except ValueError:
        keys = [b""]  # It fails the check below.
    if not all(map(_is_p256, keys)):
        raise RebuilderPolicyError(
            f"{where} is damaged, or is not an ECDSA P-256 key", f"replace it; {_EXPORT}"
        )
    return tuple(dict.fromkeys(keys))


def is_meant(text: str) -> bool:
    """Return whether an unknown key or a malformed line seems to be meant as `KEY`."""
    name = re.split(r"[=:]", text.upper(), maxsplit=1)[0].strip()
    return bool(
        re.search("REBUIL|REPRODUC", name)
        or difflib.get_close_matches(name, [KEY], n=1, cutoff=0.85)
    )


def _is_p256(der: bytes) -> bool:
    point = der.removeprefix(_P256_HEADER)
    if not der.startswith(_P256_HEADER) or len(point) != 64:
        return False
    x = int.from_bytes(point[:32])
    y = int.from_bytes(point[32:])
    return max(x, y) < P256_PRIME and (x**3 - 3 * x + P256_B - y * y) % P256_PRIME == 0
