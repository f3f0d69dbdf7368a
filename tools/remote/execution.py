"""Run one action on a server: upload it, follow it, retry it, and download its outputs.

An *action* is a build step in the Remote Execution API, and an *operation* is one run of it.

After a broken connection, the client waits for the server and reattaches to the operation. It
starts the action again if the server has lost the operation or one of its blobs.
"""

import threading
import time
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import grpc
from grpc import StatusCode

from services.lib.text.sizes import mebibytes
from tools.remote import reapi_pb2 as pb
from tools.remote.action import Action
from tools.remote.client import Client, explain
from tools.remote.errors import RemoteError
from tools.remote.protocol import Key, digest_of

ATTEMPTS = 3
"""The number of times that an action is started."""
RECONNECTS = 8
"""The number of interruptions in quick succession that are tolerated."""
RUNNING = "running on the worker"
RETRYING = "starting the step again"

_MIB = 1 << 20
_STABLE_S = 30.0
"""A connection that lasted this long resets the count of interruptions."""
_INTERRUPTED = (
    StatusCode.UNAVAILABLE,
    StatusCode.CANCELLED,
    StatusCode.UNKNOWN,
    StatusCode.INTERNAL,
    StatusCode.ABORTED,
)
"""The statuses of a passing failure of the connection or the worker."""
_LOST = (StatusCode.NOT_FOUND, StatusCode.FAILED_PRECONDITION)
"""The statuses with which a server says that it lacks the operation or a blob."""
_CODES = {code.value[0]: code for code in StatusCode}

Report = Callable[[str], None]


@dataclass(frozen=True, slots=True)
class Result:
    """The exit status and error output of an action. If the status is 0, all outputs are there."""

    exit_code: int
    stderr: str


class _Retry(Exception):
    """The action has to be started again. The argument is the reason."""


class Execution:
    """One run of an action.

    Args:
        report: receives progress, and each line that the action prints.
        provide: is given the blobs that have to be uploaded, and makes sure that their files exist.
    """

    def __init__(
        self,
        client: Client,
        action: Action,
        report: Report,
        provide: Callable[[Collection[Key]], None] = lambda _: None,
    ) -> None:
        self._client = client
        self._action = action
        self._report = report
        self._provide = provide
        self._url = client.endpoint.url
        self._operation = ""
        self._skip_cache = False
        self._output = _Output(client, report)

    def run(self, directory: Path) -> Result:
        """Run the action and, if it succeeds, write its outputs below `directory`.

        Raises:
            RemoteError: the server is gone, refused a call, or returned an incomplete result.
        """
        reason = ""
        for attempt in range(1, ATTEMPTS + 1):
            if reason:
                self._report(f"{reason}; {RETRYING} (attempt {attempt} of {ATTEMPTS})")
            self._operation = ""
            self._output = _Output(self._client, self._report)
            try:
                return self._attempt(directory)
            except _Retry as retry:
                reason = str(retry)
        raise RemoteError(
            f"{self._url} did not finish the step in {ATTEMPTS} attempts: {reason}",
            "see the worker's log, or build without --remote",
        )

    def _attempt(self, directory: Path) -> Result:
        interruptions = 0
        while interruptions < RECONNECTS:
            started = time.monotonic()
            try:
                self._connect(after_interruption=interruptions > 0)
                if response := self._follow():
                    return self._finish(response, directory)
            except grpc.RpcError as error:
                self._handle(error.code(), error.details() or "")
            # The connection has broken, or the updates have ended before the operation did.
            was_stable = time.monotonic() - started > _STABLE_S
            interruptions = 1 if was_stable else interruptions + 1
            timeout = self._client.endpoint.timeout
            self._report(f"lost the connection to the worker; waiting up to {timeout:g} s")
            time.sleep(0.2 * interruptions)
        raise _Retry("the connection keeps breaking")

    def _handle(self, code: StatusCode, details: str) -> None:
        """Return if a call failed because of the connection, and raise an error otherwise."""
        if code in _LOST:
            raise _Retry(f"the worker has lost the step ({details})")
        if code not in _INTERRUPTED:
            raise explain(self._client.endpoint, code, details)

    def _connect(self, *, after_interruption: bool) -> None:
        timeout = self._client.endpoint.timeout
        try:
            self._client.connect(timeout if after_interruption else 0.0)
        except grpc.RpcError as error:
            if not after_interruption or error.code() != StatusCode.DEADLINE_EXCEEDED:
                raise
            raise RemoteError(
                f"lost the connection to {self._url}, and it did not return within {timeout:g} s",
                "start the worker and build again; the steps that finished are cached",
            ) from error

    def _upload(self) -> None:
        missing = self._client.find_missing(self._action.blobs)
        self._provide(missing)
        meter = _Meter("upload", sum(size for _, size in missing), self._report)
        self._client.upload(missing, self._action.blobs, meter.add)

    def _follow(self) -> pb.ExecuteResponse | None:
        """Start the operation or reattach to it. Return None if its updates end too early."""
        if self._operation:
            updates = self._client.wait(self._operation)
        else:
            self._upload()
            updates = self._client.execute(self._action.digest, skip_cache=self._skip_cache)
        stage = pb.UNKNOWN
        try:
            for operation in updates:
                self._operation = operation.name
                if operation.done:
                    response = pb.ExecuteResponse(status=operation.error)
                    if operation.HasField("response"):
                        operation.response.Unpack(response)
                    return response
                metadata = pb.ExecuteOperationMetadata()
                operation.metadata.Unpack(metadata)
                if metadata.stage != stage and metadata.stage in (pb.QUEUED, pb.EXECUTING):
                    self._report(RUNNING if metadata.stage == pb.EXECUTING else "queued")
                stage = metadata.stage
                if metadata.stdout_stream_name:
                    self._output.follow(metadata.stdout_stream_name)
        finally:
            self._output.stop()
        return None

    def _finish(self, response: pb.ExecuteResponse, directory: Path) -> Result:
        if response.status.code:
            raise self._failure(response)
        result = response.result
        self._skip_cache = True  # If this result is unusable, the server must not return it again.
        returned = {file.path: file for file in result.output_files}
        missing = [path for path in self._action.outputs if path not in returned]
        if response.cached_result and (missing or result.exit_code):
            raise _Retry("the server has cached an empty or failed result")
        if response.cached_result:
            self._report("found in the worker's cache")
        else:
            self._output.finish(result.stdout_raw or self._read(result.stdout_digest))
        stderr = (result.stderr_raw or self._read(result.stderr_digest)).decode("utf-8", "replace")
        if result.exit_code:
            return Result(result.exit_code, stderr)
        if missing:
            what = f"a result without {', '.join(missing)}" if returned else "an empty result"
            raise RemoteError(
                f"{self._url} reported success, but returned {what}",
                "the result was discarded; see the worker's log, or build without --remote",
            )
        self._download([returned[path] for path in self._action.outputs], directory)
        return Result(0, stderr)

    def _failure(self, response: pb.ExecuteResponse) -> Exception:
        """Return the error for a status in a response. It is about the step, not the connection."""
        code = _CODES.get(response.status.code, StatusCode.UNKNOWN)
        details = response.status.message or code.name
        if code in _LOST:
            return _Retry(f"the worker has lost the step ({details})")
        if code in _INTERRUPTED:
            return _Retry(f"the worker failed ({details})")
        with suppress(grpc.RpcError, RemoteError):  # A server may return the output so far.
            self._output.finish(
                response.result.stdout_raw or self._read(response.result.stdout_digest)
            )
        if code == StatusCode.DEADLINE_EXCEEDED:
            return RemoteError(
                f"the step timed out on {self._url}: {details}",
                "allow more time with an option such as --remote-step-timeout 12h",
            )
        return RemoteError(
            f"{self._url} did not run the step: {code.name}: {details}",
            "check --remote-platform and --remote-step-timeout, and see the server's log",
        )

    def _read(self, digest: pb.Digest) -> bytes:
        return b"".join(self._client.download(digest))

    def _download(self, outputs: list[pb.OutputFile], directory: Path) -> None:
        meter = _Meter("download", sum(file.digest.size_bytes for file in outputs), self._report)
        for output in outputs:
            path = directory / output.path
            path.parent.mkdir(parents=True, exist_ok=True)
            with path.open("wb") as file:
                for data in self._client.download(output.digest):
                    meter.add(file.write(data))
            if digest_of(path) != output.digest:
                path.unlink()
                raise _Retry(f"{output.path} does not match its digest")
            path.chmod(0o755 if output.is_executable else 0o644)


class _Output:
    """The standard output of an action. Each line is reported once, live if it is streamed."""

    def __init__(self, client: Client, report: Report) -> None:
        self._client = client
        self._report = report
        self._offset = 0
        self._partial = b""
        self._reader: tuple[Callable[[], bool], threading.Thread] | None = None

    def follow(self, name: str) -> None:
        """Start reading a log stream in the background, unless one is being read."""
        if self._reader is not None:
            return
        stream = self._client.read(name, self._offset)

        def read() -> None:
            with suppress(grpc.RpcError):  # `finish` reports whatever the stream did not deliver.
                for response in stream:
                    self._feed(response.data)

        thread = threading.Thread(target=read, daemon=True)
        self._reader = (stream.cancel, thread)
        thread.start()

    def stop(self) -> None:
        """Stop reading the stream."""
        if self._reader is not None:
            cancel, thread = self._reader
            cancel()
            thread.join()
            self._reader = None

    def finish(self, whole: bytes) -> None:
        """Report the rest, given the complete output."""
        self._feed(whole[self._offset :])
        if self._partial:
            self._feed(b"\n")

    def _feed(self, data: bytes) -> None:
        self._offset += len(data)
        *lines, self._partial = (self._partial + data).split(b"\n")
        for line in lines:
            self._report(line.decode("utf-8", "replace"))


class _Meter:
    """The progress of a transfer, reported about once a second. Small transfers are silent."""

    def __init__(self, verb: str, total: int, report: Report) -> None:
        self._verb = verb
        self._total = total
        self._report = report
        self._done = 0
        self._reported = time.monotonic()

    def add(self, size: int) -> None:
        """Count transferred bytes."""
        self._done += size
        now = time.monotonic()
        is_due = self._done == self._total or now - self._reported >= 1.0
        if self._total >= _MIB and is_due:
            self._reported = now
            self._report(f"{self._verb} {self._done // _MIB} of {mebibytes(self._total)}")
