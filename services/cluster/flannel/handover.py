"""How flanneld hands the network to fleetd, so that no second Python process stays.

flanneld connects to fleetd's socket, sends its options, and replaces itself with a shell that
copies fleetd's messages to the log. fleetd runs the network for as long as the connection lasts.
If flanneld is stopped, the connection ends, and fleetd stops running the network. If fleetd ends,
the shell becomes flanneld again. The unit's main process stays the same throughout.

If fleetd is not running, flanneld goes on running the network itself. When fleetd starts, it sends
a datagram to flanneld's socket, and flanneld then tries again to connect.
"""

from __future__ import annotations

import fcntl
import json
import os
import socket
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NoReturn

FLEETD_SOCKET = Path("/run/fleet/flannel.sock")
FLANNELD_SOCKET = Path("/run/flannel/flanneld.sock")
RESUMED = "FLANNEL_RESUMED"
"""The variable that is set when the shell becomes flanneld again. It tells flanneld that it only
takes the network back from fleetd, and that the service was not restarted."""

_WAIT = """\
printf flanneld >/proc/self/comm
while IFS= read -r line; do printf '%s\\n' "$line"; done <&3
sleep 1
exec "$0" "$@" 3<&- 4<&-"""
"""The shell's script. It prints what arrives on the socket, descriptor 3, until fleetd closes it.

A second later, it closes the socket and the lock, descriptor 4, and executes flanneld again.
"""
_TIMEOUT_S = 5.0


def bind(path: Path, kind: socket.SocketKind) -> socket.socket:
    """Return a non-blocking socket at a path that only root can use. Raises OSError."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.unlink(missing_ok=True)
    sock = socket.socket(socket.AF_UNIX, kind | socket.SOCK_NONBLOCK)
    try:
        os.fchmod(sock.fileno(), 0o600)  # The file gets the socket's mode.
        sock.bind(os.fspath(path))
    except OSError:
        sock.close()
        raise
    return sock


def knock(path: Path = FLANNELD_SOCKET) -> None:
    """Tell flanneld, if it runs, that fleetd is listening."""
    kind = socket.SOCK_DGRAM | socket.SOCK_NONBLOCK
    with suppress(OSError), socket.socket(socket.AF_UNIX, kind) as sock:
        sock.sendto(b"\n", os.fspath(path))


def connect(path: Path = FLEETD_SOCKET) -> socket.socket | None:
    """Return a connection to fleetd, or None if it is not running."""
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        sock.settimeout(_TIMEOUT_S)
        sock.connect(os.fspath(path))
    except OSError:
        sock.close()
        return None
    sock.setblocking(True)
    return sock


def wait(
    sock: socket.socket, request: Mapping[str, object], lock: int, argv: Sequence[str]
) -> NoReturn:
    """Send flanneld's options to fleetd as `request`, and replace this process with the shell.

    The shell keeps the descriptor `lock` open, so that no second flanneld can start. It executes
    `argv`, which is flanneld's command line, once fleetd has closed the connection.
    """
    with suppress(OSError):  # If fleetd has just ended, the shell notices.
        sock.sendall(json.dumps(request).encode() + b"\n")
    # The script `_WAIT` expects the socket as descriptor 3, and the lock as 4. Both are first
    # copied to 10 or above, because either may have the number 3 or 4 now.
    copies = [fcntl.fcntl(source, fcntl.F_DUPFD_CLOEXEC, 10) for source in (sock.fileno(), lock)]
    for target, source in enumerate(copies, 3):
        os.dup2(source, target)
    os.execve("/bin/sh", ["flanneld", "-c", _WAIT, *argv], {**os.environ, RESUMED: "1"})
