"""Run each change once per request ID, in a thread that outlives the client's connection.

A retry in the same process joins the running job. The result is also written to a file under /run,
which is locked while the job runs. A retry therefore gets it after the server has exited for being
idle, and also from the other server: the Unix socket and the TLS port each have their own.
"""

from __future__ import annotations

import fcntl
import hashlib
import json
import logging
import os
import threading
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from itertools import accumulate, islice
from pathlib import Path

from services.containers.api import events
from services.containers.api.errors import ApiError, Busy, Conflict
from services.containers.api.events import Event
from services.containers.api.messages import Request, Response
from services.containers.api.routes import from_os_error
from services.lib.errors import StrakeError

DIRECTORY = Path("/run/gear/jobs")
MAX_JOBS = 64
"""The number of jobs that may run or wait."""
MAX_RUNNING = 16
KEPT_RESULTS = 1000
_KEPT_LINES = 10_000
_STORED_CHARACTERS = 8192
_MAX_LINE_CHARACTERS = 4096

log = logging.getLogger(__name__)


def as_error(error: Exception) -> StrakeError:
    """Return the error that the client is told. A defect's traceback goes to the log."""
    if isinstance(error, StrakeError):
        return error
    if isinstance(error, OSError):
        return from_os_error(error)
    log.error("a handler failed", exc_info=error)
    return ApiError(
        f"internal error: {type(error).__name__}", "see the log", command="journalctl -t gear"
    )


class Job:
    """The progress and the result of one request, for any number of readers."""

    def __init__(self, request: Request) -> None:
        identity = json.dumps([request.method, request.path, sorted(request.query.items())])
        self.fingerprint = hashlib.sha256(identity.encode() + request.body).hexdigest()
        self.result: Event | None = None
        self._lines: deque[Event] = deque(maxlen=_KEPT_LINES)
        self._count = 0
        self._changed = threading.Condition()

    def report(self, line: str) -> None:
        with self._changed:
            self._lines.append({"Progress": line[:_MAX_LINE_CHARACTERS], "Line": self._count})
            self._count += 1
            self._changed.notify_all()

    def last_lines(self) -> list[Event]:
        """Return as much of the end of the progress as is stored with a result."""
        with self._changed:
            totals = accumulate(len(str(line)) for line in reversed(self._lines))
            count = sum(1 for total in totals if total <= _STORED_CHARACTERS)
            return self._last(count)

    def replay(self, lines: list[Event]) -> None:
        """Take over the stored lines of an earlier run, with their numbers."""
        with self._changed:
            self._lines.extend(lines)
            self._count = lines[-1]["Line"] + 1 if lines else 0

    def _last(self, count: int) -> list[Event]:
        return list(islice(reversed(self._lines), max(count, 0)))[::-1]

    def finish(self, result: Event) -> None:
        with self._changed:
            self.result = result
            self._changed.notify_all()

    def wait(self, timeout: float) -> None:
        with self._changed:
            self._changed.wait_for(lambda: self.result, timeout)

    def read(self, first: int, timeout: float) -> tuple[list[Event], Event | None]:
        """Wait for a change. Return the progress from line `first` on, and the result if any."""
        with self._changed:
            self._changed.wait_for(lambda: self._count > first or self.result, timeout)
            return self._last(self._count - first), self.result


class Jobs:
    def __init__(self, handle: Callable[[Request], Response], directory: Path = DIRECTORY) -> None:
        self._handle = handle
        self._directory = directory
        self._active: dict[str, Job] = {}
        self._lock = threading.Lock()
        self._slots = threading.Semaphore(MAX_RUNNING)

    @property
    def busy(self) -> bool:
        return bool(self._active)

    def submit(self, request: Request, client: str) -> tuple[Job, bool]:
        """Return the request's job, and whether it is new. Raises Conflict or Busy."""
        job = Job(request)
        with self._lock:
            if running := self._active.get(request.id):
                if running.fingerprint != job.fingerprint:
                    raise _reused(request)
                return running, False
            if len(self._active) >= MAX_JOBS:
                raise Busy(f"the server has {MAX_JOBS} unfinished jobs", "try again later")
            threading.Thread(target=self._run, args=(job, request, client), daemon=True).start()
            self._active[request.id] = job
        return job, True

    def _run(self, job: Job, request: Request, client: str) -> None:
        started = time.monotonic()
        try:
            result = self._run_once(job, request)
        except Exception as error:  # noqa: BLE001 - the client must get an answer
            result = events.from_error(as_error(error))
        # The query and the body are not logged, because they can contain passwords.
        summary = f"{request.method} {request.path} by {client}: {result['Status']}"
        log.info("%s after %.1f s (%s)", summary, time.monotonic() - started, request.id)
        with self._lock:
            job.finish(result)
            del self._active[request.id]

    def _run_once(self, job: Job, request: Request) -> Event:
        self._directory.mkdir(0o700, parents=True, exist_ok=True)
        path = self._directory / request.id
        with open(os.open(path, os.O_RDWR | os.O_CREAT, 0o600), "r+b", buffering=0) as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            # The file is empty or incomplete if the job is new, or if its server was killed.
            with suppress(ValueError):
                stored = json.load(file)
                if stored["Fingerprint"] != job.fingerprint:
                    raise _reused(request)
                job.replay(stored["Lines"])
                return dict(stored["Result"])
            try:
                with self._slots:
                    result = events.from_response(
                        self._handle(replace(request, progress=job.report))
                    )
            except Exception as error:  # noqa: BLE001 - a retry must get the same answer
                result = events.from_error(as_error(error))
                if request.upload:
                    return result  # The retry may bring the body that was cut short.
            record = events.encode(
                {"Fingerprint": job.fingerprint, "Lines": job.last_lines(), "Result": result}
            )
            with suppress(OSError):  # A full /run must not turn a success into a failure.
                file.truncate(0)
                os.pwrite(file.fileno(), record, 0)
                self._forget_oldest()
            return result

    def _forget_oldest(self) -> None:
        with self._lock:
            active = set(self._active)
        paths = [path for path in self._directory.iterdir() if path.name not in active]
        if len(paths) > KEPT_RESULTS * 1.1:  # The margin avoids sorting after every job.
            for path in sorted(paths, key=lambda path: path.stat().st_mtime_ns)[:-KEPT_RESULTS]:
                path.unlink(missing_ok=True)


def _reused(request: Request) -> Conflict:
    return Conflict(f"the request ID {request.id} belongs to another request", "send a new ID")
