"""Tests for the pause between attempts."""

import asyncio

from services.etcd.client.errors import ResponseError
from services.fleet.registry import StoreError
from services.fleet.registry.retry import Retry
from services.lib.runtime import tasks


def test_pause_grows_only_while_access_is_denied(monkeypatch):
    pauses = []

    async def sleep(seconds):
        pauses.append(seconds)

    async def test():
        retry = Retry(1.0)
        for error in [ResponseError(403, "permission denied")] * 30 + [StoreError("down")] * 2:
            await retry.pause(error)

    monkeypatch.setattr(asyncio, "sleep", sleep)
    tasks.run(test())
    assert (pauses[0], *pauses[-3:]) == (1.0, 30.0, 1.0, 1.0)
