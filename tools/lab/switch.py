"""An Ethernet switch in this process: a frame goes where its destination was seen, or to all."""

from __future__ import annotations

import contextlib
import os
import select
import socket
import threading
from types import TracebackType

_FRAME = 65536
_DESTINATION, _SOURCE = slice(0, 6), slice(6, 12)
_ROOM = 1 << 20


class Switch:
    """Passes frames on until the block is left.

    A port is a socket whose messages are frames. One that nobody reads in time loses some, as on
    any wire.
    """

    def __init__(self) -> None:
        self._ports: list[socket.socket] = []
        self._news = os.eventfd(0, os.EFD_CLOEXEC)
        self._ends = False
        self._plugging = threading.Lock()
        self._thread = threading.Thread(target=self._relay, name="switch", daemon=True)

    def __enter__(self) -> Switch:
        self._thread.start()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._ends = True
        os.eventfd_write(self._news, 1)
        self._thread.join()
        os.close(self._news)
        for port in self._ports:
            port.close()

    def plug(self) -> socket.socket:
        """The system's end of a new port; the caller closes it."""
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM)
        ours.setblocking(False)
        for end in (ours, theirs):
            end.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, _ROOM)
        with self._plugging:
            self._ports = [*self._ports, ours]
        os.eventfd_write(self._news, 1)
        return theirs

    def _relay(self) -> None:
        seen_at: dict[bytes, socket.socket] = {}
        while not self._ends:
            ports = self._ports
            for source in select.select([self._news, *ports], [], [])[0]:
                if source == self._news:
                    os.eventfd_read(self._news)
                    continue
                # Ports stay when their system has ended, and lose what is sent there.
                with contextlib.suppress(OSError):
                    frame = source.recv(_FRAME)
                    seen_at[frame[_SOURCE]] = source
                    known = seen_at.get(frame[_DESTINATION])
                    for port in (known,) if known else ports:
                        if port is not source:
                            with contextlib.suppress(OSError):
                                port.send(frame)
