"""The HTTP endpoints for health checks, version, metrics and debug variables.

Paths, bodies and status codes match etcd 3.5.16, because the probes of load balancers and
orchestrators depend on them. The check `non_learner` and the version of `storage` are from 3.6.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from urllib.parse import parse_qs

from services.etcd.api import rpc_pb2
from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.state.backend import STORAGE_VERSION, VERSION, Consensus
from services.etcd.state.results import wait_for_callback
from services.etcd.state.state_machine import StateMachine
from services.lib.transport.http import HttpRequest, HttpResponse

_TEXT = ("content-type", "text/plain; charset=utf-8")
_NOSNIFF = ("x-content-type-options", "nosniff")
_CHECK_SECONDS = 5.0
_PROBES = {
    "livez": ("serializable_read",),
    "readyz": ("serializable_read", "linearizable_read", "data_corruption", "non_learner"),
}


@dataclass(slots=True)
class HealthCounts:
    """The numbers of successful and failed health checks, for metrics."""

    success: int = 0
    failures: int = 0


class HttpApi:
    """The handler of plain HTTP requests."""

    def __init__(
        self,
        machine: StateMachine,
        consensus: Consensus,
        metrics: Callable[[], str],
        variables: Callable[[], str],
        is_learner: Callable[[], bool],
    ) -> None:
        self._is_learner = is_learner
        self._machine = machine
        self._consensus = consensus
        self._metrics = metrics
        self._variables = variables
        self.counts = HealthCounts()
        self._checks: Mapping[str, Callable[[], Awaitable[str]]] = {
            "serializable_read": self._serializable_read,
            "linearizable_read": self._linearizable_read,
            "data_corruption": self._data_corruption,
            "non_learner": self._non_learner,
        }

    async def handle(self, request: HttpRequest) -> HttpResponse:
        """Handle a request. Implements `http.HttpHandler`."""
        path = request.path
        if path == "/metrics":
            return _ok_response("text/plain; version=0.0.4; charset=utf-8", self._metrics())
        probe, slash, check_name = path.removeprefix("/").partition("/")
        # A probe's path is like /readyz or /readyz/non_learner, but not /readyz/.
        lacks_check_name = bool(slash) and not check_name
        is_probe = probe in _PROBES and not lacks_check_name
        if not is_probe and path not in ("/health", "/version", "/debug/vars"):
            return _text_response(404, "404 page not found\n")
        if request.method != "GET":
            return _text_response(405, "Method Not Allowed\n", (("allow", "GET"),))
        if path == "/health":
            return await self._health(parse_qs(request.query))
        if path == "/version":
            cluster = self._machine.cluster.version or "not_decided"
            versions = _json(etcdserver=VERSION, etcdcluster=cluster, storage=STORAGE_VERSION)
            return _ok_response("application/json", versions)
        if path == "/debug/vars":
            return _ok_response("application/json; charset=utf-8", self._variables())
        return await self._probe(probe, check_name, parse_qs(request.query, keep_blank_values=True))

    # --- /health

    async def _health(self, query: Mapping[str, list[str]]) -> HttpResponse:
        excluded = {name.upper() for name in query.get("exclude", ())}
        serializable = query.get("serializable", [""])[0] == "true"
        reason = await self._unhealthy(excluded, serializable)
        if reason:
            self.counts.failures += 1
        else:
            self.counts.success += 1
        body = _json(health="false" if reason else "true", reason=reason)
        return HttpResponse(503 if reason else 200, (_TEXT,), body.encode())

    async def _unhealthy(self, excluded: set[str], serializable: bool) -> str:
        """Return why the member is unhealthy, or "" if it is healthy."""
        for alarm in self._machine.alarms.get():
            name = rpc_pb2.AlarmType.Name(alarm.alarm)
            if name not in excluded:
                return f"ALARM {name}"
        if serializable:
            return ""
        if not self._consensus.leader:
            return "RAFT NO LEADER"
        problem = await self._linearizable_read()
        return f"QGET ERROR:{problem}" if problem else ""

    # --- /livez and /readyz

    async def _probe(
        self, probe: str, check_name: str, query: Mapping[str, list[str]]
    ) -> HttpResponse:
        names: tuple[str, ...] = _PROBES[probe]
        if check_name:
            if check_name not in names:
                return _text_response(404, "404 page not found\n")
            names = (check_name,)
        excluded = set(query.get("exclude", ()))
        lines: list[str] = []
        failed = False
        for name in names:
            if name in excluded:
                lines.append(f"[+]{name} excluded: ok\n")
                continue
            problem = await self._checks[name]()
            failed = failed or bool(problem)
            lines.append(f"[-]{name} failed: {problem}\n" if problem else f"[+]{name} ok\n")
        if failed:
            self.counts.failures += 1
            return _text_response(503, "".join(lines) + f"{probe} check failed\n")
        self.counts.success += 1
        details = "".join(lines) if "verbose" in query else ""
        return _text_response(200, details + "ok\n")

    # Each check returns its problem, or "" if it passes.

    async def _serializable_read(self) -> str:
        self._machine.store.get(b"a")  # Any key will do: the check is that the read returns.
        return ""

    async def _linearizable_read(self) -> str:
        try:
            async with asyncio.timeout(_CHECK_SECONDS):
                await wait_for_callback(self._consensus.read_barrier)
        except EtcdError as error:
            return error.error_code.text
        except TimeoutError:
            return ErrorCode.TIMEOUT.text
        return ""

    async def _data_corruption(self) -> str:
        if self._machine.alarms.get(rpc_pb2.CORRUPT):
            return "alarm activated: CORRUPT"
        return ""

    async def _non_learner(self) -> str:
        return "not supported for learner" if self._is_learner() else ""


def _json(**fields: str) -> str:
    return json.dumps(fields, separators=(",", ":"))


def _ok_response(kind: str, text: str) -> HttpResponse:
    return HttpResponse(200, (("content-type", kind),), text.encode())


def _text_response(
    status: int, text: str, headers: tuple[tuple[str, str], ...] = ()
) -> HttpResponse:
    return HttpResponse(status, (_TEXT, _NOSNIFF, *headers), text.encode())
