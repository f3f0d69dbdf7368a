"""`gear dial-stdio`, which the ssh transport runs on the host."""

from __future__ import annotations

import os
import socket
import threading
from argparse import Namespace
from contextlib import suppress

from services.containers.api.errors import Forbidden, Unreachable
from services.containers.client import Client
from services.containers.client.ssh import READY
from services.containers.client.transports import connect_unix

_BUFFER_BYTES = 256 * 1024


def dial_stdio(args: Namespace, client: Client) -> None:
    """Connect standard input and output to the API's Unix socket.

    The server runs the jobs, so they finish even if the ssh connection breaks.
    """
    with _connect() as connection, open(1, "wb", closefd=False) as output:
        threading.Thread(target=_forward_input, args=[connection], daemon=True).start()
        data = READY
        with suppress(ConnectionError):
            while data:
                output.write(data)
                output.flush()
                data = connection.recv(_BUFFER_BYTES)


def _connect() -> socket.socket:
    try:
        return connect_unix()
    except Forbidden as error:
        error.hint = "log in as root, or add the user to the group docker"
        raise
    except Unreachable:
        if os.geteuid() != 0:
            raise
    from services.containers.daemon import activation

    activation.enable_unix_socket()
    return connect_unix()


def _forward_input(connection: socket.socket) -> None:
    # The connection is shut down only when the input ends. If the server just stops reading, its
    # answer may still be on the way.
    with suppress(OSError):
        while data := os.read(0, _BUFFER_BYTES):
            connection.sendall(data)
        connection.shutdown(socket.SHUT_RDWR)
