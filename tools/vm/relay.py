"""Relay one guest TCP connection to a server on the host's loopback interface.

QEMU's `guestfwd` runs `python relay.py PORT` for each connection to `VmSpec.server`, with the
guest's connection as stdin and stdout. The guest can reach only that port. stderr also goes to the
guest, so a failed connection is closed silently.
"""

import os
import socket
import sys
import threading
from contextlib import suppress

_CHUNK = 1 << 16


def relay(port: int) -> None:
    """Copy data in both directions until the server closes the connection or an error occurs."""
    with suppress(OSError), socket.create_connection(("127.0.0.1", port)) as server:
        threading.Thread(target=_forward_stdin, args=(server,), daemon=True).start()
        while data := server.recv(_CHUNK):
            view = memoryview(data)
            while view:
                view = view[os.write(sys.stdout.fileno(), view) :]


def _forward_stdin(server: socket.socket) -> None:
    with suppress(OSError):
        while data := os.read(sys.stdin.fileno(), _CHUNK):
            server.sendall(data)
        server.shutdown(socket.SHUT_WR)


if __name__ == "__main__":
    relay(int(sys.argv[1]))
