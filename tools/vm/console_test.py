import os
import subprocess
import sys
from types import SimpleNamespace
from typing import Any

import pytest

from tools.vm.console import DETACH_KEY, Screen, attach, split_detach
from tools.vm.errors import VmEnded


class FakeConsole:
    def __init__(self, ended: bool = False) -> None:
        self.data = b""
        self.ended = ended

    def write(self, data: bytes) -> None:
        if self.ended:
            raise VmEnded("gone")
        self.data += data


def run(keys: bytes, process: subprocess.Popen[bytes], console: FakeConsole) -> bool:
    reader, writer = os.pipe()
    os.write(writer, keys)
    os.close(writer)
    machine: Any = SimpleNamespace(pid=process.pid, console=console)
    try:
        with Screen() as screen:
            return attach(machine, screen, reader)
    finally:
        os.close(reader)
        process.kill()
        process.wait()


def sleeper() -> subprocess.Popen[bytes]:
    return subprocess.Popen([sys.executable, "-ISc", "import signal; signal.pause()"])


def test_keys_are_forwarded_until_detach() -> None:
    console = FakeConsole()
    assert run(b"ls\r" + DETACH_KEY + b"lost", sleeper(), console) is False
    assert console.data == b"ls\r"


def test_attach_returns_when_the_machine_stops() -> None:
    process = subprocess.Popen([sys.executable, "-ISc", ""])
    assert run(b"", process, FakeConsole()) is True


def test_attach_returns_when_the_console_closes() -> None:
    assert run(b"x", sleeper(), FakeConsole(ended=True)) is True


def test_console_output_is_written() -> None:
    reader, writer = os.pipe()
    with Screen(writer) as screen:
        screen.show(b"login: ")
        screen.check()
    os.close(writer)
    with open(reader, "rb") as shown:
        assert shown.read() == b"login: "


def test_attach_raises_on_a_broken_output_pipe() -> None:
    gone, writer = os.pipe()
    os.close(gone)
    silent, keyboard = os.pipe()
    process = sleeper()
    machine: Any = SimpleNamespace(pid=process.pid, console=FakeConsole())
    try:
        with Screen(writer) as screen:
            screen.show(b"x")
            screen.show(b"the machine goes on meanwhile")
            with pytest.raises(BrokenPipeError):
                attach(machine, screen, silent)
    finally:
        process.kill()
        process.wait()
        for end in (writer, silent, keyboard):
            os.close(end)


def test_terminal_closed_while_attached() -> None:
    window, keyboard = os.openpty()

    class Closing(Screen):
        def check(self) -> None:
            os.close(window)

    process = subprocess.Popen([sys.executable, "-ISc", ""])
    machine: Any = SimpleNamespace(pid=process.pid, console=FakeConsole())
    try:
        with Closing() as screen:
            assert attach(machine, screen, keyboard) is True
    finally:
        process.wait()
        os.close(keyboard)


@pytest.mark.parametrize(
    ("keys", "typed", "detach"),
    [(b"abc", b"abc", False), (DETACH_KEY, b"", True), (b"\x03", b"\x03", False)],
    ids=["text", "detach", "interrupt-goes-to-the-guest"],
)
def test_keys(keys: bytes, typed: bytes, detach: bool) -> None:
    assert split_detach(keys) == (typed, detach)
