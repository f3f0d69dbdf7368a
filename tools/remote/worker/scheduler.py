"""The queue of a worker: each action runs once, however many clients ask for it."""

import threading
import time
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from grpc import StatusCode

from services.lib.files import remove_tree
from tools.remote import reapi_pb2 as pb
from tools.remote.protocol import CHUNK
from tools.remote.worker.runner import STDOUT, Cancelled, Runner
from tools.remote.worker.storage import InvalidRequest, MissingBlob, Storage

ABANDONED_S = 60.0
"""An action is killed when no client has waited for it this long."""
LOGS = "logs/"
"""The prefix of the names of log streams."""

_KEPT_S = 600.0
"""The time for which a client can reattach to a finished operation."""
_POLL_S = 0.2


@dataclass(slots=True)
class Job:
    """An action that is queued, running or finished. Its name is that of its operation."""

    action: pb.Digest
    name: str = field(default_factory=lambda: uuid.uuid4().hex)
    started: bool = False
    response: pb.ExecuteResponse = field(default_factory=pb.ExecuteResponse)
    finished: threading.Event = field(default_factory=threading.Event)
    watched_at: float = field(default_factory=time.monotonic)

    def operation(self) -> pb.Operation:
        """Return the current state."""
        operation = pb.Operation(name=self.name, done=self.finished.is_set())
        metadata = pb.ExecuteOperationMetadata(action_digest=self.action, stage=pb.QUEUED)
        if operation.done:
            metadata.stage = pb.COMPLETED
            operation.response.Pack(self.response)
        elif self.started:
            metadata.stage = pb.EXECUTING
            metadata.stdout_stream_name = LOGS + self.name
        operation.metadata.Pack(metadata)
        return operation

    def watch(self, active: Callable[[], bool]) -> Iterator[pb.Operation]:
        """Yield each change of state, for as long as the client is `active`."""
        last = pb.Operation()
        while active() and not last.done:
            self.watched_at = time.monotonic()
            if (current := self.operation()) != last:
                last = current
                yield current
            self.finished.wait(_POLL_S)


class Scheduler:
    """A first-in, first-out queue that runs `jobs` actions at a time below `directory`.

    Raises:
        WorkerError: this host cannot run actions.
    """

    def __init__(
        self, storage: Storage, directory: Path, jobs: int, log: Callable[[str], None]
    ) -> None:
        self._storage = storage
        self._runner = Runner(storage, directory / "cache")
        self._work = directory / "work"
        self._log = log
        self._jobs: dict[str, Job] = {}
        self._lock = threading.Lock()
        self._closing = False
        with suppress(FileNotFoundError):
            remove_tree(self._work)
        self._runner.check_host(self._work / "check")
        remove_tree(self._work / "check")
        self._pool = ThreadPoolExecutor(jobs, "action")

    def submit(self, action: pb.Digest, *, skip_cache: bool) -> Job:
        """Return the job for an action: a cached one, one in progress, or a new one."""
        cached = None if skip_cache else self._storage.result(action)
        with self._lock:
            for name, job in list(self._jobs.items()):
                if not job.finished.is_set():
                    if job.action == action:
                        return job
                elif time.monotonic() - job.watched_at > _KEPT_S:
                    del self._jobs[name]
            job = Job(action)
            self._jobs[job.name] = job
        if cached is None:
            self._pool.submit(self._run, job)
        else:
            job.response = pb.ExecuteResponse(result=cached, cached_result=True)
            job.finished.set()
        return job

    def find(self, name: str) -> Job | None:
        """Return the job of an operation, if it is known."""
        return self._jobs.get(name)

    def output(self, job: Job, active: Callable[[], bool]) -> Iterator[bytes]:
        """Yield a running job's standard output as it is written."""
        with suppress(FileNotFoundError), (self._work / job.name / STDOUT).open("rb") as file:
            while active():
                # Check this before reading, so that the job's last output cannot be missed.
                finished = job.finished.is_set()
                if data := file.read(CHUNK):
                    yield data
                elif finished:
                    return
                else:
                    job.finished.wait(_POLL_S)

    def close(self) -> None:
        """Kill the running actions, and wait until their files are removed."""
        self._closing = True
        self._pool.shutdown(cancel_futures=True)

    def _run(self, job: Job) -> None:
        label = f"action {job.action.hash[:12]}"
        started = time.monotonic()
        scratch = self._work / job.name
        self._log(f"{label}: started")
        try:
            job.response.result.CopyFrom(self._execute(job, scratch))
        except Exception as error:  # noqa: BLE001 - Whatever went wrong, the client is waiting.
            job.response.status.CopyFrom(_status(error))
        job.finished.set()
        outcome = job.response.status.message or f"exit status {job.response.result.exit_code}"
        self._log(f"{label}: {outcome} after {time.monotonic() - started:.1f} s")
        with suppress(FileNotFoundError):
            remove_tree(scratch)
        self._storage.trim()

    def _execute(self, job: Job, scratch: Path) -> pb.ActionResult:
        def cancelled() -> bool:
            return self._closing or time.monotonic() - job.watched_at > ABANDONED_S

        if cancelled():
            raise Cancelled
        scratch.mkdir()
        (scratch / STDOUT).touch()
        job.started = True
        return self._runner.run(job.action, scratch, cancelled)


def _status(error: Exception) -> pb.Status:
    match error:
        case MissingBlob():
            code = StatusCode.FAILED_PRECONDITION
            message = str(error)
        case InvalidRequest():
            code = StatusCode.INVALID_ARGUMENT
            message = str(error)
        case TimeoutError():
            code = StatusCode.DEADLINE_EXCEEDED
            message = str(error)
        case Cancelled():
            code = StatusCode.CANCELLED
            message = "cancelled"
        case OSError():
            code = StatusCode.RESOURCE_EXHAUSTED
            message = str(error)
        case _:
            code = StatusCode.INTERNAL
            message = repr(error)
    return pb.Status(code=code.value[0], message=message)
