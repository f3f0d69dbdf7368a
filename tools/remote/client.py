"""A connection to a Remote Execution API server. Failed calls raise `grpc.RpcError`."""

import io
import re
import ssl
import uuid
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, Protocol, TypeVar

import grpc
from google.protobuf.message import Message

from services.lib.text import textfile
from tools.remote import protocol
from tools.remote import reapi_pb2 as pb
from tools.remote.endpoint import Endpoint, read_token
from tools.remote.errors import RemoteError
from tools.remote.merkle import Blobs
from tools.remote.protocol import CHUNK, Key

_M = TypeVar("_M", bound=Message)
_M_co = TypeVar("_M_co", bound=Message, covariant=True)

_CALL_TIMEOUT_S = 600.0
_CONNECT_TIMEOUT_S = 30.0
_DIGESTS_PER_CALL = 5000
_BATCH_OVERHEAD = 100
"""The bytes that a blob adds to a batch besides its content."""
_OPTIONS = (
    ("grpc.enable_http_proxy", 0),
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.max_reconnect_backoff_ms", 2000),
    # Pings detect a server that vanished without closing the connection.
    ("grpc.keepalive_time_ms", 60_000),
    ("grpc.http2.max_pings_without_data", 0),
)


class Stream(Protocol[_M_co]):
    """The responses of a streaming call."""

    def __iter__(self) -> Iterator[_M_co]:
        """Yield the responses as they arrive."""

    def cancel(self) -> bool:
        """End the call, from any thread."""


class Client:
    """A client for one server. It is a context manager that closes the connection.

    Raises:
        RemoteError: the CA certificate or the token cannot be read.
    """

    def __init__(self, endpoint: Endpoint) -> None:
        self.endpoint = endpoint
        self._instance = endpoint.instance
        self._batch_size = CHUNK
        token = endpoint.token_file and read_token(Path(endpoint.token_file))
        self._metadata = (("authorization", f"Bearer {token}"),) if token else ()
        target = f"dns:///{endpoint.address}"
        if endpoint.tls:
            credentials = grpc.ssl_channel_credentials(_certificates(endpoint.ca_file))
            self._channel = grpc.secure_channel(target, credentials, _OPTIONS)
        else:
            self._channel = grpc.insecure_channel(target, _OPTIONS)

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self._channel.close()

    def connect(self, wait: float = 0.0) -> None:
        """Check that the server can run actions, waiting up to `wait` seconds for it to appear.

        Raises:
            RemoteError: the server offers no execution, or does not use SHA-256.
        """
        capabilities = self._call(
            protocol.GET_CAPABILITIES,
            pb.GetCapabilitiesRequest(instance_name=self._instance),
            pb.ServerCapabilities,
            timeout=wait or _CONNECT_TIMEOUT_S,
            wait_for_ready=bool(wait),
        )
        url = self.endpoint.url
        cache = capabilities.cache_capabilities
        if not capabilities.execution_capabilities.exec_enabled:
            raise RemoteError(
                f"{url} does not offer remote execution",
                "to use it as a cache, see docs/release/remote-builds.md",
            )
        if cache.digest_functions and pb.SHA256 not in cache.digest_functions:
            raise RemoteError(f"{url} does not accept SHA-256 digests")
        self._batch_size = min(CHUNK, cache.max_batch_total_size_bytes or CHUNK)

    def find_missing(self, keys: Iterable[Key]) -> list[Key]:
        """Return the blobs that the server does not have."""
        digests = [_digest(key) for key in keys]
        missing: list[Key] = []
        for start in range(0, len(digests), _DIGESTS_PER_CALL):
            request = pb.FindMissingBlobsRequest(
                instance_name=self._instance, blob_digests=digests[start:][:_DIGESTS_PER_CALL]
            )
            response = self._call(protocol.FIND_MISSING_BLOBS, request, pb.FindMissingBlobsResponse)
            missing += map(protocol.key, response.missing_blob_digests)
        return missing

    def upload(self, keys: Sequence[Key], blobs: Blobs, sent: Callable[[int], None]) -> None:
        """Upload small blobs in batches and large ones as streams. `sent` counts the bytes.

        Raises:
            RemoteError: the server rejected a blob.
        """
        batch: list[Key] = []
        batch_bytes = 0
        for key in keys:
            _, blob_size = key
            cost = blob_size + _BATCH_OVERHEAD
            if cost > self._batch_size:
                self._write(key, blobs[key], sent)
                continue
            if batch_bytes + cost > self._batch_size:
                self._write_batch(batch, blobs, sent)
                batch = []
                batch_bytes = 0
            batch.append(key)
            batch_bytes += cost
        if batch:
            self._write_batch(batch, blobs, sent)

    def download(self, digest: pb.Digest) -> Iterator[bytes]:
        """Yield the content of a blob, without verifying it."""
        if digest.size_bytes:
            name = self._resource("blobs", digest.hash, digest.size_bytes)
            yield from (response.data for response in self.read(name))

    def read(self, resource: str, offset: int = 0) -> Stream[pb.ReadResponse]:
        """Read a blob or a log stream."""
        request = pb.ReadRequest(resource_name=resource, read_offset=offset)
        return self._stream(protocol.READ, request, pb.ReadResponse)

    def execute(self, action: pb.Digest, *, skip_cache: bool) -> Stream[pb.Operation]:
        """Start an action, and return the updates of its operation."""
        request = pb.ExecuteRequest(
            instance_name=self._instance, action_digest=action, skip_cache_lookup=skip_cache
        )
        return self._stream(protocol.EXECUTE, request, pb.Operation)

    def wait(self, operation: str) -> Stream[pb.Operation]:
        """Return the further updates of an operation."""
        request = pb.WaitExecutionRequest(name=operation)
        return self._stream(protocol.WAIT_EXECUTION, request, pb.Operation)

    def _write_batch(self, keys: Sequence[Key], blobs: Blobs, sent: Callable[[int], None]) -> None:
        request = pb.BatchUpdateBlobsRequest(instance_name=self._instance)
        for key in keys:
            content = blobs[key]
            data = content.read_bytes() if isinstance(content, Path) else content
            request.requests.add(digest=_digest(key), data=data)
        done = self._call(protocol.BATCH_UPDATE_BLOBS, request, pb.BatchUpdateBlobsResponse)
        for response in done.responses:
            if response.status.code:
                raise RemoteError(
                    f"{self.endpoint.url} rejected an input: {response.status.message}"
                )
        sent(sum(size for _, size in keys))

    def _write(self, key: Key, content: bytes | Path, sent: Callable[[int], None]) -> None:
        name = self._resource("uploads", uuid.uuid4(), "blobs", *key)
        _, size = key
        call: Any = self._channel.stream_unary(protocol.WRITE, pb.WriteRequest.SerializeToString)
        with content.open("rb") if isinstance(content, Path) else io.BytesIO(content) as file:

            def requests() -> Iterator[pb.WriteRequest]:
                for offset in range(0, size, CHUNK):
                    data = file.read(CHUNK)
                    last = offset + CHUNK >= size
                    yield pb.WriteRequest(
                        resource_name=name, write_offset=offset, data=data, finish_write=last
                    )
                    sent(len(data))

            call(requests(), metadata=self._metadata)

    def _resource(self, *parts: object) -> str:
        return "/".join(map(str, (self._instance, *parts))).lstrip("/")

    def _call(self, method: str, request: Message, response: type[_M], **options: Any) -> _M:
        call: Any = self._channel.unary_unary(method)
        options.setdefault("timeout", _CALL_TIMEOUT_S)
        return response.FromString(
            call(request.SerializeToString(), metadata=self._metadata, **options)
        )

    def _stream(self, method: str, request: Message, response: type[_M]) -> Stream[_M]:
        call: Any = self._channel.unary_stream(method, response_deserializer=response.FromString)
        stream: Stream[_M] = call(request.SerializeToString(), metadata=self._metadata)
        return stream


def _digest(key: Key) -> pb.Digest:
    sha256, size = key
    return pb.Digest(hash=sha256, size_bytes=size)


def _certificates(ca_file: str) -> bytes | None:
    if not ca_file:
        return None
    text = textfile.read(Path(ca_file), RemoteError)
    pem = "\n".join(re.findall(r"-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----", text))
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=pem)
    except ssl.SSLError, ValueError, TypeError:
        raise RemoteError(f"{ca_file} does not contain a PEM certificate") from None
    return f"{pem}\n".encode()


def check(endpoint: Endpoint) -> None:
    """Check that a server is reachable, accepts the credentials and can run actions.

    Raises:
        RemoteError: it is not usable.
    """
    with Client(endpoint) as client:
        try:
            client.connect()
        except grpc.RpcError as error:
            raise explain(endpoint, error.code(), error.details() or "") from error


def explain(endpoint: Endpoint, code: grpc.StatusCode, details: str) -> RemoteError:
    """Return the error that tells a user about a failed call."""
    url = endpoint.url
    if code in (grpc.StatusCode.UNAUTHENTICATED, grpc.StatusCode.PERMISSION_DENIED):
        what = "rejected the token" if endpoint.token_file else "requires a token"
        return RemoteError(f"{url} {what}", "pass the server's token with --remote-token-file")
    if code == grpc.StatusCode.UNIMPLEMENTED:
        return RemoteError(f"{url} is not a remote execution server: {details}")
    if code not in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED):
        return RemoteError(f"{url} returned {code.name}: {details}")
    if re.search(r"(?i)certificate.verify|hostname verif|peer name", details):
        return RemoteError(
            f"the certificate of {url} is not trusted, or is for another name",
            "pass the worker's certificate with --remote-ca, and use a name that it contains",
        )
    if "refused" in details or code == grpc.StatusCode.DEADLINE_EXCEEDED:
        reason = "connection refused" if "refused" in details else "it does not respond"
        return RemoteError(f"cannot reach {url}: {reason}", "check that the worker is running")
    scheme = "grpc:// if it has no TLS" if endpoint.tls else "grpcs:// if it has TLS"
    return RemoteError(
        f"cannot reach {url}: {details.rpartition('last error: ')[2]}",
        f"check the worker's host and port, and use {scheme}",
    )
