"""Build the response to a static file request, with conditional and range requests (RFC 9110).

The only I/O here is resolving and stat-ing the file. `server` sends the body.
"""

import re
import stat
import urllib.parse
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from release.repository.bucket import BucketPath
from release.repository.bucket.headers import cache_control, content_type, digest_in

_RANGE = re.compile(r"bytes=([0-9]{0,19})-([0-9]{0,19})")
"""A single byte range. No file size has more than 19 digits."""


@dataclass(frozen=True, slots=True)
class Response:
    """An HTTP response.

    The body is `size` bytes of `path` from `start`, or empty without a path.
    """

    status: int
    headers: Mapping[str, str] = field(default_factory=dict)
    path: Path | None = None
    start: int = 0
    size: int = 0


def respond(root: Path, target: str, headers: Mapping[str, str]) -> Response:
    """Return the response to a GET or HEAD request for `target` under `root`.

    The names in `headers` must be lowercase. Hidden files and paths outside `root` give 404.
    """
    path = _locate(root, target)
    if path is None:
        return Response(404)
    status = path.stat()
    tag = _etag(path, status.st_mtime_ns, status.st_size)
    common = {
        "Content-Type": content_type(path.name),
        "ETag": tag,
        "Accept-Ranges": "bytes",
        "Cache-Control": cache_control(path.name),
        "X-Content-Type-Options": "nosniff",
    }
    if not _matches(headers.get("if-match", "*"), tag):
        return Response(412, common)
    if _matches(headers.get("if-none-match", ""), tag, weakly=True):
        return Response(304, common)
    range_header = headers.get("range")
    if range_header is not None and headers.get("if-range", tag) == tag:
        return _range_response(path, range_header, status.st_size, common)
    return Response(200, common, path, 0, status.st_size)


def _range_response(path: Path, range_header: str, size: int, common: dict[str, str]) -> Response:
    """Respond to a Range header. A malformed header or multiple ranges get the entire file."""
    match = _RANGE.fullmatch(range_header.replace(" ", ""))
    if match is None or not (match[1] or match[2]):
        return Response(200, common, path, 0, size)
    first, last = match.groups()
    if first:
        start = int(first)
        end = min(int(last), size - 1) if last else size - 1
        if last and int(last) < start:
            return Response(200, common, path, 0, size)
    else:  # `bytes=-500` asks for the last 500 bytes.
        start = max(0, size - int(last))
        end = size - 1
    if start >= size:
        return Response(416, {**common, "Content-Range": f"bytes */{size}"})
    content = {**common, "Content-Range": f"bytes {start}-{end}/{size}"}
    return Response(206, content, path, start, end - start + 1)


def _locate(root: Path, target: str) -> Path | None:
    parts = urllib.parse.unquote(target.partition("?")[0]).strip("/").split("/")
    checked = parts[1:] if parts[0] == ".well-known" else parts
    if any(not part or part.startswith(".") or "\0" in part for part in checked):
        return None
    path = root / "/".join(parts)
    try:
        inside = path.resolve().is_relative_to(root.resolve())
        return path if inside and stat.S_ISREG(path.stat().st_mode) else None
    except OSError:
        return None


def _etag(path: Path, mtime_ns: int, size: int) -> str:
    if digest := digest_in(path.name):
        return f'"{digest}"'
    if isinstance(path, BucketPath):
        info = path.bucket.info(path.key)
        return '"' + (info.etag if info else "").strip('"') + '"'
    return f'"{mtime_ns:x}-{size:x}"'


def _matches(condition: str, tag: str, *, weakly: bool = False) -> bool:
    tags = [listed.strip() for listed in condition.split(",")]
    if weakly:
        tags = [listed.removeprefix("W/") for listed in tags]
    return "*" in tags or tag in tags
