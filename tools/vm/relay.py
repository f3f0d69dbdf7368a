"""One connection of a guest to one server on this machine's loopback.

QEMU starts this for each connection to an address of `VmSpec.servers`, with the guest's end as
standard input and output: `python relay.py PORT`. The guest reaches that port and no other.
Standard error leads to the guest as well, so a connection that fails is closed without a word.
"""

from __future__ import annotations

import os
import socket
import sys
import threading
from contextlib import suppress

_CHUNK = 1 << 16


def relay(port: int) -> None:
    """Carry bytes both ways until one side is done."""
    with suppress(OSError), socket.create_connection(("127.0.0.1", port)) as server:
        threading.Thread(target=_ask, args=(server,), daemon=True).start()
        while answer := server.recv(_CHUNK):
            view = memoryview(answer)
            while view:
                view = view[os.write(sys.stdout.fileno(), view) :]


def _ask(server: socket.socket) -> None:
    with suppress(OSError):
        while question := os.read(sys.stdin.fileno(), _CHUNK):
            server.sendall(question)
        server.shutdown(socket.SHUT_WR)


if __name__ == "__main__":
    relay(int(sys.argv[1]))
