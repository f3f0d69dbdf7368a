"""The behavior of an HTTP/2 connection with a client that follows the protocol."""

from __future__ import annotations

from hypothesis import given, settings
from hypothesis import strategies as st

from services.lib.transport import frames
from services.lib.transport.connection import Connection
from services.lib.transport.errors import ErrorCode
from services.lib.transport.limits import Limits
from services.lib.transport.peer import Peer
from services.lib.transport.testkit import (
    ECHO,
    HOLD,
    FakeClient,
    Frame,
    data,
    grpc_message,
    resets,
    split,
)

SMALL = Limits(streams=4)


def test_server_preface_advertises_limits_and_opens_the_window() -> None:
    client = FakeClient()
    kinds = [(f.kind, f.flags, f.sid) for f in client.server_preface]
    assert kinds == [
        (frames.SETTINGS, 0, 0),
        (frames.WINDOW_UPDATE, 0, 0),
        (frames.SETTINGS, frames.ACK, 0),
    ]
    values = dict(frames.parse_settings(client.server_preface[0].payload))
    assert values[frames.MAX_CONCURRENT_STREAMS] == Limits().streams
    assert values[frames.MAX_HEADER_LIST_SIZE] == Limits().header_list


def test_repeated_unary_responses_use_indexed_headers() -> None:
    client = FakeClient()
    for sid in (1, 3, 5):
        got = client.send(client.call(sid, b"hello"))
        assert [f.kind for f in got] == [frames.HEADERS, frames.DATA, frames.HEADERS]
        assert client.responses(got)[sid] == (
            grpc_message(b"hello"),
            {":status": "200", "content-type": "application/grpc", "grpc-status": "0"},
        )
        size = sum(len(f.payload) for f in got)
    assert size == len(grpc_message(b"hello")) + 3
    assert not client.connection.sender.streams


@given(
    st.lists(st.binary(max_size=40), min_size=1, max_size=8),
    st.lists(st.integers(1, 60), max_size=20),
)
def test_input_may_be_split_anywhere(payloads: list[bytes], cuts: list[int]) -> None:
    client = FakeClient()
    stream = b"".join(client.call(2 * n + 1, payload) for n, payload in enumerate(payloads))
    got = []
    for cut in cuts:
        got += client.send(stream[:cut])
        stream = stream[cut:]
    got += client.send(stream)
    bodies = {sid: body for sid, (body, _) in client.responses(got).items()}
    assert bodies == {2 * n + 1: grpc_message(p) for n, p in enumerate(payloads)}


def test_preface_may_come_byte_by_byte() -> None:
    client = FakeClient()
    fresh = Connection(client.router, Peer("test:2"), lambda: None, 0.0)
    for byte in frames.PREFACE + frames.settings(()):
        fresh.receive(bytes((byte,)), 0.0)
    assert split(fresh.data_to_send())[-1] == Frame(frames.SETTINGS, frames.ACK, 0, b"")
    assert not fresh.closed


def test_one_batch_for_all_calls_of_a_read() -> None:
    client = FakeClient()
    client.send(b"".join(client.call(sid) for sid in range(1, 200, 2)))
    assert client.batches == [100]


def test_header_block_with_continuation_frames() -> None:
    client = FakeClient()
    block = client.encoder.encode(
        [
            (":method", "POST"),
            (":scheme", "http"),
            (":path", ECHO),
            ("content-type", "application/grpc"),
            ("x-long", "y" * 300),
        ]
    )
    got = client.send(
        frames.frame(frames.HEADERS, 0, 1, block[:10]),
        frames.frame(frames.CONTINUATION, 0, 1, block[10:20]),
        frames.frame(frames.CONTINUATION, frames.END_HEADERS, 1, block[20:]),
        data(1, grpc_message(b"x"), end=True),
    )
    assert client.responses(got)[1][0] == grpc_message(b"x")


def test_padding_and_priority_are_skipped_and_counted() -> None:
    client = FakeClient()
    block = client.headers(1)[9:]
    padded = b"\x03" + b"\0\0\0\0\x10" + block + b"\0\0\0"
    flags = frames.END_HEADERS | frames.PADDED | frames.PRIORITY_FLAG
    body = b"\x04" + grpc_message(b"x") + b"\0" * 4
    got = client.send(
        frames.frame(frames.HEADERS, flags, 1, padded),
        frames.frame(frames.DATA, frames.PADDED | frames.END_STREAM, 1, body),
    )
    assert client.responses(got)[1][0] == grpc_message(b"x")


def test_message_in_many_frames_with_trailers_at_the_end() -> None:
    client = FakeClient()
    message = grpc_message(b"abcdef")
    trailers = client.encoder.encode([("x-check", "1")])
    got = client.send(
        client.headers(1),
        *(data(1, message[i : i + 1]) for i in range(len(message))),
        frames.frame(frames.HEADERS, frames.END_HEADERS | frames.END_STREAM, 1, trailers),
    )
    assert client.responses(got)[1][0] == message


def test_peer_table_size_of_zero_and_back() -> None:
    client = FakeClient()
    got = client.send(
        frames.settings([(frames.HEADER_TABLE_SIZE, 0)]), client.call(1), client.call(3)
    )
    client.decoder.max_allowed_table_size = 0
    assert {sid: f["grpc-status"] for sid, (_, f) in client.responses(got).items()} == {
        1: "0",
        3: "0",
    }
    assert not client.decoder.header_table.dynamic_entries
    got = client.send(
        frames.settings([(frames.HEADER_TABLE_SIZE, 4096)]), client.call(5), client.call(7)
    )
    client.decoder.max_allowed_table_size = 4096
    assert {sid: f["grpc-status"] for sid, (_, f) in client.responses(got).items()} == {
        5: "0",
        7: "0",
    }


def test_ping_is_echoed() -> None:
    client = FakeClient()
    got = client.send(frames.ping(b"12345678"))
    assert [(f.kind, f.flags, f.payload) for f in got] == [(frames.PING, frames.ACK, b"12345678")]


def test_ping_ack_is_delayed_while_a_response_is_pending() -> None:
    client = FakeClient()
    pong = frames.ping(b"12345678", ack=True)
    assert client.send(frames.ping(b"12345678"), client.call(1, path=HOLD)) == []
    client.held[0].reply(b"x")
    got = client.run_until_idle()
    assert {sid: f["grpc-status"] for sid, (_, f) in client.responses(got[:-1]).items()} == {1: "0"}
    assert got[-1] == split(pong)[0]
    assert client.send(client.call(3, path=HOLD), frames.ping(b"12345678")) == []
    client.loop.advance(0.01)
    assert client.run_until_idle() == split(pong)
    client.loop.advance(0.01)
    assert client.run_until_idle() == []


def test_unknown_frames_and_settings_are_ignored() -> None:
    client = FakeClient()
    got = client.send(
        frames.frame(0x42, 0xFF, 7, b"what"),
        frames.settings([(0x4242, 7)]),
        frames.frame(frames.PRIORITY, 0, 9, b"\0\0\0\x01\x10"),
        client.call(1, b"x"),
    )
    assert client.responses(got)[1][0] == grpc_message(b"x")


# --- flow control


def test_response_waits_for_the_stream_window() -> None:
    client = FakeClient()
    client.send(frames.settings([(frames.INITIAL_WINDOW_SIZE, 3)]))
    got = client.send(client.call(1, b"abcdef"))
    assert [(f.kind, f.payload) for f in got[1:]] == [(frames.DATA, b"\0\0\0")]
    assert [f.payload for f in client.send(frames.window_update(1, 4))] == [b"\0\x06ab"]
    got = client.send(frames.settings([(frames.INITIAL_WINDOW_SIZE, 100)]))
    # A client may enforce its old settings until it has the ACK.
    assert [f.kind for f in got] == [frames.SETTINGS, frames.DATA, frames.HEADERS]
    assert got[1].payload == b"cdef"
    assert client.connection.sender.queued == 0


def test_small_response_overtakes_a_blocked_response() -> None:
    client = FakeClient()
    client.send(frames.settings([(frames.INITIAL_WINDOW_SIZE, 10)]))
    got = client.send(client.call(1, b"x" * 100), client.call(3, b"ok"))
    assert client.responses(got)[3][1]["grpc-status"] == "0"


def test_streams_share_the_connection_window() -> None:
    client = FakeClient()
    body = b"z" * 60_000
    client.send(frames.settings([(frames.INITIAL_WINDOW_SIZE, 1 << 30)]))
    got = client.send(client.headers(1), data(1, grpc_message(body), end=True))
    got += client.send(client.headers(3), data(3, grpc_message(body), end=True))
    sent = [f for f in got if f.kind == frames.DATA]
    assert sum(len(f.payload) for f in sent) == frames.DEFAULT_WINDOW
    got += client.send(frames.window_update(0, 1 << 20))
    responses = client.responses(got)
    assert [len(responses[sid][0]) for sid in (1, 3)] == [60_005, 60_005]
    assert [responses[sid][1]["grpc-status"] for sid in (1, 3)] == ["0", "0"]
    assert client.connection.sender.queued == 0


@given(
    st.lists(st.integers(0, 400), min_size=1, max_size=6),
    st.lists(st.tuples(st.integers(0, 6), st.integers(1, 300)), max_size=40),
    st.integers(0, 200),
)
@settings(max_examples=60)
def test_output_respects_the_windows_and_is_delivered_in_full(
    sizes: list[int], updates: list[tuple[int, int]], initial: int
) -> None:
    client = FakeClient()
    windows = {0: frames.DEFAULT_WINDOW}
    client.send(frames.settings([(frames.INITIAL_WINDOW_SIZE, initial)]))
    got = []
    for n, size in enumerate(sizes):
        windows[2 * n + 1] = initial
        got += client.send(client.call(2 * n + 1, bytes([n]) * size))
    sent = dict.fromkeys(windows, 0)

    def check() -> None:
        for f in got:
            if f.kind == frames.DATA:
                sent[f.sid] += len(f.payload)
                sent[0] += len(f.payload)
        assert all(sent[sid] <= windows[sid] for sid in windows)

    check()
    bodies = client.responses(got)
    for n, increment in [*updates, *((k, 1000) for k in range(len(sizes)))]:
        sid = 2 * n + 1
        if n >= len(sizes):
            continue
        windows[sid] += increment
        got = client.send(frames.window_update(sid, increment))
        check()
        for key, (body, fields) in client.responses(got).items():
            old = bodies.get(key, (b"", {}))
            bodies[key] = (old[0] + body, {**old[1], **fields})
    for n, size in enumerate(sizes):
        body, fields = bodies[2 * n + 1]
        assert body == grpc_message(bytes([n]) * size)
        assert fields["grpc-status"] == "0"


def test_long_messages_get_window_when_their_length_is_known() -> None:
    client = FakeClient()
    message = grpc_message(b"m" * 1_000_000)
    got = client.send(client.headers(1), data(1, message[:16_384]))
    grants = [f for f in got if f.kind == frames.WINDOW_UPDATE and f.sid == 1]
    granted = sum(int.from_bytes(f.payload, "big") for f in grants)
    assert granted == len(message) - Limits().stream_window
    client.send(frames.window_update(0, 1 << 24), frames.window_update(1, 1 << 24))
    got = client.send(data(1, message[16_384:], end=True))
    assert client.responses(got)[1][0] == message
    assert client.connection.windows.buffered == 0


def test_large_messages_over_the_budget_wait_in_order() -> None:
    client = FakeClient(Limits(inbound_grants=1_000_000))
    start = grpc_message(b"m" * 900_000)[:5]
    client.send(client.headers(1, HOLD), client.headers(3, HOLD), client.headers(5, HOLD))
    assert [f.sid for f in client.send(data(1, start))] == [1]
    assert client.send(data(3, start), data(5, start)) == []
    got = client.send(frames.rst_stream(1, 8))
    assert [f.sid for f in got] == [3]
    got = client.send(frames.rst_stream(3, 8))
    assert [f.sid for f in got] == [5]


def test_connection_window_is_replenished() -> None:
    client = FakeClient(Limits(connection_window=100_000))
    total = 0
    for n in range(20):
        got = client.send(client.call(2 * n + 1, b"x" * 10_000))
        total += sum(
            int.from_bytes(f.payload, "big")
            for f in got
            if f.kind == frames.WINDOW_UPDATE and f.sid == 0
        )
        client.send(frames.window_update(0, 10_005))
    assert total >= 150_000


def test_slow_socket_blocks_response_data() -> None:
    client = FakeClient()
    client.connection.set_socket_ready(False)
    got = client.send(client.call(1, b"abc"))
    assert [f.kind for f in got] == [frames.HEADERS]
    client.connection.set_socket_ready(True)
    assert [f.kind for f in client.run_until_idle()] == [frames.DATA, frames.HEADERS]


# --- refused and cancelled streams


def test_refused_stream_can_be_retried() -> None:
    client = FakeClient(SMALL)
    for sid in (1, 3, 5, 7):
        assert client.send(client.call(sid, b"", HOLD)) == []
    assert resets(client.send(client.call(9, b"", HOLD))) == [(9, ErrorCode.REFUSED_STREAM)]
    client.held[0].reply(b"")
    assert client.run_until_idle()
    assert client.send(client.call(11, b"", HOLD)) == []


def test_early_response_resets_the_request() -> None:
    client = FakeClient()
    got = client.send(client.headers(1, "/no/such"), data(1, b"x" * 100))
    assert client.responses(got)[1][1]["grpc-status"] == "12"
    assert resets(got) == [(1, ErrorCode.NO_ERROR)]


def test_reply_to_a_cancelled_call_is_ignored() -> None:
    client = FakeClient()
    client.send(client.call(1, b"x", HOLD))
    client.send(frames.rst_stream(1, ErrorCode.CANCEL))
    assert not client.held[0].active
    client.held[0].reply(b"late")
    assert client.run_until_idle() == []


# --- graceful shutdown and keepalive


def test_graceful_drain() -> None:
    client = FakeClient()
    client.send(client.call(1, b"x", HOLD))
    client.connection.drain()
    got = client.run_until_idle()
    assert got[0].payload[:4] == frames.MAX_STREAM_ID.to_bytes(4, "big")
    client.send(client.call(3, b"y", HOLD))
    got = client.send(frames.ping(got[1].payload, ack=True))
    assert got[0].payload[:4] == (3).to_bytes(4, "big")
    assert client.send(client.call(5, b"z", HOLD)) == []
    assert not client.connection.finished()
    for call in client.held:
        call.reply(b"bye")
    responses = client.responses(client.run_until_idle())
    assert sorted(responses) == [1, 3]
    assert client.connection.finished()


def test_silent_peer_is_pinged_then_dropped() -> None:
    client = FakeClient()
    connection, start = client.connection, client.loop.now
    assert not connection.timed_out(start + 7199)
    assert not connection.timed_out(start + 7200)
    assert [f.kind for f in client.run_until_idle()] == [frames.PING]
    assert not connection.timed_out(start + 7219)
    assert connection.timed_out(start + 7220)
    connection.receive(frames.ping(b"keepaliv", ack=True), start + 7221)
    assert not connection.timed_out(start + 7222)
