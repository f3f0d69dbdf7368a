import socket
import threading
from contextlib import ExitStack
from pathlib import Path
from unittest.mock import Mock

import pytest

from services.lib.proc import run
from tools.vm.spec import Accel
from tools.vm.ssh import Login, wait_for_banner

LOGIN = Login(2222, Path("/k"))


def test_ssh_arguments() -> None:
    args = LOGIN.arguments()
    assert args[:2] == ("-F", "/dev/null")
    assert args[-3:] == ("-p", "2222", "core@127.0.0.1")
    assert 'IdentityFile="/k"' in args
    assert "-t" not in args


def test_openssh_accepts_a_key_in_a_directory_with_any_name() -> None:
    login = Login(2222, Path('/my "own" cache\\/100%/key'))
    settings = run(["ssh", "-G", *login.arguments()]).text.splitlines()
    assert 'identityfile /my "own" cache\\/100%%/key' in settings


def test_a_command_comes_last_and_a_terminal_when_asked() -> None:
    args = LOGIN.arguments(("uname", "-r"), terminal=True)
    assert args[-3:] == ("core@127.0.0.1", "uname", "-r")
    assert "-t" in args


def test_keepalive_outlasts_the_command_timeout() -> None:
    options = dict(word.split("=") for word in LOGIN.arguments() if "=" in word)
    idle_timeout = int(options["ServerAliveInterval"]) * int(options["ServerAliveCountMax"])
    assert min(idle_timeout, int(options["ConnectTimeout"])) >= Accel.TCG.scale_timeout(60)


@pytest.fixture
def server() -> socket.socket:
    return socket.create_server(("127.0.0.1", 0))


def test_waits_for_the_ssh_banner(server: socket.socket) -> None:
    def greet() -> None:
        for args in (b"", b"SSH-2.0-test\r\n"):
            connection, _ = server.accept()
            with connection:
                connection.sendall(args)

    with server:
        thread = threading.Thread(target=greet)
        thread.start()
        assert wait_for_banner(server.getsockname()[1], 60)
        thread.join()


@pytest.mark.parametrize("answered", [0, 2], ids=["slow-guest", "lost-connections"])
def test_a_banner_counts_on_any_connection(server, monkeypatch, answered):
    def greet():
        with ExitStack() as stack:
            connections = [stack.enter_context(server.accept()[0]) for _ in range(3)]
            connections[answered].sendall(b"SSH-2.0-test\r\n")

    monkeypatch.setattr("tools.vm.ssh._BANNER_S", 0.2)
    with server:
        thread = threading.Thread(target=greet)
        thread.start()
        assert wait_for_banner(server.getsockname()[1], 20)
        thread.join()


def test_few_connections_queue_while_sshd_starts(server, monkeypatch):
    connect = Mock(wraps=socket.create_connection)
    monkeypatch.setattr(socket, "create_connection", connect)
    monkeypatch.setattr("tools.vm.ssh._BANNER_S", 0.02)
    monkeypatch.setattr("tools.vm.ssh._POLL_S", 0.001)
    with server:
        assert not wait_for_banner(server.getsockname()[1], 1)
    assert connect.call_count < 10


def test_closed_port(server: socket.socket) -> None:
    port = server.getsockname()[1]
    server.close()
    assert not wait_for_banner(port, 0)
