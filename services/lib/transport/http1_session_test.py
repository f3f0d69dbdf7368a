"""HTTP/1.1 sessions whose handler needs no task, and clients that are slow or half-closed."""

from __future__ import annotations

import asyncio
import gc
import socket
import tracemalloc
from unittest.mock import Mock

import pytest

from services.lib.transport.dispatch import Dispatcher
from services.lib.transport.http import HttpResponse, PendingResponse, shielded
from services.lib.transport.http1_session import Http1Session
from services.lib.transport.limits import Limits
from services.lib.transport.link import Link
from services.lib.transport.methods import MethodTable
from services.lib.transport.peer import Peer
from services.lib.transport.router import Router
from services.lib.transport.server import Server
from services.lib.transport.testkit import FakeLoop
from services.lib.transport.testkit_service import TIMEOUT

GET = b"GET / HTTP/1.1\r\nHost: a\r\n\r\n"
PUT = b"PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n"
BAD_REQUEST = (
    b"HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\n"
    b"Connection: close\r\n\r\n400 Bad Request"
)


def session_of(handler, loop=None):
    router = Router(Dispatcher(loop or FakeLoop()), MethodTable(()), handler)
    return Http1Session(router, Peer("test:1"), lambda: None, 0.0)


def test_headers_are_written_in_gos_case_and_order():
    def handler(request):
        request.response_headers = (("x-etcd-index", "1"),)
        return HttpResponse(200, (("content-type", "a/b"),), b"hi")

    session = session_of(handler)
    session.receive(GET, 0.0)
    names = [line.partition(b":")[0] for line in session.data_to_send().split(b"\r\n")]
    assert names[1:] == [b"Content-Type", b"X-Etcd-Index", b"Date", b"Content-Length", b"", b"hi"]
    assert session.dispatcher.running == 0


def test_small_body_arrives_before_the_handler_starts():
    session = session_of(lambda request: HttpResponse(body=request.body.take()))
    for byte in PUT % 3 + b"\r\nabc":
        assert not session.data_to_send()
        session.receive(bytes([byte]), 0.0)
    assert session.data_to_send().endswith(b"\r\n\r\nabc")


def test_pending_response_outlasts_the_end_of_input():
    pending = PendingResponse()
    session = session_of(lambda request: pending)
    session.receive(GET, 0.0)
    session.end_input()
    assert not session.finished()
    pending.resolve(HttpResponse(201))
    assert session.data_to_send().startswith(b"HTTP/1.1 201 Created\r\n")
    session.dispatcher.loop.run_once()
    assert session.finished()


def test_shielded_handler_finishes_without_its_client():
    async def scenario():
        finished = asyncio.Event()

        async def work():
            await asyncio.sleep(0)
            finished.set()
            return HttpResponse()

        session = session_of(lambda request: shielded(work()), asyncio.get_running_loop())
        session.receive(GET, 0.0)
        session.abort()
        await asyncio.wait_for(finished.wait(), TIMEOUT)
        assert not session.data_to_send()

    asyncio.run(scenario())


def test_handler_of_a_reset_connection_starts_and_is_cancelled():
    async def scenario():
        cancelled = asyncio.Event()

        async def handler(request):
            try:
                await asyncio.sleep(TIMEOUT)
            finally:
                cancelled.set()

        session = session_of(handler, asyncio.get_running_loop())
        session.receive(GET, 0.0)
        session.abort()
        await asyncio.wait_for(cancelled.wait(), TIMEOUT / 2)
        assert not session.data_to_send()

    asyncio.run(scenario())


def test_pipelined_requests_wait_for_a_client_that_does_not_read():
    session = session_of(lambda request: HttpResponse(body=b"x" * 30_000))
    session.receive(GET * 100, 0.0)
    session.set_socket_ready(False)
    answered = session.data_to_send().count(b"HTTP/1.1")
    session.dispatcher.loop.run_once()
    assert answered == 3 and not session.data_to_send()
    session.set_socket_ready(True)
    for _ in range(40):
        session.dispatcher.loop.run_once()
        answered += session.data_to_send().count(b"HTTP/1.1")
    assert answered == 100


def test_handler_that_ignores_the_body_sends_no_100_continue():
    session = session_of(lambda request: HttpResponse(405))
    session.receive(PUT % 3 + b"Expect: 100-continue\r\n\r\n", 0.0)
    assert session.data_to_send().startswith(b"HTTP/1.1 405 ")
    assert session.finished()


@pytest.mark.parametrize("rest", [b"nonsense\r\n", b"GET /%zz HTTP/1.1\r\n", GET[:-2]])
def test_malformed_request_after_a_good_one_gets_gos_response(rest):
    session = session_of(lambda request: HttpResponse(204))
    session.receive(GET + rest, 0.0)
    session.end_input()
    assert session.data_to_send().partition(b"\r\n\r\n")[2] == BAD_REQUEST


def test_stalled_body_times_out_but_a_slow_handler_does_not():
    session = session_of(lambda request: PendingResponse())
    session.receive(PUT % 2 + b"\r\n", 0.0)
    session.receive(b"a", 200.0)
    assert not session.timed_out(499.0) and session.timed_out(501.0)
    session.receive(b"b", 499.0)
    assert not session.timed_out(1e9)


def test_dripping_headers_does_not_extend_the_timeout():
    session = session_of(None)
    session.receive(GET[:-2], 299.0)
    assert session.timed_out(301.0)


class Transport:
    """An asyncio transport without a socket."""

    def __init__(self, server):
        self.link = Link(server, server.router, None, True)
        self.aborted = False
        self.link.connection_made(self)

    def abort(self):
        self.aborted = True
        asyncio.get_running_loop().call_soon(self.link.connection_lost, None)

    def is_closing(self):
        return self.aborted

    def get_extra_info(self, name, default=None):
        return Mock()

    def __getattr__(self, name):
        return lambda *args, **options: None


@pytest.mark.parametrize("start", [b"GET /", PUT % 2_000_000 + b"\r\n"], ids=["head", "body"])
def test_stalled_requests_never_hold_much_more_than_the_limit(start):
    async def handler(request):
        return HttpResponse(body=await request.body.read())

    async def scenario():
        limits = Limits(http_incomplete_requests=4_000_000)
        server = Server(MethodTable(()), lambda request: shielded(handler(request)), limits)
        small = Transport(server)
        small.link.data_received(GET[:-2])
        large = [Transport(server) for _ in range(40)]
        for transport in large:
            transport.link.data_received(start + b"a" * 900_000)
            await asyncio.sleep(0)
        assert [transport.aborted for transport in large] == [True] * 35 + [False] * 5
        assert not small.aborted

    gc.disable()
    tracemalloc.start()
    try:
        asyncio.run(scenario())
        assert tracemalloc.get_traced_memory()[1] < 20_000_000
    finally:
        tracemalloc.stop()
        gc.enable()


@pytest.mark.parametrize(("size", "wakes"), [(300_000, True), (100, False)])
def test_taking_a_body_wakes_the_connection_only_if_reading_had_stopped(size, wakes):
    requests, wake = [], Mock()

    def handler(request):
        requests.append(request)
        return PendingResponse()

    router = Router(Dispatcher(FakeLoop()), MethodTable(()), handler)
    session = Http1Session(router, Peer("test:1"), wake, 0.0)
    session.receive(PUT % 1_000_000 + b"\r\n" + b"a" * size, 0.0)
    assert session.reading() is not wakes
    wake.reset_mock()
    assert len(requests[0].body.take()) == size
    assert session.reading()
    assert wake.called is wakes


def test_rejected_client_can_finish_sending_and_read_the_response(toy):
    with socket.create_connection(("127.0.0.1", toy.port), TIMEOUT) as sock:
        sock.sendall(b"GET /" + b"a" * 8_000_000)
        assert sock.makefile("rb").read().endswith(b"431 Request Header Fields Too Large")
