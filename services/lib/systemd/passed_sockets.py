"""The sockets that systemd passes to a service: from socket units, and from its descriptor store.

See sd_listen_fds(3), and `FileDescriptorStoreMax=` in systemd.service(5).
"""

from __future__ import annotations

import os
import socket
from array import array
from collections.abc import Callable
from functools import cache
from itertools import zip_longest

STORED = "stored-"
"""The prefix that tells the names of stored sockets from those of socket units."""
_FIRST_DESCRIPTOR = 3


@cache
def _remaining() -> dict[int, str]:
    """Return the names by descriptor. The result is cached, and `take` removes entries from it."""
    count = os.environ.pop("LISTEN_FDS", "0")
    names = os.environ.pop("LISTEN_FDNAMES", "")
    if os.environ.pop("LISTEN_PID", "") != str(os.getpid()):
        return {}
    descriptors = range(_FIRST_DESCRIPTOR, _FIRST_DESCRIPTOR + int(count))
    pairs = zip_longest(descriptors, names.split(":")[: len(descriptors)])
    return {descriptor: name or "" for descriptor, name in pairs}


def take(wanted: Callable[[str], bool]) -> list[socket.socket]:
    """Return the passed sockets whose names are `wanted`. Each is returned only once."""
    remaining = _remaining()
    sockets = []
    for descriptor in [descriptor for descriptor, name in remaining.items() if wanted(name)]:
        del remaining[descriptor]
        os.set_inheritable(descriptor, False)
        sockets.append(socket.socket(fileno=descriptor))
    return sockets


def store(name: str, sock: socket.socket) -> None:
    """Ask systemd to pass a socket to the service's next process. Raises OSError."""
    if path := os.environ.get("NOTIFY_SOCKET", ""):
        rights = socket.SOL_SOCKET, socket.SCM_RIGHTS, array("i", [sock.fileno()])
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notify:
            message = f"FDSTORE=1\nFDNAME={name}".encode()
            address = f"\0{path[1:]}" if path.startswith("@") else path
            notify.sendmsg([message], [rights], 0, address)
