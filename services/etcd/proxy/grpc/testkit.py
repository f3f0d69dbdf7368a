"""Test helpers: a proxy process, and a blocking gRPC client that is independent of the proxy's."""

from __future__ import annotations

import queue
import re
import signal
import sys
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import grpc
from google.protobuf.descriptor_pool import Default
from google.protobuf.message_factory import GetMessageClass

from services.etcd.api import election_pb2, lock_pb2, rpc_pb2
from services.etcd.client.testkit import Node
from tests.harness.ports import reserve

TIMEOUT = 30.0
OUR_ETCD = (sys.executable, "-m", "services.etcd.server", "--unsafe-no-fsync")

_METHODS = {
    method.name: method
    for file in (rpc_pb2, lock_pb2, election_pb2)
    for service in Default().FindFileByName(file.DESCRIPTOR.name).services_by_name.values()
    for method in service.methods
}


def eventually(condition: Callable[[], object]) -> None:
    """Wait until a condition holds."""
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, "the condition did not become true"
        time.sleep(0.02)


def metric(endpoint: str, name: str, path: str = "/metrics") -> float:
    """Return the sum of the samples whose name and labels start with the pattern `name`."""
    with urllib.request.urlopen(f"http://{endpoint}{path}", timeout=TIMEOUT) as response:
        text = response.read().decode()
    return sum(map(float, re.findall(rf"^{name}\S* (\S+)$", text, re.MULTILINE)))


@contextmanager
def proxy(directory: Path, *flags: str) -> Iterator[Node]:
    """Run a gRPC proxy, and check that it shuts down cleanly and logs no exception."""
    address = f"127.0.0.1:{reserve(1)[0]}"
    program = (sys.executable, "-m", "services.etcd.proxy.grpc", "start")
    argv = (*program, f"--listen-addr={address}", *flags)
    node = Node("proxy", argv, f"http://{address}", directory / f"proxy-{address}.log")
    node.start()
    process = node.process
    assert process is not None
    try:
        eventually(lambda: process.poll() is not None or "started gRPC" in node.log.read_text())
        assert process.poll() is None, node.log.read_text()
        yield node
    finally:
        node.stop(signal.SIGTERM)
    assert process.returncode == 0 and "Traceback" not in node.log.read_text(), node.log.read_text()


class Duplex:
    """A bidirectional call. `receive` raises the call's error once it has failed."""

    def __init__(self, start: Callable[[Iterator[Any]], Any], request: type) -> None:
        self._request = request
        self._requests = queue.SimpleQueue[Any]()
        self._responses = queue.SimpleQueue[Any]()
        self.call = start(iter(self._requests.get, None))
        self._reader = threading.Thread(target=self._read, daemon=True)

    def send(self, **fields: Any) -> None:
        """Send a request."""
        self._requests.put(self._request(**fields))

    def half_close(self) -> None:
        """Send no more requests."""
        self._requests.put(None)

    def receive(self) -> Any:
        """Return the next response, or None at the end. Nothing is read before the first call."""
        if self._reader.ident is None:
            self._reader.start()
        response = self._responses.get(timeout=TIMEOUT)
        if isinstance(response, grpc.RpcError):
            raise response
        return response

    def create(self, key: bytes, **fields: Any) -> Any:
        """Create a watcher, and return the next response."""
        self.send(create_request={"key": key, **fields})
        return self.receive()

    def _read(self) -> None:
        try:
            for response in self.call:
                self._responses.put(response)
            self._responses.put(None)
        except grpc.RpcError as error:
            self._responses.put(error)


class Api:
    """The v3 API on a connection of its own: `api.Put(key=b"k")`, `api.duplex("Watch")`."""

    def __init__(self, endpoint: str, credentials: Any = None, **metadata: str) -> None:
        options = (
            ("grpc.use_local_subchannel_pool", 1),
            ("grpc.enable_http_proxy", 0),
            ("grpc.http2.bdp_probe", 0),
            ("grpc.max_receive_message_length", -1),
        )
        self.channel = (
            grpc.secure_channel(endpoint, credentials, options)
            if credentials
            else grpc.insecure_channel(endpoint, options)
        )
        self._metadata = tuple(metadata.items())
        self._duplexes: list[Duplex] = []

    def __enter__(self) -> Api:
        return self

    def __exit__(self, *_: object) -> None:
        for duplex in self._duplexes:
            with suppress(grpc.RpcError):
                duplex.half_close()
        self.channel.close()

    def __getattr__(self, name: str) -> Callable[..., Any]:
        stub, request = self._stub(name)
        return lambda timeout=TIMEOUT, **fields: stub(
            request(**fields), timeout=timeout, metadata=self._metadata
        )

    def duplex(self, name: str) -> Duplex:
        """Start a bidirectional call."""
        stub, request = self._stub(name)
        self._duplexes.append(Duplex(lambda each: stub(each, metadata=self._metadata), request))
        return self._duplexes[-1]

    def _stub(self, name: str) -> tuple[Any, type]:
        method = _METHODS[name]
        request = GetMessageClass(method.input_type)
        response = GetMessageClass(method.output_type)
        sides = (method.client_streaming, method.server_streaming)
        factory = getattr(self.channel, "_".join("stream" if side else "unary" for side in sides))
        path = f"/{method.containing_service.full_name}/{name}"
        return factory(path, request.SerializeToString, response.FromString), request
