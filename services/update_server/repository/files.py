"""Serve the repository's files, with range requests, so that machines need no second server."""

from __future__ import annotations

import itertools
import logging
import re
import stat
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from typing import Any

from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.responses import (
    FileResponse,
    PlainTextResponse,
    RedirectResponse,
    Response,
    StreamingResponse,
)
from starlette.routing import Route
from tuf.api.exceptions import DownloadError, DownloadHTTPError

from services.lib import omaha, trust
from services.lib.errors import StrakeError
from services.update_server.errors import UnavailableError
from services.update_server.repository.location import Location

Admit = Callable[[Request, str], Awaitable[bool]]
"""Returns whether a request's credentials, or its lack of them, allow it to read a path."""

# No component starts with a dot, which excludes `..` and the publisher's temporary files.
_PATH = re.compile(
    r"(metadata|targets|reproductions|qualifications)(/[A-Za-z0-9][A-Za-z0-9._+-]*)+", re.ASCII
)
_OUTSIDE_TUF = ("reproductions/", "qualifications/")
"""The directories of rebuilders' statements and of test results, whose files can change."""
_RANGE = re.compile(r"bytes=(\d{1,15})-(\d{1,15})", re.ASCII)
_BINARY = "application/octet-stream"

_log = logging.getLogger(__name__)


class _File(FileResponse):
    chunk_size = 256 * 1024


def route(location: Location, admit: Admit) -> Route:
    """Return the route for a repository.

    Machines are redirected to a URL that needs no login. Other remote files are passed through.
    """

    async def respond(request: Request) -> Response:
        name = request.path_params["name"]
        if not _PATH.fullmatch(name):
            return _not_found()
        if location.public_url:
            return RedirectResponse(f"{location.public_url}/{name}")
        try:
            if not await admit(request, name):
                challenge = {"WWW-Authenticate": 'Basic realm="updates"'}
                return PlainTextResponse("a machine credential is required\n", 401, challenge)
        except UnavailableError:
            return PlainTextResponse("the server's database is not available\n", 503)
        return await run_in_threadpool(_file, location, name, request)

    return Route(f"{omaha.REPOSITORY_PATH}/{{name:path}}", respond, include_in_schema=False)


def _file(location: Location, name: str, request: Request) -> Response:
    # A signed file never changes, except for the timestamp.
    is_immutable = name != "metadata/timestamp.json" and not name.startswith(_OUTSIDE_TUF)
    # A proxy must not pass on to anybody what it has fetched with one machine's credential.
    audience = "private" if "authorization" in request.headers else "public"
    headers = {
        "Cache-Control": f"{audience}, max-age=31536000, immutable" if is_immutable else "no-cache",
        "X-Content-Type-Options": "nosniff",
    }
    directory = location.directory
    # A directory without metadata/ is an OCI export, in which the files are stored as blobs.
    if directory and (directory / "metadata").is_dir():
        return _plain_file(directory, name, headers)
    return _passed_through(location, name, request.headers.get("range", ""), headers)


def _plain_file(directory: Path, name: str, headers: dict[str, str]) -> Response:
    try:
        top = directory.resolve()
        path = (top / name).resolve()
        status = path.stat()
    except OSError:
        return _not_found()
    if not (path.is_relative_to(top) and stat.S_ISREG(status.st_mode)):
        return _not_found()
    return _File(path, 200, headers, _BINARY, stat_result=status)


def _passed_through(
    location: Location, name: str, range_header: str, headers: dict[str, str]
) -> Response:
    """Stream a file, or the requested range of it, from the repository's source."""
    span = _byte_range(range_header)

    def read() -> Iterator[bytes]:
        with location.borrowed() as source:
            fetcher: Any = source.fetcher
            url = source.base + name
            yield from fetcher.part(url, span.start, len(span)) if span else fetcher.fetch(url)

    # The first chunk is read before the response starts, so that a failure can set the status.
    chunks = read()
    try:
        first = next(chunks, b"")
    except (DownloadError, StrakeError) as error:
        if isinstance(error, trust.RangeNotSupportedError):
            return _passed_through(location, name, range_header="", headers=headers)
        if isinstance(error, DownloadHTTPError) and error.status_code in (403, 404, 410):
            return _not_found()
        _log.debug("cannot serve %s: %s", name, error)
        return PlainTextResponse("the repository cannot be read\n", 502)
    if span and not first:
        return PlainTextResponse("the range is beyond the end of the file\n", 416)
    if span:
        headers = {**headers, "Content-Range": f"bytes {span.start}-{span.stop - 1}/*"}
    return StreamingResponse(
        itertools.chain([first], chunks), 206 if span else 200, headers, _BINARY
    )


def _byte_range(header: str) -> range | None:
    """Return the offsets that a Range header such as `bytes=0-499` asks for, or else None."""
    match = _RANGE.fullmatch(header)
    if match is None:
        return None
    first, last = map(int, match.groups())
    return range(first, last + 1) if first <= last else None


def _not_found() -> Response:
    return PlainTextResponse("the repository has no such file\n", 404)
