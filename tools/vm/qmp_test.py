import json
import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from tools.vm.errors import QmpError, VmEnded, VmTimeout
from tools.vm.qmp import Qmp

GREETING = {"QMP": {"version": {"qemu": {"major": 10, "minor": 0, "micro": 8}}}}
Handler = Callable[[str, dict[str, Any]], list[dict[str, Any]]]


def event(name: str, **data: Any) -> dict[str, Any]:
    return {
        "event": name,
        "data": data,
        "timestamp": {"seconds": 5, "microseconds": 500000},
    }


@contextmanager
def fake_qemu(handler: Handler, greeting: Any = GREETING) -> Iterator[Qmp]:
    """Yield a client of a scripted monitor. Messages without an `event` key become responses."""
    ours, theirs = socket.socketpair()

    def serve() -> None:
        with theirs, theirs.makefile("rwb") as stream:

            def send(message: Any) -> None:
                stream.write(json.dumps(message).encode() + b"\r\n")
                stream.flush()

            send(greeting)
            for line in stream:
                request = json.loads(line)
                if request["execute"] == "qmp_capabilities":
                    send({"return": {}, "id": request["id"]})
                    continue
                for message in handler(request["execute"], request.get("arguments", {})):
                    if message == {"close": True}:
                        return
                    send(message if "event" in message else {**message, "id": request["id"]})

    thread = threading.Thread(target=serve)
    thread.start()
    qmp = Qmp(ours, timeout=60)
    try:
        yield qmp
    finally:
        qmp.close()
        thread.join()


def respond(*messages: dict[str, Any]) -> Handler:
    return lambda _command, _arguments: list(messages)


def test_handshake_gives_the_version() -> None:
    with fake_qemu(respond()) as qmp:
        assert qmp.handshake() == "10.0.8"


def test_the_disk_that_was_used_last_gives_the_idle_time() -> None:
    disks = [{"stats": {"idle_time_ns": 9e9}}, {"stats": {}}, {"stats": {"idle_time_ns": 2e9}}]
    with fake_qemu(respond({"return": disks})) as qmp:
        qmp.handshake()
        assert qmp.disk_idle_seconds() == 2
    with fake_qemu(respond({"return": [{"stats": {}}]})) as qmp:
        qmp.handshake()
        assert qmp.disk_idle_seconds() == float("inf")


def test_peer_without_a_greeting_is_rejected() -> None:
    with fake_qemu(respond(), greeting={"hello": 1}) as qmp, pytest.raises(QmpError, match="greet"):
        qmp.handshake()


def test_results_are_returned_and_arguments_sent() -> None:
    seen: list[tuple[str, dict[str, Any]]] = []

    def handler(command: str, arguments: dict[str, Any]) -> list[dict[str, Any]]:
        seen.append((command, arguments))
        return [{"return": {"status": "running"}}]

    with fake_qemu(handler) as qmp:
        qmp.handshake()
        assert qmp.execute("query-status") == {"status": "running"}
        qmp.execute("x", {"a": 1})
    assert seen == [("query-status", {}), ("x", {"a": 1})]


def test_refusal_names_the_command() -> None:
    refusal = {"error": {"class": "GenericError", "desc": "no such device"}}
    with fake_qemu(respond(refusal)) as qmp:
        qmp.handshake()
        with pytest.raises(QmpError, match="refused eject: no such device"):
            qmp.execute("eject")


def test_events_are_queued() -> None:
    handler = respond(event("RESET", guest=True), {"return": {}}, event("SHUTDOWN"))
    with fake_qemu(handler) as qmp:
        qmp.handshake()
        qmp.execute("x")
        found = qmp.wait_event("SHUTDOWN", 10)
        assert (found.name, found.at) == ("SHUTDOWN", 5.5)
        assert [(e.name, e.data) for e in qmp.events()] == [("RESET", {"guest": True})]
        assert qmp.events() == []


def test_closed_connection_raises() -> None:
    with fake_qemu(respond({"close": True})) as qmp:
        qmp.handshake()
        with pytest.raises(VmEnded):
            qmp.execute("x")
        assert qmp.events() == []


def test_silence_is_a_timeout() -> None:
    with fake_qemu(respond()) as qmp:
        qmp.handshake()
        with pytest.raises(VmTimeout, match="no RESET event within 0 s"):
            qmp.wait_event("RESET", 0)


@pytest.mark.parametrize("line", [b"nonsense\n", b"[1]\n"], ids=["no-json", "no-object"])
def test_invalid_messages_are_rejected(line: bytes) -> None:
    ours, theirs = socket.socketpair()
    with ours, theirs:
        theirs.sendall(line)
        with pytest.raises(QmpError, match="sent invalid JSON"):
            Qmp(ours, timeout=60).handshake()
