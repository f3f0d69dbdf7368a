"""Docker Engine's events about health checks. Docker writes their results to no file to watch."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path
from urllib.parse import quote

from services.lib.http.http1 import AsyncConnection, encode_request

_TARGET = "/events?filters=" + quote('{"event":["health_status"]}')
_RETRY_DELAY_S = 2.0


def is_running(run: Path) -> bool:
    """Return whether Docker Engine runs. `run` is the directory /run.

    This looks at the PID file, because a request to the socket would start Docker Engine.
    """
    return (run / "docker.pid").exists()


async def follow(run: Path, changed: Callable[[], None]) -> None:
    """Call `changed` whenever the health of a container may have changed, until cancelled."""
    while True:
        with suppress(OSError, ValueError):
            if is_running(run):
                streams = await asyncio.open_unix_connection(run / "docker.sock")
                with closing(AsyncConnection(*streams)) as connection:
                    request = encode_request("GET", _TARGET, {"Host": "docker"})
                    await connection.send(request, max_body_bytes=None)
                    changed()  # Events may have been missed while there was no connection.
                    async for _ in connection.body():
                        changed()
        await asyncio.sleep(_RETRY_DELAY_S)
