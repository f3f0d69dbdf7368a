"""A toy gRPC and HTTP service that runs in a thread, for tests with third-party clients."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import contextmanager
from typing import Any

import grpc
import uvloop

from services.lib.transport.calls import UnaryCall
from services.lib.transport.errors import GrpcError, Status
from services.lib.transport.http import HttpRequest, HttpResponse
from services.lib.transport.limits import Limits
from services.lib.transport.methods import Kind, Method, MethodTable
from services.lib.transport.server import Server
from services.lib.transport.stream_calls import StreamCall
from services.lib.transport.tls import TlsConfig

TIMEOUT = 20.0
SEEN: dict[str, Any] = {}


def echo(calls: list[UnaryCall]) -> None:
    for call in calls:
        call.reply(call.request)


def refuse(calls: list[UnaryCall]) -> None:
    for call in calls:
        call.fail(Status.FAILED_PRECONDITION, "etcdserver: ünmöglich")


def echo_metadata(calls: list[UnaryCall]) -> None:
    for call in calls:
        call.reply(repr([pair for pair in call.metadata if pair[0].startswith("x-")]).encode())


async def slow_echo(request: bytes, call: StreamCall) -> bytes:
    await asyncio.sleep(0)
    return request


async def count(request: bytes, call: StreamCall) -> None:
    for n in range(int(request)):
        await call.send(b"%d" % n)


async def total(call: StreamCall) -> bytes:
    return b"%d" % sum([int(message) async for message in call])


async def chat(call: StreamCall) -> None:
    async for message in call:
        if message == b"refuse":
            raise GrpcError(Status.ABORTED, "aborted on request")
        if message == b"crash":
            raise RuntimeError("handler bug")
        await call.send(message)


async def hang(call: StreamCall) -> None:
    SEEN["hanging"].set()
    call.add_done_callback(SEEN["over"].set)
    await asyncio.get_running_loop().create_future()


async def who(request: bytes, call: StreamCall) -> bytes:
    return call.peer.common_name.encode()


async def web(request: HttpRequest) -> HttpResponse:
    if request.path == "/stream":
        return HttpResponse(200, (), lines())
    body = await request.body.read()
    text = f"{request.method} {request.target} {len(body)} {request.version}"
    return HttpResponse(200, (("content-type", "text/plain"),), text.encode())


async def lines() -> AsyncIterator[bytes]:
    for n in range(1000):
        yield b"%d\n" % n * 100


def method(name: str, kind: Kind, handler: Callable[..., Any]) -> Method:
    return Method(f"/test.Toy/{name}", kind, bytes, bytes, handler)


TABLE = MethodTable(
    (
        method("Echo", Kind.BATCH, echo),
        method("Refuse", Kind.BATCH, refuse),
        method("EchoMetadata", Kind.BATCH, echo_metadata),
        method("SlowEcho", Kind.UNARY, slow_echo),
        method("Count", Kind.SERVER_STREAM, count),
        method("Total", Kind.CLIENT_STREAM, total),
        method("Chat", Kind.BIDI, chat),
        method("Hang", Kind.BIDI, hang),
        method("Who", Kind.UNARY, who),
    )
)


class ServerThread:
    """A server that runs in a background thread."""

    def __init__(
        self,
        new_loop: Callable[[], asyncio.AbstractEventLoop],
        limits: Limits,
        tls: TlsConfig | None,
    ) -> None:
        self.loop = new_loop()
        self._ready = threading.Event()
        self._limits = limits
        self._tls = tls
        self.port = 0
        self._thread = threading.Thread(target=self._run)
        self._thread.start()
        assert self._ready.wait(TIMEOUT)

    def _run(self) -> None:
        asyncio.set_event_loop(self.loop)
        self.loop.run_until_complete(self._listen())
        self._ready.set()
        self.loop.run_forever()
        self.loop.close()

    async def _listen(self) -> None:
        self.server = Server(TABLE, web, self._limits)
        _, self.port = await self.server.listen("127.0.0.1", 0, self._tls)

    def stop(self, grace: float = 0.0) -> None:
        asyncio.run_coroutine_threadsafe(self.server.stop(grace), self.loop).result(TIMEOUT)

    def close(self) -> None:
        self.stop()
        self.loop.call_soon_threadsafe(self.loop.stop)
        self._thread.join(TIMEOUT)


@contextmanager
def running(
    limits: Limits | None = None,
    tls: TlsConfig | None = None,
    new_loop: Callable[[], asyncio.AbstractEventLoop] = uvloop.new_event_loop,
) -> Iterator[ServerThread]:
    server = ServerThread(new_loop, limits or Limits(), tls)
    try:
        yield server
    finally:
        server.close()


@contextmanager
def channel(server: ServerThread, **options: Any) -> Iterator[Any]:
    arguments = [(f"grpc.{key}", value) for key, value in options.items()]
    arguments += [
        ("grpc.max_receive_message_length", -1),
        ("grpc.use_local_subchannel_pool", 1),
    ]
    with grpc.insecure_channel(f"127.0.0.1:{server.port}", arguments) as opened:
        yield opened


def unary(opened: Any, name: str) -> Any:
    return opened.unary_unary(f"/test.Toy/{name}")
