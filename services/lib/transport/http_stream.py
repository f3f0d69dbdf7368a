"""Sends the body of a streaming HTTP response.

This module is not compiled, because it awaits while an exception is active.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable


async def relay(chunks: AsyncIterator[bytes], send: Callable[[bytes], Awaitable[None]]) -> None:
    """Send the non-empty chunks of a streaming body, and close it however the sending ends."""
    try:
        async for chunk in chunks:
            if chunk:
                await send(chunk)
    finally:
        if isinstance(chunks, AsyncGenerator):
            await chunks.aclose()
