"""The server on real sockets, against grpcio."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc
import pytest

from services.lib.transport.testkit_service import (
    SEEN,
    TIMEOUT,
    ServerThread,
    channel,
    running,
    unary,
)


@pytest.mark.parametrize("name", ["Echo", "SlowEcho"])
@pytest.mark.parametrize("size", [0, 1, 16_379, 16_380, 65_536, 2 << 20])
def test_unary_of_any_size(toy: ServerThread, name: str, size: int) -> None:
    with channel(toy) as opened:
        body = b"x" * size
        assert unary(opened, name)(body, timeout=TIMEOUT) == body


def test_many_calls_at_once_on_one_connection(toy: ServerThread) -> None:
    with channel(toy) as opened:
        echo_call = unary(opened, "Echo")
        futures = [echo_call.future(b"%d" % n * 1000, timeout=TIMEOUT) for n in range(500)]
        assert [f.result() for f in futures] == [b"%d" % n * 1000 for n in range(500)]


@pytest.mark.costly
def test_large_messages_at_once(toy: ServerThread) -> None:
    with channel(toy) as opened:
        bodies = [bytes([n]) * 1_500_000 for n in range(40)]
        futures = [unary(opened, "Echo").future(body, timeout=60) for body in bodies]
        assert [f.result() for f in futures] == bodies


@pytest.mark.costly
def test_streams(toy: ServerThread) -> None:
    with channel(toy) as opened:
        counted = opened.unary_stream("/test.Toy/Count")(b"5000", timeout=TIMEOUT)
        assert [int(m) for m in counted] == list(range(5000))
        numbers = (b"%d" % n for n in range(3000))
        summed = opened.stream_unary("/test.Toy/Total")(numbers, timeout=TIMEOUT)
        assert int(summed) == sum(range(3000))
        sent = [b"a" * n for n in (0, 1, 100_000, 2_000_000)]
        received = opened.stream_stream("/test.Toy/Chat")(iter(sent), timeout=TIMEOUT)
        assert list(received) == sent


@pytest.mark.parametrize(
    ("word", "code", "details"),
    [
        (b"refuse", grpc.StatusCode.ABORTED, "aborted on request"),
        (b"crash", grpc.StatusCode.UNKNOWN, "internal error"),
    ],
)
def test_stream_that_fails_half_way(
    toy: ServerThread, word: bytes, code: Any, details: str
) -> None:
    with channel(toy) as opened:
        received = opened.stream_stream("/test.Toy/Chat")(iter([b"a", word, b"b"]), timeout=TIMEOUT)
        assert next(received) == b"a"
        with pytest.raises(grpc.RpcError):
            next(received)
        assert (received.code(), received.details()) == (code, details)


def test_errors_and_metadata(toy: ServerThread) -> None:
    with channel(toy) as opened:
        with pytest.raises(grpc.RpcError) as caught:
            unary(opened, "Refuse")(b"", timeout=TIMEOUT)
        error: Any = caught.value
        assert error.code() is grpc.StatusCode.FAILED_PRECONDITION
        assert error.details() == "etcdserver: ünmöglich"
        pairs = [("x-a", "1"), ("x-a", "2"), ("x-b-bin", b"\xff\0")]
        assert (
            unary(opened, "EchoMetadata")(b"", metadata=pairs, timeout=TIMEOUT)
            == repr(pairs).encode()
        )
        with pytest.raises(grpc.RpcError) as caught:
            unary(opened, "Nothing")(b"", timeout=TIMEOUT)
        error = caught.value
        assert error.code() is grpc.StatusCode.UNIMPLEMENTED


def test_message_above_the_limit(toy: ServerThread) -> None:
    with channel(toy) as opened:
        for name in ("Echo", "SlowEcho"):
            with pytest.raises(grpc.RpcError) as caught:
                unary(opened, name)(b"x" * (2 << 20 | 1), timeout=TIMEOUT)
            error: Any = caught.value
            assert error.code() is grpc.StatusCode.RESOURCE_EXHAUSTED


@pytest.mark.parametrize("name", ["Echo", "SlowEcho"])
def test_gzip(toy: ServerThread, name: str) -> None:
    with channel(toy) as opened:
        body = b"compressible " * 10_000
        call = opened.unary_unary(f"/test.Toy/{name}")
        assert call(body, compression=grpc.Compression.Gzip, timeout=TIMEOUT) == body


def watch_hang() -> None:
    SEEN["hanging"] = threading.Event()
    SEEN["over"] = threading.Event()


def test_deadline_and_cancellation_reach_the_handler(toy: ServerThread) -> None:
    with channel(toy) as opened:
        for seconds in (0.2, 2.0, TIMEOUT):  # a busy machine may not start the handler in time
            watch_hang()
            call = opened.stream_stream("/test.Toy/Hang")(iter(()), timeout=seconds)
            with pytest.raises(grpc.RpcError):
                next(call)
            assert call.code() is grpc.StatusCode.DEADLINE_EXCEEDED
            if SEEN["hanging"].is_set():
                break
        assert SEEN["over"].wait(TIMEOUT)
        watch_hang()
        call = opened.stream_stream("/test.Toy/Hang")(iter(()))
        assert SEEN["hanging"].wait(TIMEOUT)
        call.cancel()
        assert SEEN["over"].wait(TIMEOUT)


def test_loss_of_the_connection_reaches_the_handler() -> None:
    with running() as server:
        watch_hang()
        with channel(server) as opened:
            call = opened.stream_stream("/test.Toy/Hang")(iter(()))
            assert SEEN["hanging"].wait(TIMEOUT)
        assert call.code() is grpc.StatusCode.CANCELLED
        assert SEEN["over"].wait(TIMEOUT)


@pytest.mark.costly
def test_many_connections_and_streams(toy: ServerThread) -> None:
    def one(n: int) -> int:
        with channel(toy) as opened:
            responses = opened.unary_stream("/test.Toy/Count")(b"200", timeout=TIMEOUT)
            return sum(1 for _ in responses)

    with ThreadPoolExecutor(16) as pool:
        assert list(pool.map(one, range(32))) == [200] * 32


def test_client_with_keepalive_enabled(toy: ServerThread) -> None:
    with channel(toy, keepalive_time_ms=1000, http2_max_pings_without_data=0) as opened:
        assert unary(opened, "Echo")(b"x", timeout=TIMEOUT) == b"x"


def test_graceful_stop_lets_calls_end() -> None:
    with running() as server, channel(server) as opened:
        chat_call = opened.stream_stream("/test.Toy/Chat")
        sent: list[bytes] = []
        go = threading.Event()

        def words() -> Iterator[bytes]:
            yield b"before"
            go.wait(TIMEOUT)
            yield b"after"

        received = chat_call(words(), timeout=TIMEOUT)
        sent.append(next(received))
        stopper = threading.Thread(target=server.stop, args=(TIMEOUT,))
        stopper.start()
        go.set()
        sent += list(received)
        stopper.join(TIMEOUT)
        assert sent == [b"before", b"after"]
        assert server.server.connections == 0
