"""Verify the OpenPGP signatures of InRelease files with gpgv and the pinned archive keys.

Only the text that gpgv outputs is trusted, because a clearsigned file can have unsigned text around
the signed part. Debian signs with the keys of several releases. One good signature from a pinned
key is enough, and any bad signature is an error.
"""

from __future__ import annotations

import base64
import binascii
import tempfile
from collections.abc import Sequence
from pathlib import Path

from services.lib.proc import run
from tools.debian.errors import SignatureError

_END = "-----END PGP PUBLIC KEY BLOCK-----"
_KEY_PACKETS = (b"\x98", b"\x99", b"\x9a", b"\xc6")
"""The first bytes of a public key that is not armoured (RFC 9580, section 4.2)."""
_BEGIN = "-----BEGIN PGP PUBLIC KEY BLOCK-----"


def verify(
    signed: bytes,
    keys: Sequence[Path],
    what: str,
    gpgv: Sequence[str] = ("gpgv",),
) -> str:
    """Verify a clearsigned file and return the signed text.

    Args:
        signed: the file as downloaded.
        keys: the trusted ASCII-armoured public keys.
        what: the file name for error messages.
        gpgv: the command that runs gpgv.

    Raises:
        SignatureError: no pinned key signed the file, or a signature is bad.
        ProgramNotFound: gpgv is not installed.
    """
    with tempfile.TemporaryDirectory(prefix="strake-gpgv-") as name:
        home = Path(name)
        (home / "keyring.gpg").write_bytes(b"".join(dearmour(key) for key in keys))
        (home / "signed").write_bytes(signed)
        argv: list[str | Path] = [
            *gpgv,
            "--homedir", home,
            "--status-fd", "1",
            "--keyring", home / "keyring.gpg",
            "--output", home / "text",
            home / "signed",
        ]  # fmt: skip
        done = run(argv, check=False)
        status = [line.split()[1:] for line in done.text.splitlines() if "[GNUPG:]" in line]
        _check_status(status, what, keys[0].parent)
        return (home / "text").read_text("utf-8")


def dearmour(path: Path) -> bytes:
    """Return a public key in binary. Raises SignatureError if the file is not a key."""
    try:
        data = path.read_bytes()
        if data[:1] in _KEY_PACKETS:
            return data
        text = data.decode("utf-8-sig")
        body = text[text.index(_BEGIN) : text.index(_END)].replace("\r", "")
        # The base64 data follows the first empty line. A line that starts with `=` is a checksum.
        lines = body.split("\n\n", 1)[1].split()
        return base64.b64decode(
            "".join(line for line in lines if not line.startswith("=")), validate=True
        )
    except (OSError, ValueError, IndexError, binascii.Error) as error:
        raise SignatureError(f"{path} is not an armoured public key") from error


def _key_ids(status: Sequence[Sequence[str]], keyword: str) -> set[str]:
    return {line[1] for line in status if line and line[0] == keyword}


def _check_status(status: Sequence[Sequence[str]], what: str, keys: Path) -> None:
    """Raise SignatureError unless gpgv has reported a good signature and no bad one.

    `status` has the words of each status line, such as `["NO_PUBKEY", KEY_ID]`. A signature by an
    expired or revoked key also gives VALIDSIG, so GOODSIG is required too. `keys` is the directory
    of the pinned keys, for messages.
    """
    keywords = {line[0] for line in status if line}
    signers = _key_ids(status, "VALIDSIG")
    if keywords & {"BADSIG", "NODATA", "UNEXPECTED"} or not keywords:
        raise SignatureError(
            f"{what}: the signature does not match the content",
            "the file was modified on the mirror or in transit; use another mirror",
        )
    expired = keywords & {"EXPKEYSIG", "REVKEYSIG", "EXPSIG"}
    if not signers or "GOODSIG" not in keywords:
        unknown = sorted(_key_ids(status, "NO_PUBKEY"))
        why = "by an expired or revoked key" if expired else f"by {', '.join(unknown) or 'nobody'}"
        raise SignatureError(
            f"{what}: signed {why}, not by a key in {keys}",
            f"check the mirror; new archive keys are added to {keys} by hand",
        )
