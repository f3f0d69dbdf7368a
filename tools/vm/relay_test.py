"""Tests of the guestfwd relay, with pipes in place of QEMU's connection."""

import socket
import subprocess
import sys
import threading

from tools.vm import relay


def test_bytes_go_both_ways() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listening:

        def respond() -> None:
            connection, _ = listening.accept()
            with connection, connection.makefile("rb") as requests:
                connection.sendall(requests.readline().upper() * 20000)

        server = threading.Thread(target=respond)
        server.start()
        argv = [sys.executable, "-I", "-S", relay.__file__, str(listening.getsockname()[1])]
        done = subprocess.run(argv, input=b"hello\n", capture_output=True, check=True)
        server.join()
    assert done.stdout == b"HELLO\n" * 20000


def test_the_guest_reads_nothing_from_a_server_that_is_gone() -> None:
    with socket.socket() as deaf:
        deaf.bind(("127.0.0.1", 0))
        argv = [sys.executable, "-I", "-S", relay.__file__, str(deaf.getsockname()[1])]
        done = subprocess.run(argv, input=b"hello\n", capture_output=True, check=True)
    assert done.stdout + done.stderr == b""
