"""A relay through etcd for `journalctl` and `systemctl status` output from other machines.

Machines need no open port for this. The request is written to a key that the target machine
watches, and the response to a key that the requester watches. Both keys are attached to short
leases. A member also uses the relay to ask other machines whether they can connect to its ports.
"""

from __future__ import annotations

import asyncio
import logging
import re
import secrets
from collections.abc import Awaitable, Callable, Iterable, Sequence
from itertools import compress
from typing import Any

from services.fleet.api.backend import QueryResult, UnitQuery
from services.fleet.reachability import can_connect
from services.fleet.registry import Change, Item, Store, StoreError, changes
from services.fleet.registry.retry import Retry
from services.lib.machine.identity import API_PORT, CLIENT_PORT, PEER_PORT
from services.lib.runtime.tasks import run_process, until_first_error
from services.lib.systemd import systemctl

log = logging.getLogger("strake.fleet.journal_relay")

MAX_LINES = 2000
MAX_BYTES = 512 << 10
TIMEOUT_S = 5.0
"""The time to wait for a response. The keys expire a few seconds later."""
_RETRY_DELAY_S = 1.0
_TRAILER = re.compile(r"-- (?:cursor|status): ([\w=;]+)")
"""The last line of a response, with the journal cursor or the exit status."""

QueryRunner = Callable[[UnitQuery], Awaitable[bytes]]
"""Runs a query on the local machine and returns the raw output."""


async def query_machine(store: Store, machine: str, query: UnitQuery) -> QueryResult:
    """Send a query to a machine and return its response. Raises StoreError or TimeoutError."""
    return _decode_result(await _ask(store, machine, _encode_query(query)))


async def open_ports(store: Store, machine: str, address: str, ports: Sequence[int]) -> list[int]:
    """Return the ports of `address` that a machine can connect to. Raises as `query_machine`."""
    words = (await _ask(store, machine, {"connect": address, "ports": list(ports)})).split()
    return [port for port in ports if str(port) in words]


async def _ask(store: Store, machine: str, fields: dict[str, Any]) -> str:
    lease = await store.grant(round(2 * TIMEOUT_S))
    request_id = secrets.token_hex(8)
    request_key = f"asked/{machine}/{request_id}"
    response_key = f"answered/{request_id}"
    try:
        _, revision = await store.read(response_key)  # Only for the revision to watch from.
        value = changes.dump(fields)
        await store.commit([Change(puts=((request_key, value),), lease=lease)])
        async with asyncio.timeout(TIMEOUT_S):
            async for items in store.watch(response_key, revision + 1):
                for item in items:
                    if item.value is not None:
                        return item.value.decode("utf-8", "replace")
    finally:
        await store.revoke(lease)
    raise TimeoutError


def _encode_query(query: UnitQuery) -> dict[str, Any]:
    # Older versions know only `unit` and `lines`, and ignore requests that lack either.
    if query.lines is None:
        return {"unit": query.unit, "status": True}
    return {
        "unit": query.unit,
        "lines": min(query.lines, MAX_LINES),
        "output": query.output,
        "after": query.after,
    }


def _decode_query(fields: dict[str, Any]) -> UnitQuery:
    """Decode a stored query. Raises ValueError, KeyError or TypeError."""
    if fields.get("status"):
        return UnitQuery(str(fields["unit"]))
    output, after = (str(fields.get(key, "")) for key in ("output", "after"))
    return UnitQuery(str(fields["unit"]), int(fields["lines"]), output or "short-iso", after)


def _decode_result(text: str) -> QueryResult:
    last_line_at = text.rstrip("\n").rfind("\n") + 1
    trailer = _TRAILER.fullmatch(text[last_line_at:].rstrip("\n"))
    return QueryResult(text[:last_line_at], trailer[1]) if trailer else QueryResult(text)


async def serve_queries(store: Store, machine: str, read: QueryRunner) -> None:
    """Respond to the queries addressed to `machine` until cancelled."""
    prefix = f"asked/{machine}/"
    retry = Retry(_RETRY_DELAY_S)
    logged = False
    while True:
        try:
            waiting, revision = await store.read(prefix)
            logged = False
            async with asyncio.TaskGroup() as group:
                _start_replies(group, store, waiting, read)
                async for items in store.watch(prefix, revision + 1):
                    _start_replies(group, store, items, read)
        except* StoreError as errors:
            error = errors.exceptions[0]
            if not logged:
                log.warning("cannot serve journal and status requests: %s", error)
                retry.reset()
            logged = True
            await retry.pause(error)


def _start_replies(
    group: asyncio.TaskGroup, store: Store, items: Iterable[Item], read: QueryRunner
) -> None:
    """Use one task per query, so that a slow query blocks no other."""
    for item in items:
        if item.value is not None:
            group.create_task(_reply(store, item.key, item.value, read))


async def _reply(store: Store, key: str, query: bytes, read: QueryRunner) -> None:
    try:
        async with asyncio.timeout(TIMEOUT_S):  # The requester gives up after the same time.
            fields = changes.load(query)
            if "connect" in fields:
                text = await _connect(fields)
            else:
                text = await read(_decode_query(fields))
    except TimeoutError:
        log.warning("timed out handling %s", key)
        return
    except (ValueError, KeyError, TypeError) as error:
        log.warning("cannot read %s: %s", key, error)
        return
    lease = await store.grant(round(TIMEOUT_S))
    _, machine, request = key.split("/", 2)
    await store.commit([changes.answer(machine, request, text[-MAX_BYTES:], lease)])


async def _connect(fields: dict[str, Any]) -> bytes:
    """Try the cluster's own ports of a machine, and return those that are open."""
    ports = [port for port in (CLIENT_PORT, PEER_PORT, API_PORT) if port in fields["ports"]]
    reached = await until_first_error(*(can_connect(str(fields["connect"]), p) for p in ports))
    reachable = [str(port) for port in compress(ports, reached)]
    return " ".join(["open:", *reachable]).encode()


async def run_query(query: UnitQuery) -> bytes:
    """Run `systemctl status` or `journalctl`, and return the output with its trailer line."""
    if query.lines is None:
        args = ["status", "--full", "--no-pager", "--", query.unit]
        status, text = await systemctl.run_async(*args, with_stderr=True)
        return text + f"-- status: {status}\n".encode()
    args = [f"--unit={query.unit}", f"--lines={query.lines}", f"--output={query.output}"]
    if query.after:
        args.append(f"--after-cursor={query.after}")
    argv = ["journalctl", *args, "--no-pager", "--quiet", "--show-cursor"]
    return (await run_process(argv, stderr=asyncio.subprocess.STDOUT)).stdout
