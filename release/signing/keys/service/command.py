"""A key behind an external command, which is called in three ways, and never through a shell.

PROGRAM public-key KEY     prints the public key; exits with 2 if the key does not exist
PROGRAM sign KEY           reads the 32 bytes of a SHA-256 digest, and prints the signature
PROGRAM create KEY TYPE    optional: creates an ecdsa-p256 or an rsa-2048 key
"""

import base64
import binascii
import os
from pathlib import Path

from release.signing.keys.service.key import KeyType, NoSuchKeyError, ServiceError, one_line
from release.signing.keys.service.uri import ServiceUri
from services.lib import proc

_NO_SUCH_KEY = 2
_TIMEOUT_S = 300.0
"""Long enough for a person to approve a signature."""


class CommandKey:
    """The backend for `command:PROGRAM?key=KEY`. A program without a slash is found in PATH."""

    def __init__(self, uri: ServiceUri, base: Path) -> None:
        self._uri = uri
        self._program = str(base.absolute() / uri.path) if "/" in uri.path else uri.path

    def public_key(self) -> bytes:
        """Return the public key."""
        return _decoded(self._run("public-key"))

    def sign(self, digest: bytes, key_type: KeyType) -> bytes:
        """Sign a digest."""
        return _decoded(self._run("sign", stdin=digest))

    def create(self, key_type: KeyType) -> None:
        """Create the key."""
        self._run("create", key_type.value)

    def pinned(self) -> ServiceUri:
        """Return the URI as it is: the command decides what a key's name means."""
        return self._uri

    def _run(self, operation: str, *more: str, stdin: bytes = b"") -> bytes:
        argv = (self._program, operation, self._uri.parameters["key"], *more)
        try:
            return proc.run(argv, base=os.environ, stdin=stdin, timeout=_TIMEOUT_S).stdout
        except proc.ProgramNotFound as error:
            raise ServiceError(
                f"{self._uri}: cannot run {self._program}",
                "it must be an executable file; a relative path starts at the file with the URI",
            ) from error
        except proc.ProgramError as error:
            status = error.returncode if isinstance(error, proc.ProgramFailed) else None
            is_missing = (operation, status) == ("public-key", _NO_SUCH_KEY)
            kind = NoSuchKeyError if is_missing else ServiceError
            raise kind(f"{self._uri}: {one_line(error.message)}", error.hint) from error


def _decoded(output: bytes) -> bytes:
    """Decode output that is base64, as cloud command lines print it. Return any other as it is."""
    # The URL-safe alphabet and missing padding are accepted too.
    text = b"".join(output.split()).replace(b"-", b"+").replace(b"_", b"/")
    if b"-----BEGIN" in output:
        return output
    try:
        return base64.b64decode(text + b"=" * (-len(text) % 4), validate=True)
    except binascii.Error:
        return output
