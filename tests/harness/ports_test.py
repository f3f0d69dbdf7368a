import socket
import subprocess
import sys

from tests.harness import ports


def test_no_port_is_reserved_twice() -> None:
    given = ports.reserve(200)
    assert len(set(given)) == 200


def test_ports_can_be_listened_on() -> None:
    for port in ports.reserve(3):
        with socket.create_server(("127.0.0.1", port)):
            pass


def test_a_port_in_use_is_skipped() -> None:
    (port,) = ports.reserve()
    with socket.create_server(("127.0.0.1", port + 1)):
        assert port + 1 not in ports.reserve(50)


def test_another_process_gets_different_ports() -> None:
    mine = set(ports.reserve(5))
    script = (
        "import itertools; from tests.harness import ports;"
        f"ports._next = itertools.count({min(mine)} - ports._FIRST);"
        "print(*ports.reserve(5))"
    )
    result = subprocess.run(
        [sys.executable, "-c", script],
        check=True,
        capture_output=True,
        text=True,
        env={"PYTHONPATH": ":".join(filter(None, sys.path))},
    )
    theirs = {int(word) for word in result.stdout.split()}
    assert len(theirs) == 5 and not theirs & mine
