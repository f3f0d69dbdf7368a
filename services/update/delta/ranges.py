"""Download many byte ranges of one file, over several connections at once.

Each range costs a connection, and so two to four round trips before its first byte. One after
another, 400 ranges with 50 ms of latency would wait for a minute, however fast the line is.
"""

from __future__ import annotations

import queue
import threading
from collections import deque
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import suppress

from services.lib.disk.verity import BLOCK
from services.lib.errors import StrakeError
from services.update.errors import IntegrityError

Fetch = Callable[[int, int], Iterable[bytes]]
"""A callback that downloads a range (offset, length) of the published file, in chunks."""
Span = tuple[int, int]
"""The first block of a range, and the number of its blocks."""
Piece = tuple[int, bytes]
"""Whole blocks, with the number of the first."""

_QUEUED_PIECES = 16
_POLL_S = 0.1


def download(fetch: Fetch, spans: Sequence[Span], connections: int = 1) -> Generator[Piece]:
    """Yield the blocks of the spans, each once, in any order. Close the generator to stop early.

    If one of the parallel requests fails, the cause may be that the server allows only one
    connection. Whatever is still missing is therefore requested again, one range after another.

    Raises:
        IntegrityError: the server sent less than was requested.
        StrakeError: `fetch` has failed.
    """
    pending = deque(spans)
    if connections > 1 and len(pending) > 1:
        yield from _Workers(fetch, pending).run(min(connections, len(pending)))
    for first, count in sorted(pending):
        yield from _pieces(fetch, first, count)


def _pieces(fetch: Fetch, first: int, count: int) -> Iterator[Piece]:
    """Download `count` blocks from block `first`, and regroup the chunks into whole blocks."""
    at = first
    rest = b""
    for chunk in fetch(first * BLOCK, count * BLOCK):
        rest += chunk
        if whole := len(rest) // BLOCK:
            yield at, rest[: whole * BLOCK]
            at = at + whole
            rest = rest[whole * BLOCK :]
    if at != first + count:
        raise IntegrityError("the server sent less of the image than was requested")


class _Workers:
    """Threads that take spans from `pending`, and put what they download into a queue.

    After a failure, the rest of that span goes back to `pending`, and no thread takes another span.
    Each thread puts None into the queue when it ends.
    """

    def __init__(self, fetch: Fetch, pending: deque[Span]) -> None:
        self._fetch = fetch
        self._pending = pending
        self._pieces: queue.Queue[Piece | None] = queue.Queue(_QUEUED_PIECES)
        self._has_failed = False
        self._is_closed = False

    def run(self, count: int) -> Iterator[Piece]:
        """Yield pieces until all threads have ended."""
        try:
            for _ in range(count):
                threading.Thread(target=self._work, name="download", daemon=True).start()
            while count:
                if (piece := self._pieces.get()) is None:
                    count -= 1
                else:
                    yield piece
        finally:
            self._is_closed = True

    def _work(self) -> None:
        try:
            with suppress(IndexError):  # No span is left.
                while not (self._has_failed or self._is_closed):
                    self._download(*self._pending.popleft())
        finally:
            self._put(None)

    def _download(self, first: int, count: int) -> None:
        at = first
        end = first + count
        try:
            # `download` requests the rest again, and raises the error if it happens again.
            with suppress(StrakeError, OSError):
                for number, data in _pieces(self._fetch, first, count):
                    if not self._put((number, data)):
                        return
                    at = number + len(data) // BLOCK
        finally:
            if at < end:
                self._has_failed = True
                self._pending.append((at, end - at))

    def _put(self, piece: Piece | None) -> bool:
        """Wait for space in the queue. Return False if nobody reads it any more."""
        while not self._is_closed:
            with suppress(queue.Full):
                self._pieces.put(piece, timeout=_POLL_S)
                return True
        return False


def blocks_of(pieces: Iterable[Piece]) -> Iterator[tuple[int, bytes]]:
    """Yield each block with its number."""
    for first, data in pieces:
        for offset in range(0, len(data), BLOCK):
            yield first + offset // BLOCK, data[offset : offset + BLOCK]


class ByteCounter:
    """Counts the downloaded bytes, also those of several threads."""

    def __init__(self) -> None:
        self.total = 0
        self._lock = threading.Lock()

    def counted(self, chunks: Iterable[bytes]) -> Iterator[bytes]:
        """Pass chunks on, and count them."""
        for chunk in chunks:
            with self._lock:
                self.total += len(chunk)
            yield chunk
