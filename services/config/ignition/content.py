"""Resolves the `source` of an Ignition resource to inline bytes or to a download.

URLs are checked with regular expressions, because only http, https and data URLs are supported.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from services.config import compression as gzip
from services.config import encodings
from services.config.desired import Remote, Transport
from services.config.limits import Budget
from services.lib.errors import StrakeError

SUPPORTED = "use http, https or data"

_DEFAULT_TRANSPORT = Transport()
_UNSUPPORTED_SCHEMES = frozenset({"arn", "gs", "oem", "s3", "tftp"})
_DATA = re.compile(r"data:([^,]*),(.*)", re.DOTALL)
_TEXT = re.compile(r"[!$-;=?-Z_a-z~]*+", re.ASCII)
"""The characters that a data URL may contain without an escape."""
_HTTP_URL = re.compile(
    r"https?://(?:[^/?#@]*@)?(?:[\w.-]+|\[[0-9A-Fa-f:.]+\])(?::\d+)?(?:[/?#]\S*)?", re.I
)
_HASHES = {"sha256": 64, "sha512": 128}


class ContentError(StrakeError):
    """A resource's source is invalid, or its content does not match its hash."""


def content_of(
    resource: Mapping[str, Any], transport: Transport = _DEFAULT_TRANSPORT
) -> bytes | Remote:
    """Return the bytes of a data URL, a `Remote` for an HTTP URL, or b"" if there is no source.

    Raises:
        ContentError: the source is invalid or unsupported.
    """
    source = resource.get("source", "")
    compression = resource.get("compression", "")
    digest = resource.get("verification", {}).get("hash", "")
    if not source:
        return b""
    if source.startswith("data:"):
        data = _data(source)
        if compression == "gzip":
            data = _gunzip(data)
        check(data, digest)
        return data
    check_url(source)
    headers = tuple(
        (header.get("name", ""), header.get("value", ""))
        for header in resource.get("httpHeaders", ())
    )
    return Remote(source, compression, digest, headers, transport)


def measure(resource: Mapping[str, Any], budget: Budget, line: int) -> None:
    """Count a resource's compressed inline content against the budget. Raises LimitError."""
    source = resource.get("source", "")
    if resource.get("compression") == "gzip" and source.startswith("data:"):
        with suppress(ContentError, gzip.GzipError):  # `content_of` reports these
            gzip.measure(_data(source), budget.content, line)


def data_source(text: str | bytes) -> str:
    """Encode content as a percent-encoded data URL."""
    data = text if isinstance(text, bytes) else text.encode()
    escaped = re.sub(rb"[^\w.!~*'()-]", lambda match: b"%%%02X" % match[0][0], data)
    return f"data:,{escaped.decode()}"


def check(data: bytes, digest: str) -> None:
    """Verify content against a `sha512-…` or `sha256-…` digest. An empty digest always matches."""
    if not digest:
        return
    function, _, expected = digest.partition("-")
    actual = hashlib.new(function, data).hexdigest()
    if actual != expected.lower():
        raise ContentError(
            f"hash verification failed (calculated {actual} but expected {expected})"
        )


def hash_problem(digest: str, *, functions: str) -> str:
    """Return an error message if a hash specifier is malformed, or else ""."""
    function, dash, value = digest.partition("-")
    if not dash:
        return "malformed hash specifier: want sha512-…, with the value in hexadecimal digits"
    if function not in functions.split():
        return f"unrecognized hash function: want {' or '.join(functions.split())}"
    if len(value) != _HASHES[function] or not re.fullmatch("[0-9A-Fa-f]*", value):
        return f"incorrect size for hash sum: {function} has {_HASHES[function]} hexadecimal digits"
    return ""


def check_url(source: str) -> None:
    """Raise ContentError unless `source` is a valid HTTP or HTTPS URL."""
    scheme, colon, _ = source.partition(":")
    if colon and scheme.lower() in _UNSUPPORTED_SCHEMES:
        raise ContentError(f"{scheme} sources are not supported: {SUPPORTED}")
    if scheme.lower() not in ("http", "https"):
        raise ContentError(f"invalid url scheme: {SUPPORTED}")
    if not _HTTP_URL.fullmatch(source):
        cause = ": a placeholder was not filled in" if re.search("[$<{]", source) else ""
        raise ContentError(f"unable to parse url{cause}")


def _data(source: str) -> bytes:
    """Decode a data URL (RFC 2397)."""
    match = _DATA.fullmatch(source)
    if not match:
        raise ContentError("missing comma before data")
    media_type, body = match.groups()
    if media_type.rpartition(";")[2].strip() == "base64":
        try:
            return encodings.from_base64(_unescaped(body))
        except ValueError as error:
            raise ContentError(f"illegal base64 data: {str(error).lower()}") from error
    valid_prefix = _TEXT.match(body)
    end = valid_prefix.end() if valid_prefix else 0
    if end < len(body):
        escape = "".join(f"%{byte:02X}" for byte in body[end].encode())
        cause = f"escape it as {escape}"
        if body[end] in "{<":
            cause += ", or a template placeholder was not filled in"
        raise ContentError(f"invalid data character {body[end]!r}: {cause}")
    return _unescaped(body)


def _unescaped(text: str) -> bytes:
    """Decode percent-encoding."""
    data = text.encode()
    if b"%" not in data:
        return data
    try:
        # Turn %41 into \x41 for Python's codec, which is fast however many escapes there are.
        escaped = data.replace(b"\\", b"\\\\").replace(b"%", b"\\x")
        return escaped.decode("unicode_escape").encode("latin-1")
    except ValueError as error:
        raise ContentError("invalid escape: write a literal % as %25") from error


def _gunzip(data: bytes) -> bytes:
    if not data.startswith(gzip.MAGIC):
        raise ContentError("gzip: invalid header: the content is not compressed")
    try:
        return gzip.gunzip(data, Budget().content)
    except gzip.GzipError as error:
        raise ContentError(f"gzip: {error}") from error
