"""What an HTTP response holds: which bytes of the file, in which encoding, or no file at all."""

from __future__ import annotations

import http.client
import re
import zlib
from collections.abc import Iterator
from dataclasses import dataclass
from http import HTTPStatus

from services.lib.http.errors import HttpError, connection_error
from services.lib.http.route import Response
from services.lib.text.controls import excerpt

_CHUNK = 1 << 16
_CONTENT_RANGE = re.compile(r"bytes[ =](\d{1,18})-(\d{1,18})/(?:(\d{1,18})|\*)", re.ASCII | re.I)
_GZIP_OR_ZLIB = zlib.MAX_WBITS | 32
_WEB_PAGE = re.compile(
    rb"(?:\xef\xbb\xbf)?\s*<(?:!doctype|!--|\?xml|html|head|body|meta|script|title|h1)", re.I
)
_TITLE = re.compile(rb"<title[^>]*>([^<]+)", re.I)
_MAGIC = {b"\x1f\x8b\x08": "gzip", b"\x28\xb5\x2f\xfd": "zstd"}
_NEVER_COMPRESSED = (".json", ".efi", ".root", "difference")
"""How the names end of those files of a release repository that never begin with a `_MAGIC`.

They are metadata, kernel images, root file systems and deltas.
"""


@dataclass(frozen=True, slots=True)
class ByteRange:
    """The offsets that a response covers, and the size of the whole file, where they are known."""

    first: int
    end: int | None = None
    total: int | None = None


def span(response: http.client.HTTPResponse, asked_from: int) -> ByteRange | None:
    """Return the part of the file in a response, or None if the part cannot be determined."""
    if response.status != HTTPStatus.PARTIAL_CONTENT:
        return ByteRange(0)
    # The offsets of an encoded response count encoded bytes.
    if encoding(response) or response.headers.get_content_maintype() == "multipart":
        return None
    header = response.getheader("Content-Range")
    if header is None:
        return ByteRange(asked_from)
    match = _CONTENT_RANGE.fullmatch(header.strip())
    if match is None:
        return None
    first, last, total = match.groups()
    return ByteRange(int(first), int(last) + 1, int(total) if total else None)


def encoding(response: http.client.HTTPResponse) -> str:
    """Return the content encoding that must be undone, or ""."""
    names = (name.strip() for name in response.headers.get("Content-Encoding", "").split(","))
    # Object stores repeat what the uploader set, which is often no compression at all.
    plain = ("", "identity", "none", "binary", "utf-8", "aws-chunked")
    return ", ".join(name.lower() for name in names if name.lower() not in plain)


def chunks(url: str, response: Response) -> Iterator[bytes]:
    """Yield the decoded body. Raises HttpError, also if the encoding is unknown or damaged."""
    name = encoding(response)
    # Servers label a file that is itself compressed with that encoding.
    if not name or (name in ("gzip", "x-gzip") and url.endswith((".gz", ".tgz"))):
        return response.chunks()
    if name == "zstd" and url.endswith(".zst"):
        return response.chunks()
    if name not in ("gzip", "x-gzip", "deflate"):
        raise _compressed(url, f"with Content-Encoding {excerpt(name)}")
    return _inflated(url, response.chunks())


def check_start(url: str, start: bytes) -> None:
    """Raise HttpError if the first bytes show that something else came in place of the file."""
    if _WEB_PAGE.match(start) and not url.endswith((".html", ".xml", ".atom")):
        title = _TITLE.search(start)
        named = f' titled "{excerpt(title[1].decode(errors="replace").strip())}"' if title else ""
        raise HttpError(
            url,
            f"an HTML page{named} came in place of the file",
            "a login page, a captive portal or a proxy's notice may be in the way, or the URL is"
            " that of a web site and not of a repository",
        )
    for magic, name in _MAGIC.items():
        if start.startswith(magic) and url.endswith(_NEVER_COMPRESSED):
            raise _compressed(url, f"compressed with {name}, without a Content-Encoding header")


def _compressed(url: str, how: str) -> HttpError:
    return HttpError(
        url,
        f"the file came {how}",
        "the server, or a proxy before it, must send the repository's files as they are",
    )


def _inflated(url: str, compressed: Iterator[bytes]) -> Iterator[bytes]:
    """Decompress in small pieces, so that the caller's length limit stops a decompression bomb."""
    inflater = zlib.decompressobj(_GZIP_OR_ZLIB)
    try:
        for data in compressed:
            while True:
                if inflater.eof:
                    # A gzip file may consist of several streams, one after another.
                    data = inflater.unused_data + data
                    if not data:
                        break
                    inflater = zlib.decompressobj(_GZIP_OR_ZLIB)
                chunk = inflater.decompress(data, _CHUNK)
                data = b"" if inflater.eof else inflater.unconsumed_tail
                if chunk:
                    yield chunk
                elif not inflater.eof:
                    break  # It needs more input.
    except zlib.error as error:
        raise _compressed(url, "with a Content-Encoding that its content does not have") from error
    if not inflater.eof:
        raise connection_error(url, http.client.IncompleteRead(b""))
