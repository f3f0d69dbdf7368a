"""Splits a MIME multipart message (RFC 2046), as cloud-init's tools create it, into its parts.

The standard library parses only the headers. Its parser for whole messages has no limits, and it
passes over damage that would leave half of a script.
"""

from __future__ import annotations

import binascii
import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from email.message import Message
from email.parser import BytesHeaderParser

from services.config.limits import LimitError, RemainingLimit

MAX_DEPTH = 10
MAX_PARTS = 500
_MAX_HEADER_BYTES = 4096

_HEADERS = re.compile(rb"(?:(?:[\x21-\x39\x3b-\x7e]++:|[ \t])[^\n]*+(?:\n|\Z))*+(?:\r?\n)?")
"""Header lines and their continuation lines, and the empty line after them."""
_UNENCODED = ("", "7bit", "8bit", "binary")


@dataclass(frozen=True, slots=True)
class Part:
    """A part that is not itself a multipart message, with its transfer encoding removed."""

    content_type: str
    filename: str
    payload: bytes = b""
    problem: str = ""
    """Why the part cannot be used."""
    unterminated: bool = False
    """The message ends within this part."""


def parts(data: bytes) -> list[Part]:
    """Return the parts of a message in order. Raises LimitError."""
    allowance = RemainingLimit(MAX_PARTS, f"the message has more than {MAX_PARTS} MIME parts")
    return list(_parts(memoryview(data.lstrip()), 0, allowance))


def _parts(data: memoryview, depth: int, allowance: RemainingLimit) -> Iterator[Part]:
    allowance.spend()
    if depth > MAX_DEPTH:
        raise LimitError(f"the MIME parts are nested deeper than {MAX_DEPTH} levels")
    match = _HEADERS.match(data)
    end = match.end() if match else 0
    if end > _MAX_HEADER_BYTES:
        raise LimitError(f"the headers of a MIME part are longer than {_MAX_HEADER_BYTES} bytes")
    headers = BytesHeaderParser().parsebytes(bytes(data[:end]))
    body = data[end:]
    part = Part(headers.get_content_type(), headers.get_filename() or "")
    if part.content_type == "message/rfc822":
        yield from _parts(body, depth + 1, allowance)
    elif headers.get_content_maintype() != "multipart":
        yield _decoded(part, headers, bytes(body))
    elif boundary := headers.get_boundary("").encode(errors="replace"):
        yield from _children(part, body, boundary, depth, allowance)
    else:
        yield replace(part, problem="the multipart message has no boundary in its Content-Type")


def _children(
    parent: Part, body: memoryview, boundary: bytes, depth: int, allowance: RemainingLimit
) -> Iterator[Part]:
    delimiter = re.compile(rb"--%s(--)?[ \t]*+(?:\r?\n|\Z)" % re.escape(boundary))
    start: int | None = None
    for match in delimiter.finditer(body):
        before = bytes(body[max(match.start() - 2, 0) : match.start()])
        if before and not before.endswith(b"\n"):  # A delimiter counts only at the start of a line.
            continue
        if start is not None:
            # The line break before a delimiter does not belong to the part.
            end = match.start() - (2 if before == b"\r\n" else 1)
            yield from _parts(body[start:end], depth + 1, allowance)
        is_closing_delimiter = bool(match[1])
        if is_closing_delimiter:
            return
        start = match.end()
    if start is None:
        yield replace(parent, problem="no line of the multipart message matches its boundary")
        return
    # There was no closing delimiter, so the last part may be truncated.
    *whole, last = list(_parts(body[start:], depth + 1, allowance)) or [parent]
    yield from (*whole, replace(last, unterminated=bool(last.payload.strip())))


def _decoded(part: Part, headers: Message, body: bytes) -> Part:
    encoding = str(headers.get("Content-Transfer-Encoding", "")).strip().lower()
    if "Launch-Index" in headers:
        return replace(part, problem="Launch-Index is not supported, so the part is skipped")
    if encoding in _UNENCODED:
        return replace(part, payload=body)
    if encoding == "quoted-printable":
        return replace(part, payload=binascii.a2b_qp(body))
    if encoding != "base64":
        return replace(part, problem=f"the transfer encoding {encoding} is not supported")
    try:
        payload = binascii.a2b_base64(body.translate(None, b" \t\r\n"), strict_mode=True)
    except binascii.Error:
        return replace(part, problem="the part is declared as base64, but is damaged or truncated")
    return replace(part, payload=payload)
