"""Send requests to any host, and work on several hosts at once."""

from __future__ import annotations

import json
import os
import sys
import threading
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Generic, Protocol, Self, TypeVar
from urllib.parse import quote

from services.containers.api import interrupts, routes
from services.containers.api.messages import Progress, Request, Response
from services.containers.client.locator import Host
from services.lib.errors import StrakeError

Item = TypeVar("Item")
Value = TypeVar("Value")

MAX_PARALLEL_HOSTS = 32


class Transport(Protocol):
    def send(self, request: Request) -> Response: ...

    def close(self) -> None: ...


class _InProcess:
    def send(self, request: Request) -> Response:
        return routes.handle(request)

    def close(self) -> None:
        """There is no connection to close."""


@dataclass(frozen=True)
class Outcome(Generic[Item, Value]):
    """What a function returned for one item, or the error that it raised."""

    item: Item
    value: Value | None = None
    error: StrakeError | None = None


class Client:
    """Keeps one connection to each host until it is closed. Threads may share it.

    Args:
        transport: `ssh` or `https`, for hosts that name no scheme.
        tls_directory: the directory of the client's certificates, if it is not the default.
    """

    def __init__(self, transport: str = "ssh", tls_directory: str = "") -> None:
        self._default_transport = transport
        self._tls_directory = tls_directory
        self._transports: dict[Host, Transport] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        for transport in list(self._transports.values()):
            transport.close()

    def request(
        self,
        host: Host,
        method: str,
        path: str,
        body: Any = None,
        *,
        query: Mapping[str, str] | None = None,
        progress: Progress | None = None,
        upload: Iterable[bytes] = (),
    ) -> Response:
        """Send a request and wait for its result.

        Args:
            path: not percent-encoded.
            body: a value that is sent as JSON.
            progress: receives the handler's progress lines. By default they go to stderr.
            upload: the body, for a route with `upload=True`.

        Raises:
            StrakeError: the handler's error. If the handler ran in another process, the error is
                the `ApiError` with the same `http_status`. If it ran on another host, the message
                also starts with that host's name.
        """
        # The previous request may have run in this process, and postponed a Ctrl-C until its change
        # was complete. That Ctrl-C takes effect here, before another request begins.
        interrupts.resume()
        prefix = "" if host.is_local else f"{host}: "
        request = Request(
            method,
            quote(path, errors="surrogateescape"),
            query or {},
            b"" if body is None else json.dumps(body).encode(),
            progress=progress or (lambda line: _report(f"{prefix}{line}")),
            upload=upload,
        )
        if host not in self._transports:
            # If two threads get here at once, `setdefault` makes both use the same transport.
            self._transports.setdefault(host, self._transport(host))
        return self._transports[host].send(request)

    def _transport(self, host: Host) -> Transport:
        if host.is_local and os.geteuid() == 0:
            return _InProcess()
        # Imported lazily: root's commands on this machine need no HTTP, and must start fast.
        from services.containers.client.transports import transport_to

        return transport_to(host, self._default_transport, self._tls_directory)

    def each(
        self, items: Iterable[Item], function: Callable[[Item], Value]
    ) -> list[Outcome[Item, Value]]:
        """Call a function for each item: hosts in parallel, and the items of one host in order.

        An item is a `Host`, or has one as its attribute `host`. A StrakeError does not stop the
        other items. The outcomes are in the order of the items.
        """
        groups: dict[Host, list[tuple[int, Item]]] = {}
        for index, item in enumerate(items):
            groups.setdefault(getattr(item, "host", item), []).append((index, item))  # type: ignore[arg-type]
        outcomes: dict[int, Outcome[Item, Value]] = {}
        crashes: list[BaseException] = []
        slots = threading.Semaphore(MAX_PARALLEL_HOSTS)

        def work(host: Host) -> None:
            for index, item in groups[host]:
                try:
                    outcomes[index] = Outcome(item, function(item))
                except StrakeError as error:
                    outcomes[index] = Outcome(item, error=error)

        def work_in_thread(host: Host) -> None:
            try:
                with slots:
                    work(host)
            except BaseException as error:  # noqa: BLE001 - the calling thread raises it
                crashes.append(error)

        # The first host is served by the calling thread, and each other host by a new thread. This
        # machine comes first, because its requests may run in this process, and Python delivers
        # Ctrl-C only to the main thread.
        hosts = sorted(groups, key=lambda host: not host.is_local)
        threads = [
            threading.Thread(target=work_in_thread, args=[host], daemon=True) for host in hosts[1:]
        ]
        for thread in threads:
            thread.start()
        if hosts:
            work(hosts[0])
        for thread in threads:
            thread.join()
        if crashes:
            raise crashes[0]
        return [outcomes[index] for index in sorted(outcomes)]


def _report(line: str) -> None:
    try:
        sys.stderr.write(f"{line}\n")
        sys.stderr.flush()
    except OSError:
        pass  # A closed terminal must not abort a change.
