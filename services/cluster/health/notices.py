"""Notices, by which a machine tells the cluster of a fault that only the machine itself can see.

A machine repeats its notices while they are true, and they expire soon afterwards. A worker sends
them through a member. A notice reaches every machine's login message, so it has no free text.

    conflicts/machine/ID/clock   `address`, and `skew`: by how many seconds the clock is ahead
    conflicts/machine/ID/clone   `address`: a second machine with this ID
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress

from services.cluster.health import diagnosis
from services.fleet.api.routes import Request, RequestError, no_content
from services.fleet.client.labels import machine_label
from services.fleet.registry import Change, Item, Store, changes
from services.lib.machine.problems import Problem
from services.lib.transport.http import HttpResponse

PREFIX = "conflicts/machine/"
PATH = "health/notices"
_LIFETIME_S = 60
_MAX_SKEW_S = 10**11


async def post(store: Store, machine_id: str, address: str, skew: int, is_clone: bool) -> None:
    """Store a machine's notices. Raises StoreError."""
    value = changes.dump({"address": address, "skew": skew})
    puts = []
    if skew:
        puts.append((f"{PREFIX}{machine_id}/clock", value))
    if is_clone:
        puts.append((f"{PREFIX}{machine_id}/clone", value))
    if puts:
        await store.commit([Change(puts=tuple(puts), lease=await store.grant(_LIFETIME_S))])


async def receive(store: Store, request: Request) -> HttpResponse:
    """Store the notices of the calling worker. Raises RequestError or StoreError."""
    caller = request.caller
    if not caller.machine:
        raise RequestError(403, "only a machine can report on itself")
    fields = request.json()
    skew = fields.get("skew", 0)
    if not isinstance(skew, int) or abs(skew) > _MAX_SKEW_S:
        raise RequestError(400, "the field skew is invalid")
    await post(store, caller.machine, caller.address, skew, fields.get("clone") is True)
    return no_content()


def problems(items: Iterable[Item]) -> Iterator[Problem]:
    """Describe the keys under `PREFIX`, except those that this release cannot read."""
    for item in items:
        machine_id, _, kind = item.key.removeprefix(PREFIX).partition("/")
        with suppress(ValueError, LookupError, TypeError):
            fields = changes.load(item.value or b"")
            address = str(fields["address"])
            if kind == "clock":
                label = machine_label(machine_id, address)
                yield diagnosis.machine_clock(machine_id, label, fields["skew"])
            elif kind == "clone":
                message = f"{address} is a clone of the machine {machine_id[:8]}, and gets no units"
                yield Problem("clone", message, f"give {address} a factory reset", subject=address)
