"""Run simulated machines against an update server, over a pool of persistent connections."""

from __future__ import annotations

import asyncio
import ssl
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from http import HTTPStatus
from urllib.parse import quote, urlsplit

from services.lib import omaha
from services.lib.errors import StrakeError
from services.lib.http import http1
from services.lib.http.tls import client_context
from services.lib.runtime import tasks
from services.update_server.model import Reason
from services.update_server.simulate.machine import SimulatedMachine

_CONNECTIONS = 32
_TIMEOUT_S = 30
_RETRY_S = 2
_MAX_RETRY_S = 60


class SimulationError(StrakeError):
    """The server cannot be reached, or refuses the machines."""


class _TransientError(SimulationError):
    """A request failed, and is worth sending again after `retry_s` seconds."""

    retry_s = _RETRY_S


@dataclass(frozen=True, slots=True)
class Target:
    """An update server: its base URL or Omaha URL, and a machine credential if it needs one."""

    url: str
    token: str = field(default="", repr=False)
    tls: ssl.SSLContext | None = None
    on_demand: bool = False


class Fleet:
    """Machines that send each request again until the server has answered it.

    Attributes:
        checks: the number of answered update checks.
        events: the number of acknowledged events of each kind.
        retries: the number of failed requests, by cause.
    """

    def __init__(
        self,
        target: Target,
        machines: Sequence[SimulatedMachine],
        on_event: Callable[[SimulatedMachine, omaha.Event], None] = lambda *_: None,
        on_trouble: Callable[[str], None] = lambda _: None,
    ) -> None:
        """`on_trouble` is called once for each cause of failed requests."""
        self.machines = machines
        self.checks = 0
        self.events: Counter[str] = Counter()
        self.retries: Counter[str] = Counter()
        self._client = _Client(target)
        self._on_event = on_event
        self._on_trouble = on_trouble

    async def run(self, duration_s: float | None = None) -> None:
        """Run for `duration_s` seconds, or until cancelled.

        Raises:
            SimulationError: the server refuses the machines, or has never answered.
        """
        try:
            async with tasks.running(*map(self._play, self.machines)) as playing:
                done, _ = await asyncio.wait(
                    playing, timeout=duration_s, return_when=asyncio.FIRST_EXCEPTION
                )
            for task in done:
                task.result()
        finally:
            self._client.close()

    async def _play(self, machine: SimulatedMachine) -> None:
        life = machine.live()
        answer = None
        with suppress(StopIteration):
            while True:
                step = life.send(answer)
                answer = None
                if isinstance(step, omaha.AppRequest):
                    answer = await self._deliver(machine, step)
                else:
                    await asyncio.sleep(step)

    async def _deliver(
        self, machine: SimulatedMachine, app: omaha.AppRequest
    ) -> omaha.UpdateCheck | None:
        answer = await self._send_until_answered(app)
        if app.update_check:
            self.checks += 1
        for event in app.events:
            self.events[event.kind] += 1
            self._on_event(machine, event)
        return answer

    async def _send_until_answered(self, app: omaha.AppRequest) -> omaha.UpdateCheck | None:
        while True:
            try:
                return await self._client.send(app)
            except _TransientError as error:
                if not self._client.has_connected:
                    raise
                if error.message not in self.retries:
                    self._on_trouble(error.message)
                self.retries[error.message] += 1
                await asyncio.sleep(error.retry_s)


class _Client:
    def __init__(self, target: Target) -> None:
        try:
            url = urlsplit(target.url)
            self._port = url.port or {"http": 80, "https": 443}[url.scheme]
        except (ValueError, KeyError):
            url = urlsplit("")  # It has no host, and so is refused below.
        if not url.hostname:
            raise SimulationError(f"{target.url} is not an HTTP or HTTPS URL")
        self.has_connected = False
        self._host = url.hostname
        self._on_demand = target.on_demand
        self._tls = (target.tls or client_context()) if url.scheme == "https" else None
        base = quote(url.path.rstrip("/").removesuffix(omaha.UPDATE_PATH), "/%")
        self._path = f"{base}{omaha.UPDATE_PATH}/"
        _login, _, host_and_port = url.netloc.rpartition("@")
        self._headers = {"Host": host_and_port, "Content-Type": omaha.CONTENT_TYPE}
        if target.token:
            self._headers["Authorization"] = f"Bearer {target.token}"
        self._idle: list[http1.AsyncConnection] = []
        self._slots = asyncio.Semaphore(_CONNECTIONS)

    def close(self) -> None:
        while self._idle:
            self._idle.pop().close()

    async def send(self, app: omaha.AppRequest) -> omaha.UpdateCheck | None:
        body = omaha.render_request(omaha.Request((app,), self._on_demand, "simulator"))
        try:
            async with self._slots, asyncio.timeout(_TIMEOUT_S):
                response = await self._post(body)
        except OSError as error:
            cause = error.strerror or str(error) or "no answer"
            raise _TransientError(
                f"{self._headers['Host']}: {cause}", "check that the server runs, and its URL"
            ) from error
        _check_status(response)
        answer = next(iter(omaha.parse_response(response.body).apps), None)
        if answer is None or answer.status != omaha.AppStatus.OK:
            status = answer.status if answer else "no answer"
            kind = _TransientError if status == omaha.AppStatus.INTERNAL_ERROR else SimulationError
            raise kind(f"application {app.app_id}: {status}", "check --app-id")
        reason = answer.update_check.reason if answer.update_check else None
        if reason is not None and reason.code == Reason.UNKNOWN_GROUP:
            raise SimulationError(
                reason.text, "list the groups", command="updateservicectl group list"
            )
        return answer.update_check

    async def _post(self, body: bytes) -> http1.Response:
        while self._idle and not self._idle[-1].usable:
            self._idle.pop().close()
        connection = self._idle.pop() if self._idle else await self._connect()
        try:
            request = http1.encode_request("POST", self._path, self._headers, body)
            response = await connection.send(request, omaha.MAX_BODY_BYTES)
            response = response._replace(body=await connection.read_body())
        except BaseException:
            connection.close()
            raise
        self.has_connected = True
        if response.headers.get("connection", "").lower() == "close":
            connection.close()
        else:
            self._idle.append(connection)
        return response

    async def _connect(self) -> http1.AsyncConnection:
        streams = await asyncio.open_connection(self._host, self._port, ssl=self._tls)
        return http1.AsyncConnection(*streams)


def _check_status(response: http1.Response) -> None:
    """Raise unless the status is 200. The error is transient for 429 and for 500 and above."""
    if response.status == HTTPStatus.OK:
        return
    message = f"the server answered {response.status} {response.reason}"
    if response.status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN):
        raise SimulationError(message, "give the group's machine credential with --machine-token")
    if response.status == HTTPStatus.TOO_MANY_REQUESTS:
        message += ": it limits the rate of new machines from one address"
    elif response.status < HTTPStatus.INTERNAL_SERVER_ERROR:
        raise SimulationError(message, "check that the URL is that of an update server")
    error = _TransientError(message)
    pause = response.headers.get("retry-after", "")
    if pause.isdecimal():
        error.retry_s = min(max(int(pause), 1), _MAX_RETRY_S)
    raise error
