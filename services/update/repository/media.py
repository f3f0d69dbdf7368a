"""Let the agent read a directory that only its caller can see.

The agent has no capabilities and no view of /home or /tmp, and a stick is often mounted for one
user only. So `strakectl update --from DIRECTORY` opens each file, and passes the descriptor over a
socket. A request is a path relative to the directory. The reply is an error number, or 0.
"""

from __future__ import annotations

import errno
import os
import socket
import tempfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

_SOCKETS = Path("/run")
_PATH_MAX = 4096
_TIMEOUT_S = 120.0


@contextmanager
def served(directory: Path, sockets: Path = _SOCKETS) -> Iterator[str]:
    """Open files below `directory` on request, and yield the path of the socket."""
    with (
        tempfile.TemporaryDirectory(prefix="update-media.", dir=sockets) as private,
        socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener,
    ):
        address = f"{private}/socket"
        listener.bind(address)
        listener.listen()
        threading.Thread(target=_serve, args=(listener, directory), daemon=True).start()
        try:
            yield address
        finally:
            listener.shutdown(socket.SHUT_RDWR)


def open_through(address: str, relative: str) -> int:
    """Return a descriptor for a file of the directory that is served at `address`.

    Raises:
        OSError: the file cannot be opened, or the caller has gone.
    """
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as connection:
        connection.settimeout(_TIMEOUT_S)
        try:
            connection.connect(address)
            connection.send(os.fsencode(relative))
            reply, descriptors, _, _ = socket.recv_fds(
                connection, bufsize=16, maxfds=1, flags=socket.MSG_CMSG_CLOEXEC
            )
        except TimeoutError:
            raise OSError(errno.EIO, "the medium does not respond") from None
        except OSError:
            reply = b""
            descriptors = []
    if descriptors:
        return descriptors[0]
    if code := int(reply or 0):
        raise OSError(code, os.strerror(code))
    raise OSError(errno.ECANCELED, "the command that reads the directory was interrupted")


def _serve(listener: socket.socket, directory: Path) -> None:
    with suppress(OSError):  # the listener was shut down
        while True:
            connection, _ = listener.accept()
            with connection, suppress(OSError):
                _answer(connection, directory)


def _answer(connection: socket.socket, directory: Path) -> None:
    path = Path(os.path.realpath(directory / os.fsdecode(connection.recv(_PATH_MAX))))
    try:
        # A link on the medium must not make root open a device or a private file.
        if not path.is_relative_to(os.path.realpath(directory)):
            raise OSError(errno.EXDEV, "")
        if path.exists() and not path.is_file():
            raise OSError(errno.EINVAL, "")
        descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_NOFOLLOW)
    except OSError as error:
        connection.send(str(error.errno).encode())
        return
    try:
        socket.send_fds(connection, [b"0"], [descriptor])
    finally:
        os.close(descriptor)
