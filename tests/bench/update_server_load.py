"""Update checks as load. It shares the CPUs with the server, so it parses as little as it can."""

import asyncio
import hashlib
import re
import ssl
import time
from collections.abc import Iterator
from dataclasses import dataclass, field

from services.lib import omaha
from services.lib.errors import StrakeError
from services.lib.omaha import Event, EventKind

APP_ID = "0b5e4c1a-0000-4000-8000-000000000001"
GROUP = "fleet"
OLD = "1.0.0"
NEW = "2.0.0"

_MARK = "m" * 32
"""Stands for the machine's ID in the prepared requests."""
_LENGTH = re.compile(rb"content-length: (\d+)", re.I)
_UPDATE = (EventKind.DOWNLOADING, EventKind.DOWNLOADED, EventKind.INSTALLED, EventKind.COMPLETE)
_STEP_S = 0.5
"""The time between two reports of a machine that updates."""
_MAX_CONNECTIONS = 512

_Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class LoadError(StrakeError):
    """The server did not answer a request correctly."""


@dataclass(slots=True)
class Machines:
    """Numbered machines. One that is offered the update reports its steps, and then runs it."""

    port: int
    tls: ssl.SSLContext | None = None
    keep_alive: bool = True
    updated: set[int] = field(default_factory=set)
    prefix: str = ""
    """The path below which a proxy serves the server."""
    _idle: list[_Streams] = field(default_factory=list)
    _slots: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(_MAX_CONNECTIONS))

    async def flood(self, numbers: Iterator[int], clients: int, seconds: float) -> int:
        """Check as fast as the server answers, until time or numbers run out. Return the count."""
        deadline = time.monotonic() + seconds
        done = 0

        async def client(tasks: asyncio.TaskGroup) -> None:
            nonlocal done
            while time.monotonic() < deadline and (number := next(numbers, None)) is not None:
                if await self._check(number):
                    tasks.create_task(self._update(number, deadline))
                done += 1

        async with asyncio.TaskGroup() as tasks:
            for _ in range(clients):
                tasks.create_task(client(tasks))
        self._close()
        return done

    async def pace(self, numbers: Iterator[int], rate: int, seconds: float) -> list[float]:
        """Check `rate` times a second, and return the sorted latencies.

        A latency counts from the time at which the check was due, so a stall cannot hide.
        """
        start = time.monotonic()
        latencies: list[float] = []

        async def check(number: int, due: float) -> None:
            offered = await self._check(number)
            latencies.append(time.monotonic() - due)
            if offered:
                await self._update(number, start + seconds)

        async with asyncio.TaskGroup() as tasks:
            for index in range(int(rate * seconds)):
                due = start + index / rate
                if (early := due - time.monotonic()) > 0:
                    await asyncio.sleep(early)
                tasks.create_task(check(next(numbers), due))
        self._close()
        return sorted(latencies)

    async def _check(self, number: int) -> bool:
        """Return whether the machine is offered the update."""
        body = await self._post(_CHECKS[number in self.updated], number)
        if b"<updatecheck" not in body:
            raise LoadError(f"the response has no update check: {body!r}")
        return b"<manifest" in body

    async def _update(self, number: int, deadline: float) -> None:
        for report in _REPORTS:
            await asyncio.sleep(max(0, min(_STEP_S, deadline - time.monotonic())))
            await self._post(report, number)
        self.updated.add(number)

    async def _post(self, template: bytes, number: int) -> bytes:
        machine_id = hashlib.sha256(b"%d" % number).hexdigest()[:32]
        template = template.replace(b"POST ", f"POST {self.prefix}".encode(), 1)
        async with self._slots:
            reader, writer = self._idle.pop() if self._idle else await self._connect()
            if reader.at_eof():
                writer.close()
                reader, writer = await self._connect()
            try:
                writer.write(template.replace(_MARK.encode(), machine_id.encode()))
                head = await reader.readuntil(b"\r\n\r\n")
                if not head.startswith(b"HTTP/1.1 200") or not (length := _LENGTH.search(head)):
                    raise LoadError(f"the server answered {head.splitlines()[0].decode()}")
                body = await reader.readexactly(int(length[1]))
            except BaseException:
                writer.close()
                raise
            if self.keep_alive:
                self._idle.append((reader, writer))
            else:
                writer.close()
        return body

    async def _connect(self) -> _Streams:
        return await asyncio.open_connection("127.0.0.1", self.port, ssl=self.tls)

    def _close(self) -> None:
        while self._idle:
            self._idle.pop()[1].close()


def _request(version: str, *events: Event) -> bytes:
    app = omaha.AppRequest(
        APP_ID,
        version,
        GROUP,
        _MARK,
        alias=_MARK,
        ping=True,
        update_check=not events,
        events=events,
    )
    body = omaha.render_request(omaha.Request((app,)))
    head = f"POST {omaha.UPDATE_PATH}/ HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: {len(body)}"
    return f"{head}\r\nContent-Type: {omaha.CONTENT_TYPE}\r\n\r\n".encode() + body


_CHECKS = (_request(OLD), _request(NEW))
_REPORTS = tuple(
    _request(NEW if kind is EventKind.COMPLETE else OLD, Event.of(kind, NEW, previous_version=OLD))
    for kind in _UPDATE
)
