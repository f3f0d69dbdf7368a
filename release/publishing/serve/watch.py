"""Verify the served repository in a background thread, and again after each publication."""

import datetime
import tempfile
import threading
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from pathlib import Path

from release.assurance.verify import Report, Selection, verify
from release.repository.bucket import BucketError, BucketPath, source_at
from services.lib import trust
from services.lib.errors import StrakeError
from services.lib.trust.layout import Channel


@dataclass(frozen=True, slots=True)
class Verification:
    """The state of a verification: its report, its error, or its progress in bytes.

    `channels` is filled in from the metadata before any release file is read.
    """

    report: Report | None = None
    error: str = ""
    done: int = 0
    total: int = 0
    channels: tuple[Channel, ...] = ()

    @property
    def running(self) -> bool:
        """Whether files are still being read."""
        return self.report is None and not self.error


class BackgroundVerifier:
    """A background verifier for a repository. Of a bucket, it reads only the newest releases."""

    def __init__(
        self, directory: Path, root: bytes, clock: Callable[[], datetime.datetime]
    ) -> None:
        self._directory = directory
        self._root = root
        self._clock = clock
        self._lock = threading.Lock()
        self._state = Verification()
        self._timestamp: object = None
        self._thread: threading.Thread | None = None

    def poll(self) -> Verification:
        """Return the current state, and start a new verification if timestamp.json has changed."""
        path = self._directory / "metadata" / "timestamp.json"
        try:
            stamp = path.read_bytes() if isinstance(path, BucketPath) else path.stat().st_mtime_ns
        except OSError, BucketError:
            stamp = 0
        with self._lock:
            busy = self._thread is not None and self._thread.is_alive()
            if stamp != self._timestamp and not busy:
                self._timestamp = stamp
                self._state = Verification()
                self._thread = threading.Thread(target=self._verify, daemon=True)
                self._thread.start()
            return self._state

    def wait(self) -> Verification:
        """Wait for the current verification to finish and return its result."""
        self.poll()
        assert self._thread is not None
        self._thread.join()
        return self._state

    def _verify(self) -> None:
        location = str(self._directory)
        selection = Selection(newest=isinstance(self._directory, BucketPath))
        try:
            with tempfile.TemporaryDirectory() as scratch:
                work = Path(scratch)
                source = source_at(self._directory)
                with trust.session(work / "cache", self._root, source, self._clock()) as session:
                    self._on_channels([session.channel(name) for name in session.channel_names()])
                    report = verify(
                        session, location, selection, work, self._on_total, self._on_bytes
                    )
            state = Verification(report)
        except (StrakeError, OSError) as error:
            state = Verification(error=str(error))
        with self._lock:
            self._state = state

    def _on_channels(self, channels: Iterable[Channel]) -> None:
        with self._lock:
            self._state = replace(self._state, channels=tuple(channels))

    def _on_total(self, total: int) -> None:
        with self._lock:
            self._state = replace(self._state, total=total)

    def _on_bytes(self, count: int) -> None:
        with self._lock:
            self._state = replace(self._state, done=self._state.done + count)
