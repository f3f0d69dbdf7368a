"""Downloads that retry, resume, and check what they get.

The server is not trusted to finish a response. Callers pass a maximum length against endless data
attacks, and `MinimumRate` guards against slow retrieval attacks.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Generator, Iterator, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass
from http import HTTPStatus
from typing import Protocol

from services.lib.http import body
from services.lib.http.client import refusal
from services.lib.http.errors import HttpError, NoRangesError, StalledError, StatusError
from services.lib.http.pacing import MinimumRate, Progress
from services.lib.http.route import Response
from services.lib.runtime.retry import Backoff

_BACKOFF = Backoff(1.0)
"""The pauses between failed requests that have brought no new bytes."""
_RETRIES = 3
_MAX_RETRY_AFTER_S = 120.0
"""The longest time that one download waits for a busy server. A longer pause is the caller's."""
_MAX_REPEATS = 5
"""How often a server may send bytes again that have already arrived."""
_MAX_RANGE_LEAD = 1 << 20
"""How far before the requested offset a range may start, as with a cache that works in slices."""
_RANGE_REFUSALS = frozenset({400, 405, 416, 501})
_NO_CACHE = {"Cache-Control": "no-cache", "Pragma": "no-cache"}
_CONTENT = frozenset({200, 203, 206})


class Server(Protocol):
    """What makes the requests of a download: a web client or a registry client."""

    def open(
        self, url: str, /, *, headers: Mapping[str, str], progress: Progress
    ) -> AbstractContextManager[Response]: ...


@dataclass(frozen=True, slots=True)
class Downloader:
    """The pace of downloads. `rate_limit` is in bytes per second, and 0 means no limit."""

    minimum: MinimumRate = MinimumRate()
    rate_limit: int = 0
    clock: Callable[[], float] = time.monotonic
    sleep: Callable[[float], None] = time.sleep

    def download(
        self,
        server: Server,
        url: str,
        shown: str,
        span: tuple[int, int] | None = None,
        *,
        bypass_caches: bool = False,
    ) -> Iterator[bytes]:
        """Yield a file, or its range (start, length). `shown` names it in error messages.

        Raises:
            NoRangesError: the server did not respond with that range. This can happen at any
                request, even after others have succeeded.
            HttpError: the download failed.
        """
        start, end = (span[0], sum(span)) if span else (0, None)
        return _Download(server, url, self.progress(shown), start, end, bypass_caches).run()

    def progress(self, shown: str) -> Progress:
        """Start the pacing of a transfer."""
        return Progress(shown, self.minimum, self.rate_limit, self.clock, self.sleep, self.clock())


class _Download:
    """A file from offset `start` to `end`, or all of it, in as many requests as that takes."""

    def __init__(
        self,
        server: Server,
        url: str,
        progress: Progress,
        start: int,
        end: int | None,
        bypass_caches: bool,
    ) -> None:
        self._server = server
        self._url = url
        self._progress = progress
        self._offset = start
        self._end = end
        self._ranges_work = True
        self._bypass_caches = bypass_caches
        self._pauses = _BACKOFF.delays(_RETRIES)
        self._patience_s = _MAX_RETRY_AFTER_S
        self._repeats = 0

    def run(self) -> Iterator[bytes]:
        """Yield the bytes, each of them once."""
        while True:
            before = self._offset
            try:
                is_complete = yield from self._request()
                if is_complete:
                    return
            except NoRangesError:
                if self._end is not None:
                    raise
                self._give_up_ranges()
            except HttpError as error:
                if not self._prepare_retry(error, advanced=self._offset > before):
                    raise

    def _give_up_ranges(self) -> None:
        if not self._ranges_work:
            raise HttpError(
                self._progress.url,
                "the server sends only parts of the file",
                "use another mirror, or bypass the cache before it",
            ) from None
        self._ranges_work = False

    def _request(self) -> Generator[bytes, None, bool]:
        """Make one request, yield its new bytes, and return whether the download is complete."""
        url = self._progress.url
        headers = self._headers()
        unsupported = NoRangesError(url, "the server does not support range requests")
        try:
            with self._server.open(self._url, headers=headers, progress=self._progress) as response:
                if response.status not in _CONTENT:
                    raise refusal(response)
                span = body.span(response, self._offset if "Range" in headers else 0)
                is_whole = response.status != HTTPStatus.PARTIAL_CONTENT
                if span is None or not self._is_usable(span, is_whole):
                    raise unsupported
                if body.encoding(response):  # Its ranges would count encoded bytes.
                    self._ranges_work = False
                yield from self._new_bytes(span, body.chunks(url, response))
        except StatusError as error:
            if "Range" in headers and error.status in _RANGE_REFUSALS:
                raise unsupported from error
            raise
        return self._is_complete(span)

    def _headers(self) -> dict[str, str]:
        headers = dict(_NO_CACHE if self._bypass_caches else {})
        if self._end is not None or (self._offset and self._ranges_work):
            last = "" if self._end is None else self._end - 1
            headers["Range"] = f"bytes={self._offset}-{last}"
        return headers

    def _is_complete(self, span: body.ByteRange) -> bool:
        """Return whether a response was the last. Raises HttpError if it has ended early.

        A server may send less than the requested range. Another request is needed only if the
        response declares its end, and the wanted range or the file is known to go on after that.
        """
        known_ends = [end for end in (self._end, span.total) if end is not None]
        if span.end is None or not known_ends or self._offset >= min(known_ends):
            return True
        if self._offset != span.end:
            raise HttpError(
                self._progress.url, "the response ended early", "try again", transient=True
            )
        return False

    def _is_usable(self, span: body.ByteRange, is_whole: bool) -> bool:
        """Return whether a response leads on from the current offset, without too much waste.

        `lead` is the number of bytes at its start that are not wanted. The whole file is accepted
        only if the whole file is being downloaded.
        """
        lead = self._offset - span.first
        if lead > 0:
            self._repeats += 1
        if is_whole:
            return self._end is None and self._repeats <= _MAX_REPEATS
        has_news = span.end is None or span.end > self._offset
        return has_news and 0 <= lead <= _MAX_RANGE_LEAD and self._repeats <= _MAX_REPEATS

    def _new_bytes(self, span: body.ByteRange, chunks: Iterator[bytes]) -> Iterator[bytes]:
        # Without a declared end, excess data is passed on, for the caller to report.
        stop = None if span.end is None else min(span.end, self._end or span.end)
        position = span.first
        for chunk in chunks:
            if position == 0:
                body.check_start(self._progress.url, chunk)
            self._progress.received += len(chunk)
            repeated_bytes = max(self._offset - position, 0)
            wanted_bytes = None if stop is None else stop - position
            new = chunk[repeated_bytes:wanted_bytes]
            position += len(chunk)
            if new:
                self._offset += len(new)
                yield new
            if stop is not None and position >= stop:
                return

    def _prepare_retry(self, error: HttpError, *, advanced: bool) -> bool:
        """Wait until another request makes sense. Return False if none does.

        `advanced` says whether the failed request has brought new bytes. If so, a broken or stalled
        connection is retried at once, and the count of retries starts again.
        """
        if isinstance(error, StatusError):
            if not error.transient:
                # A cache may remember an error from before the file was published. So an error with
                # the header `Age`, which comes from a cache, is retried once past the caches.
                retry = "Age" in error.headers and not self._bypass_caches
                self._bypass_caches = True
                return retry
            if error.retry_after_s:
                self._patience_s -= max(error.retry_after_s, 1.0)
                if self._patience_s >= 0:
                    self._progress.wait(error.retry_after_s)
                return self._patience_s >= 0
        elif not error.transient:
            return advanced and isinstance(error, StalledError)
        if advanced:
            self._pauses = _BACKOFF.delays(_RETRIES)
            return True
        pause = next(self._pauses, None)
        if pause is not None:
            self._progress.sleep(pause)
        return pause is not None
