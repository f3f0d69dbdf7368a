"""A userspace learning Ethernet switch. Frames for unknown destinations are flooded."""

import contextlib
import os
import select
import socket
import threading

_MAX_FRAME_BYTES = 65536
_DESTINATION = slice(0, 6)
_SOURCE = slice(6, 12)
_SEND_BUFFER_BYTES = 1 << 20


class Switch:
    """A context manager that forwards frames between its ports in a background thread.

    Each port is a datagram socket. If a port's reader falls behind, frames for it are dropped.
    """

    def __init__(self) -> None:
        self._ports: list[socket.socket] = []
        self._wakeup_fd = os.eventfd(0, os.EFD_CLOEXEC)
        self._stopping = False
        self._ports_lock = threading.Lock()
        self._thread = threading.Thread(target=self._relay, name="switch", daemon=True)

    def __enter__(self) -> Switch:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stopping = True
        os.eventfd_write(self._wakeup_fd, 1)
        self._thread.join()
        os.close(self._wakeup_fd)
        for port in self._ports:
            port.close()

    def add_port(self) -> socket.socket:
        """Add a port and return the system's end of it. The caller must close the socket."""
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM)
        ours.setblocking(False)
        for end in (ours, theirs):
            end.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, _SEND_BUFFER_BYTES)
        with self._ports_lock:
            self._ports = [*self._ports, ours]
        os.eventfd_write(self._wakeup_fd, 1)
        return theirs

    def _relay(self) -> None:
        mac_table: dict[bytes, socket.socket] = {}
        while not self._stopping:
            sources: list[int | socket.socket] = [self._wakeup_fd, *self._ports]
            for source in select.select(sources, [], [])[0]:
                if isinstance(source, int):
                    os.eventfd_read(self._wakeup_fd)
                    continue
                # A port is not removed when its system stops. Frames sent to it are dropped.
                with contextlib.suppress(OSError):
                    self._forward(source, mac_table)

    def _forward(self, source: socket.socket, mac_table: dict[bytes, socket.socket]) -> None:
        frame = source.recv(_MAX_FRAME_BYTES)
        mac_table[frame[_SOURCE]] = source
        known = mac_table.get(frame[_DESTINATION])
        for port in (known,) if known else self._ports:
            if port is not source:
                with contextlib.suppress(OSError):
                    port.send(frame)
