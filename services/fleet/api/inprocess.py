"""An API server in a background thread, for `fleetctl --driver memory` and for tests."""

from __future__ import annotations

import asyncio
import tempfile
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from threading import Thread

from services.fleet.api.server import listen, serve
from services.lib.runtime import tasks
from services.lib.transport.http import HttpHandler
from services.lib.transport.tls import TlsConfig


@contextmanager
def serving(handler: HttpHandler, url: str = "", tls: TlsConfig | None = None) -> Iterator[str]:
    """Serve `handler` at `url`, or on a temporary Unix socket, and yield the actual URL."""
    with tempfile.TemporaryDirectory(prefix="fleet.") as directory:
        listen_url = url or f"unix://{directory}/fleet.sock"
        ready: Future[tuple[asyncio.AbstractEventLoop, asyncio.Event, str]] = Future()
        thread = Thread(target=_run, args=(handler, listen_url, tls, ready), daemon=True)
        thread.start()
        loop, stop, actual_url = ready.result()
        try:
            yield actual_url
        finally:
            loop.call_soon_threadsafe(stop.set)
            thread.join()


def _run(
    handler: HttpHandler,
    url: str,
    tls: TlsConfig | None,
    ready: Future[tuple[asyncio.AbstractEventLoop, asyncio.Event, str]],
) -> None:
    async def run() -> None:
        stop = asyncio.Event()
        try:
            listener = listen(url)
            server = await serve(handler, [listener], tls)
        except Exception as error:  # noqa: BLE001 - re-raised in the calling thread
            ready.set_exception(error)
            return
        address = listener.sockets[0].getsockname()
        if isinstance(address, str):  # The path of a Unix socket.
            actual_url = url
        else:
            scheme = url.partition(":")[0]
            host, port = address[:2]
            actual_url = f"{scheme}://{host}:{port}"
        ready.set_result((asyncio.get_running_loop(), stop, actual_url))
        await stop.wait()
        await server.stop(0)

    tasks.run(run())
