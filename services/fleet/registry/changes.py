"""The registry's keys, and each thing that can happen to them as one transaction.

    version                 of this layout
    units/NAME              {text, desired, restarted}
    placed/MACHINE/NAME     {reason, desired, hash, restarted, alone}: a machine's order; each
                            machine watches its own. `inactive` means: let go of the unit
    holder/NAME             the machine that holds a unit, which is one
    machines/NUMBER         {address, metadata, room, version}, with the machine's lease
    changed/NUMBER          {metadata, cordoned}: what the API changed; outlives the machine
    states/MACHINE/NAME     {hash, load, active, sub, …}, with the machine's lease
    engine                  who decides, with a lease
    taken                   that the units of fleet 1.0 were taken over
    asked/MACHINE/NUMBER    {unit, lines, …}: somebody wants to know what a unit logged there, or
                            how it is
    answered/NUMBER         the answer

Who holds a unit changes in four ways only: the engine places one that nobody holds; its machine
lets go of it, once it has stopped; the machine is gone, and the transaction makes sure that it
still is; or the unit has a new text, and may run twice while the machine goes on with the old one.
So a unit that must run once is never given away under a machine that runs it.
"""

from __future__ import annotations

import json
from functools import lru_cache
from typing import Any

from services.fleet.model import Desired, Machine, Need, Order, Placement, Removal, Unit, UnitState
from services.fleet.registry.store import Change, Guard

LAYOUT = 1
_JSON = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False)


def dump(value: Any) -> bytes:
    """As JSON, short."""
    return _JSON.encode(value).encode()


def load(value: bytes) -> dict[str, Any]:
    """The fields of a JSON object. Raises ValueError."""
    fields = json.loads(value)
    if not isinstance(fields, dict):
        raise ValueError("not an object")
    return fields


def decided(decision: Placement | Removal) -> Change:
    """What the engine decided."""
    return place(decision) if isinstance(decision, Placement) else remove(decision)


def place(decision: Placement) -> Change:
    """Tell a machine to have a unit, and note that it holds it."""
    name, machine, before = decision.unit, decision.machine, decision.before
    told = (f"placed/{machine}/{name}", order_value(decision.order, decision.reason))
    holder = f"holder/{name}"
    if decision.everywhere:
        return Change((), (told,))
    if before == machine:
        return Change((Guard(holder, machine.encode()),), (told,))
    puts = (told, (holder, machine.encode()))
    if not before:
        return Change((Guard(holder, exists=False),), puts)
    if decision.meanwhile:
        old = Guard(f"placed/{before}/{name}", exists=True)
        return Change((Guard(holder, before.encode()), old), puts)
    guards = Guard(holder, before.encode()), Guard(f"machines/{before}", exists=False)
    return Change(guards, puts, (f"placed/{before}/{name}",) if decision.alone else ())


def remove(decision: Removal) -> Change:
    """Tell a machine to let go of a unit, or do it in its place if it is gone."""
    name, machine = decision.unit, decision.machine
    told, holder = f"placed/{machine}/{name}", f"holder/{name}"
    if not decision.gone:
        value = order_value(Order(Desired.INACTIVE), decision.reason)
        return Change((Guard(told, exists=True),), ((told, value),))
    guards = [Guard(f"machines/{machine}", exists=False)]
    if decision.held:
        guards.append(Guard(holder, machine.encode()))
    return Change(tuple(guards), (), (told, holder) if decision.held else (told,))


def release(name: str, machine: str, revision: int) -> tuple[Change, Change]:
    """A machine has stopped a unit and lets go: the first change if it held it, or the second.

    `revision` is that of the order which said so. Neither is made if there is a newer one.
    """
    told, holder = f"placed/{machine}/{name}", f"holder/{name}"
    keys = (told, f"states/{machine}/{name}")
    obeyed = Guard(told, revision=revision)
    return (
        Change((obeyed, Guard(holder, machine.encode())), (), (*keys, holder)),
        Change((obeyed,), (), keys),
    )


def report(state: UnitState, lease: int) -> Change:
    """A machine says how a unit is that it has."""
    fields: dict[str, Any] = {
        "hash": state.hash,
        "load": state.load,
        "active": state.active,
        "sub": state.sub,
    }
    if state.since:
        fields["since"] = state.since
    if state.used != Need():
        fields["used"] = need_value(state.used)
    told = Guard(f"placed/{state.machine}/{state.name}", exists=True)
    return Change((told,), ((f"states/{state.machine}/{state.name}", dump(fields)),), (), lease)


def join(machine: Machine, lease: int) -> Change:
    """A machine takes part for as long as its lease lives."""
    fields = {
        "address": machine.address,
        "metadata": dict(machine.metadata),
        "room": need_value(machine.room),
    }
    return Change((), ((f"machines/{machine.number}", dump(fields)),), (), lease)


def put_unit(unit: Unit, revision: int | None = None) -> Change:
    """Write a unit, if its last change has this revision: 0 for a new one, None for any."""
    key = f"units/{unit.name}"
    fields = {"text": unit.text, "desired": unit.desired, "restarted": unit.restarted}
    guards = () if revision is None else (Guard(key, revision=revision),)
    return Change(guards, ((key, dump(fields)),))


@lru_cache(1024)
def order_value(order: Order, reason: str) -> bytes:
    """An order as it is stored. Instances of a template have it in common."""
    fields: dict[str, Any] = {
        "reason": reason,
        "desired": order.desired,
        "hash": order.hash,
        "restarted": order.restarted,
    }
    if order.alone:
        fields["alone"] = True
    return dump(fields)


def order_from(value: bytes) -> Order:
    """An order as it was stored."""
    fields = load(value)
    desired, alone = Desired(fields["desired"]), fields.get("alone", False)
    return Order(desired, fields["hash"], fields["restarted"], alone)


def need_value(need: Need) -> dict[str, Any]:
    """Room or need, without what is zero."""
    fields = {
        "cpu": need.cpu,
        "memory": need.memory,
        "disk": need.disk,
        "ports": sorted(need.ports),
    }
    return {key: value for key, value in fields.items() if value}


def need_from(fields: dict[str, Any]) -> Need:
    """Room or need as it was stored."""
    ports = frozenset(fields.get("ports", ()))
    return Need(fields.get("cpu", 0.0), fields.get("memory", 0), fields.get("disk", 0), ports)


def machine_from(number: str, value: bytes, changed: bytes | None) -> Machine:
    """A machine, with what the API changed of it."""
    fields, later = load(value), load(changed) if changed else {}
    metadata = {**fields["metadata"], **later.get("metadata", {})}
    return Machine(
        number,
        fields["address"],
        {key: value for key, value in metadata.items() if value},
        need_from(fields.get("room", {})),
        later.get("cordoned", False),
    )


def state_from(machine: str, name: str, value: bytes) -> UnitState:
    """What a machine said of a unit."""
    fields = load(value)
    used = need_from(fields.pop("used", {}))
    return UnitState(name, machine, **fields, used=used)
