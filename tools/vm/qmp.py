"""A synchronous client for the QEMU Machine Protocol (QMP): one JSON object per line.

`Qmp` owns a connected socket and runs one command at a time. Events that arrive in the meantime are
queued until the caller asks for them.
"""

import json
import math
import select
import socket
import time
from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TypeAlias, cast

from tools.vm.errors import QmpError, VmEnded, VmTimeout

Json: TypeAlias = "bool | int | float | str | list[Json] | dict[str, Json] | None"

_RESPONSE_TIMEOUT_S = 30.0
_MAX_MESSAGE = 16 << 20


@dataclass(frozen=True, slots=True)
class Event:
    """A QMP event. `at` is its timestamp on the host's clock, in seconds."""

    name: str
    data: Mapping[str, Json]
    at: float


class Qmp:
    """A client for one QEMU monitor.

    It is not thread-safe. Use it from the thread that started the machine.
    """

    def __init__(self, connection: socket.socket, timeout: float = _RESPONSE_TIMEOUT_S) -> None:
        self._socket = connection
        self._timeout = timeout
        self._buffer = b""
        self._events: deque[Event] = deque()
        self._request_id = 0

    def handshake(self) -> str:
        """Negotiate capabilities and return QEMU's version.

        Raises:
            QmpError: the peer is not a QMP server.
            VmEnded: the connection closed.
        """
        message = self._read(time.monotonic() + self._timeout)
        greeting = message.get("QMP")
        if not isinstance(greeting, dict):
            raise QmpError("QEMU's monitor did not send a QMP greeting")
        self.execute("qmp_capabilities")
        version = _dict(_dict(greeting.get("version")).get("qemu"))
        return ".".join(str(version.get(part, 0)) for part in ("major", "minor", "micro"))

    def execute(self, command: str, arguments: Mapping[str, Json] | None = None) -> Json:
        """Run a command and return its result.

        Raises:
            QmpError: QEMU rejected the command.
            VmEnded: the connection closed before the response.
            VmTimeout: no response arrived in time.
        """
        self._request_id += 1
        request: dict[str, Json] = {"execute": command, "id": self._request_id}
        if arguments:
            request["arguments"] = dict(arguments)
        try:
            self._socket.sendall(json.dumps(request).encode() + b"\n")
        except OSError as error:
            raise VmEnded(f"the machine stopped before the command {command} was sent") from error
        deadline = time.monotonic() + self._timeout
        while True:
            message = self._read(deadline)
            if message.get("id") != self._request_id:
                self._queue_event(message)
            elif "error" in message:
                raise QmpError(f"QEMU refused {command}: {_dict(message['error']).get('desc')}")
            else:
                return message.get("return")

    def wait_event(self, name: str, timeout: float) -> Event:
        """Return the oldest event with this name, waiting if needed. Other events stay queued.

        Raises:
            VmTimeout: no such event arrived within `timeout` seconds.
            VmEnded: the connection closed.
        """
        for event in self._events:
            if event.name == name:
                self._events.remove(event)
                return event
        deadline = time.monotonic() + timeout
        while True:
            try:
                self._queue_event(self._read(deadline, f"event {name}"))
            except VmTimeout as error:
                raise VmTimeout(f"QEMU sent no {name} event within {timeout:.0f} s") from error
            if self._events and self._events[-1].name == name:
                return self._events.pop()

    def events(self) -> list[Event]:
        """Return all events received so far and clear the queue. This does not wait for more."""
        while self._buffer or select.select([self._socket], [], [], 0)[0]:
            try:
                self._queue_event(self._read(time.monotonic() + self._timeout))
            except VmEnded:
                break
        seen = list(self._events)
        self._events.clear()
        return seen

    def close(self) -> None:
        """Close the connection. The machine keeps running."""
        self._socket.close()

    def powerdown(self) -> None:
        """Press the power button."""
        self.execute("system_powerdown")

    def reset(self) -> None:
        """Press the reset button."""
        self.execute("system_reset")

    def disk_idle_seconds(self) -> float:
        """Return the time since the guest last used a disk, or infinity if it never has."""
        disks = self.execute("query-blockstats")
        stats = [_dict(_dict(disk).get("stats")) for disk in cast("list[Json]", disks)]
        idle = [cast(int, each["idle_time_ns"]) / 1e9 for each in stats if "idle_time_ns" in each]
        return min(idle, default=math.inf)

    def hmp(self, line: str) -> str:
        """Run a human monitor (HMP) command and return its output, whose format is not stable."""
        return str(self.execute("human-monitor-command", {"command-line": line}))

    def _queue_event(self, message: Mapping[str, Json]) -> None:
        name = message.get("event")
        if not isinstance(name, str):
            return
        stamp = _dict(message.get("timestamp"))
        at = float(cast(int, stamp.get("seconds", 0))) + (
            float(cast(int, stamp.get("microseconds", 0))) / 1e6
        )
        self._events.append(Event(name, _dict(message.get("data")), at))

    def _read(self, deadline: float, expected: str = "a response") -> dict[str, Json]:
        self._await_line(deadline, expected)
        line, _, self._buffer = self._buffer.partition(b"\n")
        try:
            message = json.loads(line)
        except ValueError as error:
            raise QmpError(f"QEMU's monitor sent invalid JSON: {line[:80]!r}") from error
        if not isinstance(message, dict):
            raise QmpError(f"QEMU's monitor sent invalid JSON, not an object: {line[:80]!r}")
        return message

    def _await_line(self, deadline: float, expected: str) -> None:
        while b"\n" not in self._buffer:
            left = deadline - time.monotonic()
            if left <= 0 or not select.select([self._socket], [], [], left)[0]:
                raise VmTimeout(f"timed out waiting for {expected} from QEMU's monitor")
            try:
                chunk = self._socket.recv(65536)
            except ConnectionResetError:
                chunk = b""
            if not chunk:
                raise VmEnded(f"the machine stopped before QEMU sent {expected}")
            self._buffer += chunk
            if len(self._buffer) > _MAX_MESSAGE:
                raise QmpError("QEMU's monitor sent a message that is too long")


def _dict(value: Json) -> dict[str, Json]:
    return value if isinstance(value, dict) else {}
