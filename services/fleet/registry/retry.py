"""The pause between attempts to use the registry."""

from __future__ import annotations

import asyncio
import time

from services.etcd.client.errors import ResponseError
from services.lib.runtime.retry import Backoff

_FORBIDDEN = 403
_GROWTH = 1.2
_MAX_DELAY_S = 30.0
_RECOVERED_S = 2 * _MAX_DELAY_S
"""An outage has ended if no attempt has failed for this long."""


def is_denial(error: BaseException) -> bool:
    """Return whether etcd works, but does not admit this machine."""
    return isinstance(error, ResponseError) and error.status == _FORBIDDEN


class Retry:
    """A constant pause during an outage, and a growing one while etcd denies access.

    A denial is brief while a new cluster creates its users, and lasts if the machine is evicted.
    """

    def __init__(self, delay: float) -> None:
        self._backoff = Backoff(delay, _MAX_DELAY_S, _GROWTH)
        self._failures = 0
        self._failed: dict[bool, float] = {}
        """When the last denial (True) and the last other failure (False) happened."""

    def is_news(self, error: BaseException) -> bool:
        """Note a failure, and return whether it begins an outage or a denial.

        Comparing error messages would not do, because each names the etcd member tried last.
        """
        denied = is_denial(error)
        now = time.monotonic()
        last_failed_at = self._failed.get(denied)
        self._failed[denied] = now
        return last_failed_at is None or now - last_failed_at > _RECOVERED_S

    def reset(self) -> None:
        """Note a successful attempt."""
        self._failures = 0

    async def pause(self, error: BaseException) -> None:
        """Wait before the next attempt."""
        if not is_denial(error):
            self.reset()
        self._failures += 1
        await asyncio.sleep(self._backoff.delay(self._failures))
