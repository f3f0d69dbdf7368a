"""Serves a page on standard input and output, until the input ends."""

from __future__ import annotations

import asyncio
import json
import sys

from services.console.cluster.session import Json, Session

_MAX_LINE_BYTES = 64 << 20


def _send(message: Json) -> None:
    print(json.dumps(message), flush=True)


async def serve() -> None:
    """Handle requests concurrently, so that a member that is down does not delay the keys."""
    reader = asyncio.StreamReader(_MAX_LINE_BYTES)
    session = Session(_send)
    loop = asyncio.get_running_loop()
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), sys.stdin)
    try:
        async with asyncio.TaskGroup() as requests:
            async for line in reader:
                requests.create_task(session.handle(line))
    finally:
        await session.close()


if __name__ == "__main__":
    asyncio.run(serve())
