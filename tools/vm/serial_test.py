import socket
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tools.vm.errors import VmEnded, VmTimeout
from tools.vm.serial import Serial, wait_deadline


@pytest.fixture
def pair() -> Iterator[tuple[Serial, socket.socket]]:
    ours, theirs = socket.socketpair()
    serial = Serial(ours, time.monotonic())
    with theirs:
        yield serial, theirs
        serial.close()


Pair = tuple[Serial, socket.socket]


def test_a_line_is_found(pair: Pair) -> None:
    serial, guest = pair
    guest.sendall(b"one\ntwo 42\nthree\n")
    match = serial.wait_for(r"two \d+", 60)
    assert (match.pattern, match.line.text) == (r"two \d+", "two 42")
    assert match.line.at >= 0


def test_a_prompt_is_found_before_its_line_ends(pair: Pair) -> None:
    serial, guest = pair
    guest.sendall(b"\x1b[0mstrake login: ")
    assert serial.wait_for("login:", 60).line.text == "strake login:"


def test_the_tail_of_a_firmware_screen_is_short(pair):
    serial, guest = pair
    guest.sendall(b"-" * 30_000 + b"Reboot")
    serial.wait_for("Reboot", 60)
    assert serial.tail.endswith("Reboot")
    assert len(serial.tail) < 2000


def test_matching_pattern_is_returned(pair: Pair) -> None:
    serial, guest = pair
    guest.sendall(b"Kernel panic - not syncing\n")
    assert serial.wait_for(["login:", "Kernel panic"], 60).pattern == "Kernel panic"


def test_mark_skips_earlier_lines(pair: Pair) -> None:
    serial, guest = pair
    guest.sendall(b"login:\n")
    serial.wait_for("login:", 60)
    mark = serial.mark()
    with pytest.raises(VmTimeout):
        serial.wait_for("login:", 0, since=mark)
    guest.sendall(b"login:\n")
    serial.wait_for("login:", 10, since=mark)


def test_mark_skips_the_pending_prompt(pair: Pair) -> None:
    serial, guest = pair
    guest.sendall(b"up\nlogin: ")
    serial.wait_for("login:", 60)
    mark = serial.mark()
    guest.sendall(b"\r\nnext\n")
    serial.wait_for("next", 10, since=mark)
    with pytest.raises(VmTimeout):
        serial.wait_for("login:", 0, since=mark)


def test_a_timeout_shows_the_end_of_the_log(pair: Pair) -> None:
    serial, guest = pair
    guest.sendall(b"stuck here\n")
    serial.wait_for("stuck", 60)
    with pytest.raises(
        VmTimeout, match="“panic” in 0 s, and was silent for the last 0 s"
    ) as caught:
        serial.wait_for(["login:", "panic"], 0)
    assert "stuck here" in caught.value.hint


@pytest.mark.parametrize(
    ("last_output", "end"),
    [
        pytest.param(100, 160, id="silent from the start"),
        pytest.param(130, 190, id="output extends the deadline"),
        pytest.param(270, 280, id="up to a limit"),
    ],
)
def test_wait_deadline(last_output: float, end: float) -> None:
    assert wait_deadline(100, last_output, 60) == end


def test_closed_console_raises_immediately(pair: Pair) -> None:
    serial, guest = pair
    guest.sendall(b"half")
    guest.close()
    with pytest.raises(VmEnded):
        serial.wait_for("login:", 60)
    assert serial.text == "half"


def test_typing_reaches_the_guest(pair: Pair) -> None:
    serial, guest = pair
    serial.write(b"root\n")
    assert guest.recv(16) == b"root\n"


def test_writing_to_a_closed_console_raises(pair: Pair) -> None:
    serial, guest = pair
    guest.close()
    with pytest.raises(VmEnded):
        serial.wait_for("x", 60)
    with pytest.raises(VmEnded):
        serial.write(b"x")


def test_lines_go_to_the_log_and_bytes_to_the_tap(tmp_path: Path) -> None:
    ours, theirs = socket.socketpair()
    raw: list[bytes] = []
    serial = Serial(ours, time.monotonic(), tmp_path / "log", raw.append)
    theirs.sendall(b"\x1b[1ma\r\n")
    theirs.close()
    with pytest.raises(VmEnded):
        serial.wait_for("b", 60)
    serial.close()
    assert (tmp_path / "log").read_text().split() == [f"{serial.lines[0].at:.3f}", "a"]
    assert b"".join(raw) == b"\x1b[1ma\r\n"
