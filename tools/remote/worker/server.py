"""The gRPC services of a worker. All instance names refer to the same storage.

Clients cannot write to the action cache. It holds only the results of actions that ran here.
"""

import hmac
import itertools
import re
import socket
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import grpc
from google.protobuf.message import Message
from grpc import ServicerContext, StatusCode

from services.lib.runtime import locks
from tools.remote import protocol
from tools.remote import reapi_pb2 as pb
from tools.remote.endpoint import is_loopback, read_token
from tools.remote.errors import WorkerError
from tools.remote.worker.credentials import Credentials
from tools.remote.worker.scheduler import LOGS, Scheduler
from tools.remote.worker.storage import InvalidRequest, MissingBlob, Storage

_THREADS = 256
"""Each action that a client waits for occupies two threads."""
_MARKER = "worker.lock"
_BLOB = re.compile(r"(?:^|/)blobs/([^/]+)/(\d{1,18})(?:/|$)")
_OPTIONS = (
    ("grpc.so_reuseport", 0),
    ("grpc.keepalive_time_ms", 60_000),
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.http2.min_ping_interval_without_data_ms", 10_000),
)


@dataclass(frozen=True, slots=True)
class Settings:
    """The settings of a worker.

    Attributes:
        directory: the place for blobs, results, tools trees and running actions.
        port: the TCP port, or 0 for any free port.
        jobs: the number of actions that run at the same time.
        limit: the size in bytes beyond which old blobs are removed.
        credentials: enables TLS and the token. Without them, `host` must be a loopback address.
    """

    directory: Path
    host: str = "127.0.0.1"
    port: int = 0
    jobs: int = 1
    limit: int = 20 * 10**9
    credentials: Credentials | None = None


@contextmanager
def serve(settings: Settings, log: Callable[[str], None]) -> Iterator[int]:
    """Run a worker in the background, and yield its port.

    Raises:
        WorkerError: the directory or the port is in use, or this host cannot run actions.
    """
    if settings.credentials is None and not is_loopback(settings.host):
        raise WorkerError(f"a worker on {settings.host} needs TLS and a token")
    token = read_token(settings.credentials.token) if settings.credentials else ""
    directory = settings.directory.resolve()
    with ExitStack() as stack:
        stack.enter_context(_exclusive(directory))
        storage = Storage(directory, settings.limit)
        storage.trim()
        scheduler = Scheduler(storage, directory, settings.jobs, log)
        stack.callback(scheduler.close)
        router = _Router(Services(storage, scheduler), token)
        server = grpc.server(ThreadPoolExecutor(_THREADS), [router], options=_OPTIONS)
        port = _listen(server, settings)
        server.start()
        stack.callback(lambda: server.stop(None).wait())
        yield port


@contextmanager
def _exclusive(directory: Path) -> Iterator[None]:
    """Claim a directory. A worker deletes files in it, so it must not hold anything else."""
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    names = {path.name for path in directory.iterdir()} - {"lost+found"}
    if names and _MARKER not in names:
        raise WorkerError(
            f"{directory} is not empty, and is not a worker's directory", "choose a new directory"
        )
    with (directory / _MARKER).open("w") as lock:
        if not locks.try_lock(lock.fileno()):
            raise WorkerError(
                f"another worker is using {directory}", "stop it, or pass another --directory"
            )
        yield


def _listen(server: grpc.Server, settings: Settings) -> int:
    host = settings.host
    credentials = settings.credentials
    address = f"[{host}]:{settings.port}" if ":" in host else f"{host}:{settings.port}"
    try:
        # gRPC does not say why it cannot bind, so try it here first.
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        socket.create_server((host, settings.port), family=family).close()
        if credentials is None:
            return server.add_insecure_port(address)
        pair = (credentials.key.read_bytes(), credentials.certificate.read_bytes())
        return server.add_secure_port(address, grpc.ssl_server_credentials([pair]))
    except (OSError, RuntimeError, TypeError) as error:
        # `create_server` appends " (while attempting to bind on address ...)" to the reason.
        reason = str(getattr(error, "strerror", None) or error).partition(" (while")[0]
        raise WorkerError(f"cannot listen on {address}: {reason}") from error


class Services:
    """The methods of the API."""

    def __init__(self, storage: Storage, scheduler: Scheduler) -> None:
        self._storage = storage
        self._scheduler = scheduler

    def get_capabilities(
        self, request: pb.GetCapabilitiesRequest, context: ServicerContext
    ) -> pb.ServerCapabilities:
        """Describe this server."""
        return pb.ServerCapabilities(
            cache_capabilities=pb.CacheCapabilities(
                digest_functions=[pb.SHA256], max_batch_total_size_bytes=protocol.CHUNK
            ),
            execution_capabilities=pb.ExecutionCapabilities(
                digest_function=pb.SHA256, exec_enabled=True
            ),
            low_api_version=pb.SemVer(major=2),
            high_api_version=pb.SemVer(major=2, minor=2),
        )

    def get_action_result(
        self, request: pb.GetActionResultRequest, context: ServicerContext
    ) -> pb.ActionResult:
        """Return a cached result."""
        result = self._storage.result(request.action_digest)
        if result is None:
            context.abort(StatusCode.NOT_FOUND, "the action has no cached result")
        return result

    def find_missing_blobs(
        self, request: pb.FindMissingBlobsRequest, context: ServicerContext
    ) -> pb.FindMissingBlobsResponse:
        """List the blobs that a client has to upload, and make room for them."""
        missing = list(itertools.filterfalse(self._storage.has, request.blob_digests))
        self._storage.make_room()
        return pb.FindMissingBlobsResponse(missing_blob_digests=missing)

    def batch_update_blobs(
        self, request: pb.BatchUpdateBlobsRequest, context: ServicerContext
    ) -> pb.BatchUpdateBlobsResponse:
        """Store small blobs."""
        response = pb.BatchUpdateBlobsResponse()
        for blob in request.requests:
            with _recorded(response.responses.add(digest=blob.digest).status):
                self._storage.put(blob.digest, [blob.data])
        return response

    def batch_read_blobs(
        self, request: pb.BatchReadBlobsRequest, context: ServicerContext
    ) -> pb.BatchReadBlobsResponse:
        """Return small blobs."""
        if sum(abs(digest.size_bytes) for digest in request.digests) > protocol.CHUNK:
            raise InvalidRequest("the batch is too large")
        response = pb.BatchReadBlobsResponse()
        for digest in request.digests:
            blob = response.responses.add(digest=digest)
            with _recorded(blob.status):
                blob.data = b"".join(self._storage.read(digest))
        return response

    def write(
        self, requests: Iterator[pb.WriteRequest], context: ServicerContext
    ) -> pb.WriteResponse:
        """Store a large blob. An interrupted upload has to start again."""
        first = next(requests, pb.WriteRequest())
        digest = _blob(first.resource_name)
        self._storage.put(digest, (request.data for request in itertools.chain([first], requests)))
        return pb.WriteResponse(committed_size=digest.size_bytes)

    def read(self, request: pb.ReadRequest, context: ServicerContext) -> Iterator[pb.ReadResponse]:
        """Stream a blob, or the output of a running action."""
        name = request.resource_name
        is_log = name.startswith(LOGS) and not _BLOB.search(name)
        if not is_log:
            chunks = self._storage.read(_blob(name))
        elif job := self._scheduler.find(name.removeprefix(LOGS)):
            chunks = self._scheduler.output(job, context.is_active)
        else:
            context.abort(StatusCode.NOT_FOUND, "the log is unknown")
        for data in _window(chunks, request.read_offset, request.read_limit):
            yield pb.ReadResponse(data=data)

    def execute(
        self, request: pb.ExecuteRequest, context: ServicerContext
    ) -> Iterator[pb.Operation]:
        """Run an action, and stream the state of its operation."""
        job = self._scheduler.submit(request.action_digest, skip_cache=request.skip_cache_lookup)
        return job.watch(context.is_active)

    def wait_execution(
        self, request: pb.WaitExecutionRequest, context: ServicerContext
    ) -> Iterator[pb.Operation]:
        """Stream the state of an earlier operation."""
        job = self._scheduler.find(request.name)
        if job is None:
            context.abort(StatusCode.NOT_FOUND, "it was probably restarted")
        return job.watch(context.is_active)


class _Router(grpc.GenericRpcHandler):
    """The table of methods. Every call passes the token check, and its errors become statuses."""

    def __init__(self, services: Services, token: str) -> None:
        self._authorization = f"Bearer {token}".encode() if token else b""
        unary = self._unary
        stream = self._stream
        self._handlers = {
            protocol.GET_CAPABILITIES: unary(services.get_capabilities, pb.GetCapabilitiesRequest),
            protocol.GET_ACTION_RESULT: unary(
                services.get_action_result, pb.GetActionResultRequest
            ),
            protocol.FIND_MISSING_BLOBS: unary(
                services.find_missing_blobs, pb.FindMissingBlobsRequest
            ),
            protocol.BATCH_UPDATE_BLOBS: unary(
                services.batch_update_blobs, pb.BatchUpdateBlobsRequest
            ),
            protocol.BATCH_READ_BLOBS: unary(services.batch_read_blobs, pb.BatchReadBlobsRequest),
            protocol.WRITE: unary(
                services.write, pb.WriteRequest, grpc.stream_unary_rpc_method_handler
            ),
            protocol.READ: stream(services.read, pb.ReadRequest),
            protocol.EXECUTE: stream(services.execute, pb.ExecuteRequest),
            protocol.WAIT_EXECUTION: stream(services.wait_execution, pb.WaitExecutionRequest),
        }

    def service(self, handler_call_details: grpc.HandlerCallDetails) -> Any:
        """Return the handler for a call."""
        if self._authorization:
            given = dict(handler_call_details.invocation_metadata).get("authorization", "")
            if not hmac.compare_digest(str(given).encode(), self._authorization):
                return grpc.stream_stream_rpc_method_handler(_refuse)
        return self._handlers.get(handler_call_details.method)

    @staticmethod
    def _unary(
        method: Callable[[Any, ServicerContext], Message],
        request: type[Message],
        handler: Callable[..., object] = grpc.unary_unary_rpc_method_handler,
    ) -> object:
        def call(message: object, context: ServicerContext) -> bytes:
            with _aborting(context):
                return method(message, context).SerializeToString()

        return handler(call, request.FromString)

    @staticmethod
    def _stream(
        method: Callable[[Any, ServicerContext], Iterator[Message]], request: type[Message]
    ) -> object:
        def call(message: object, context: ServicerContext) -> Iterator[bytes]:
            with _aborting(context):
                yield from (response.SerializeToString() for response in method(message, context))

        return grpc.unary_stream_rpc_method_handler(call, request.FromString)


def _refuse(requests: object, context: ServicerContext) -> None:
    context.abort(StatusCode.UNAUTHENTICATED, "the token is missing or wrong")


_ERRORS = (InvalidRequest, MissingBlob, OSError)


def _code(error: Exception) -> StatusCode:
    if isinstance(error, OSError):
        return StatusCode.RESOURCE_EXHAUSTED
    return StatusCode.NOT_FOUND if isinstance(error, MissingBlob) else StatusCode.INVALID_ARGUMENT


@contextmanager
def _aborting(context: ServicerContext) -> Iterator[None]:
    try:
        yield
    except _ERRORS as error:
        context.abort(_code(error), str(error))


@contextmanager
def _recorded(status: pb.Status) -> Iterator[None]:
    """Record an error of the block in `status` instead of raising it."""
    status.SetInParent()
    try:
        yield
    except _ERRORS as error:
        status.code = _code(error).value[0]
        status.message = str(error)


def _blob(resource: str) -> pb.Digest:
    found = _BLOB.search(resource)
    if found is None:
        raise InvalidRequest(f"{resource[:200]!r} does not name an uncompressed blob")
    return pb.Digest(hash=found[1], size_bytes=int(found[2]))


def _window(chunks: Iterable[bytes], offset: int, limit: int) -> Iterator[bytes]:
    """Yield at most `limit` bytes from `offset` on. A limit of 0 means no limit."""
    if offset < 0 or limit < 0:
        raise InvalidRequest("the offset and the limit must not be negative")
    position = 0
    for data in chunks:
        # The bounds of the window, relative to this chunk.
        start = max(offset - position, 0)
        end = offset + limit - position if limit else len(data)
        if end <= 0:
            return
        if part := data[start:end]:
            yield part
        position += len(data)
