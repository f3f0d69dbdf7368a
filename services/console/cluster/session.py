"""The protocol with the page: one JSON object a line, in both directions.

A request has `id`, `op` and the operation's arguments. Its response has the same `id`, and `result`
or `error`. A watch sends objects without an `id`. Passwords and values thus never appear in a
process's arguments.
"""

from __future__ import annotations

import asyncio
import json
import os
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack
from typing import Any

from services.console.cluster import keys, members, permissions, settings, text
from services.console.cluster.text import InputError
from services.etcd.client import Client, EtcdError, Event, Watch
from services.lib.errors import StrakeError
from services.lib.runtime import tasks

Json = dict[str, Any]

_REPORT_S = 0.3
_MAX_CHANGES = 50
"""A busy store must not flood the page, so a report has only the latest changes and a count."""


class Session:
    """One page's connection to etcd."""

    def __init__(self, send: Callable[[Json], None]) -> None:
        self._send = send
        self._etcd: Client | None = None
        self._user = ""
        self._watching: asyncio.Task[None] | None = None
        self._tasks = tasks.Owner()

    async def handle(self, line: bytes) -> None:
        """Respond to a request."""
        identifier = None
        try:
            request = json.loads(line)
            identifier = request["id"]
            response = {"result": await self._perform(request["op"], request)}
        except StrakeError as error:
            response = _failure(error)
        except OSError as error:
            response = _failure(StrakeError(f"cannot read {error.filename}: {error.strerror}"))
        except (ValueError, LookupError, TypeError, AttributeError) as error:
            response = _failure(InputError(f"the request is invalid: {error!r}"))
        self._send({"id": identifier, **response})

    async def close(self) -> None:
        """End the watch and the connection."""
        await self._replace(None)

    async def _replace(self, new: Client | None) -> None:
        # Requests run concurrently, so the new client is in place before anything is awaited.
        old, self._etcd = self._etcd, new
        owner, self._tasks = self._tasks, tasks.Owner()
        await owner.cancel()
        if old:
            await old.close()

    async def _perform(self, operation: str, request: Json) -> object:
        if operation == "connect":
            new = None
            try:
                config = settings.client_config(request, os.environ)
                user = settings.user_name(config)
                new = Client(config)
                self._user = user
            finally:
                await self._replace(new)  # Invalid settings also end the old connection.
            return {"endpoints": config.endpoints, "user": self._user}
        if (etcd := self._etcd) is None:
            raise InputError("there is no connection to etcd")
        key = text.read_key(request.get("key", ""))
        match operation:
            case "health":
                return await members.health(etcd)
            case "disarm":
                await etcd.maintenance.disarm()
            case "list":
                ranges = await permissions.readable(etcd, self._user, key)
                return await keys.listing(etcd, key, ranges, text.read_key(request["start"]))
            case "read":
                return await keys.read(etcd, key)
            case "write":
                value = text.read_value(request["value"], request["encoding"])
                await keys.write(etcd, key, value, request["revision"])
            case "delete":
                await keys.delete(etcd, key, request["revision"], folder=request["folder"])
            case "watch":
                self._unwatch()
                self._watching = self._tasks.start(self._watch(etcd, key, request["revision"]))
            case "unwatch":
                self._unwatch()
            case _:
                raise InputError(f"unknown operation {operation!r}")
        return None

    def _unwatch(self) -> None:
        if self._watching:
            self._watching.cancel()

    async def _watch(self, etcd: Client, prefix: bytes, revision: int) -> None:
        """Report the readable changes below a prefix that come after `revision`."""
        report = {"watch": text.show_key(prefix)}
        try:
            async with AsyncExitStack() as stack:
                watches = [
                    await stack.enter_async_context(
                        etcd.watch(start, range_end=end, start_revision=revision + 1)
                    )
                    for start, end in await permissions.readable(etcd, self._user, prefix)
                ]
                await _follow(watches, lambda changes: self._send(report | changes))
        except EtcdError as error:
            self._send(report | _failure(error))


async def _follow(watches: Sequence[Watch], report: Callable[[Json], None]) -> None:
    latest: deque[Event] = deque(maxlen=_MAX_CHANGES)
    count = 0

    async def collect(watch: Watch) -> None:
        nonlocal count
        async for batch in watch:
            latest.extend(batch.events)
            count += len(batch.events)

    async with tasks.running(*map(collect, watches)) as collectors:
        while True:
            ended, _ = await asyncio.wait(collectors, timeout=_REPORT_S)
            if ended:
                break
            if count:
                report({"count": count, "changes": [_change(event) for event in latest]})
                latest.clear()
                count = 0
        await asyncio.gather(*ended)


def _change(event: Event) -> Json:
    kv = event.kv
    return {
        "type": event.type.value.lower(),
        "key": text.show_key(kv.key),
        "revision": kv.mod_revision,
        "size": len(kv.value),
    }


def _failure(error: StrakeError) -> Json:
    return {"error": {"message": error.message, "hint": error.hint}}
