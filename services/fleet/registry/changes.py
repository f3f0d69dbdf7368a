"""The registry's key layout, its JSON encoding, and one transaction for each state change.

    version               the version of this layout
    units/NAME            {text, desired, restarted, finished, last_run}: a submitted unit
    placed/MACHINE/NAME   {reason, desired, hash, restarted, alone, graceful}: an assignment. Each
                          machine watches its own prefix. `inactive` tells it to release the unit
    variables/NAME/ID     the variables of a unit's container; see `variables`
    holder/NAME           the ID of the single machine that holds (owns) the unit
    machines/MACHINE      {address, metadata, room, ...}: a live machine, attached to its lease
    changed/MACHINE       {metadata, cordoned, drain}: overrides set through the API; no lease
    states/MACHINE/NAME   a unit's state, on the machine's lease; see `services.fleet.unit_state`
    seen/MACHINE          a marker by which the machine recognizes a new or restored registry
    kept/NAME/MACHINE     {text, desired, discard}: a unit that the machine keeps running although
                          a new or restored registry disagrees. The key is on the machine's lease,
                          unless the machine is a worker; see `retained_units`
    engine                the leader's machine ID and lease ID, attached to that lease
    mover, keeps-data, goals/ID, drained/MACHINE, origin/NAME
                          see `goal_keys`
    services, publisher   service discovery; see `services.cluster.dns.records`
    taken                 a marker that the units of fleet 1.0 have been migrated
    asked/MACHINE/ID      {unit, lines, ...}: a request for a unit's journal or status
    answered/ID           the response to that request

Different versions of fleetd share these keys, so they must not change. The JSON keys "text",
"alone" and "room" store the fields `contents`, `exclusive` and `capacity`. Decoders ignore
unknown JSON keys.

A *member* is a machine that may write all keys, and a *worker* is a less trusted one. A worker
writes its own keys under `machines/` and `states/`, so the decoders of those validate what they
read.

A unit's holder changes in only four ways:

1. The engine places a unit that has no holder.
2. The holder releases the unit after stopping it.
3. The holder is down, and the transaction verifies that it is still down.
4. A non-exclusive unit is moved or updated, and the old holder runs its copy in the meantime.

An exclusive unit, which must never run twice, is therefore never reassigned while a live machine
runs it.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import replace
from functools import lru_cache
from typing import Any

from services.fleet.model import (
    Assignment,
    Drain,
    FleetMachine,
    JobState,
    Placement,
    Removal,
    Resources,
    Unit,
)
from services.fleet.registry.store import Change, Guard, Item
from services.fleet.unit_state import UnitState
from services.lib.text.controls import blank_controls

LAYOUT_VERSION = 1
_JSON = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False)
_ADDRESS = re.compile(r"[\w:\[][\w.:%\[\]/-]*", re.ASCII)
"""A valid address of a machine. `fleetctl` passes it to ssh, so it must not look like an option."""
_ENDS_A_MOVE = re.compile(r"it runs on \S+|\S+ is no longer on this machine")
"""The `reason` texts with which a leader removes the old copy of a unit that has moved.

Such a removal has the flag `graceful`. A leader of an older release does not write that flag, so
the decoder sets it when it finds one of these texts.
"""


def dump(value: Any) -> bytes:
    """Encode a value as compact JSON."""
    return _JSON.encode(value).encode()


def load(value: bytes) -> dict[str, Any]:
    """Decode a JSON object. Raises ValueError."""
    try:
        fields = json.loads(value)
    except RecursionError:
        raise ValueError("nested too deeply") from None
    if not isinstance(fields, dict):
        raise ValueError("not an object")
    return fields


def place(decision: Placement) -> Change:
    """Build the transaction that assigns a unit to a machine and records it as the holder.

    A `Change` has guards, puts, deletes and a lease, in that order. It applies only if all of its
    guards hold. The "ways" below are those of the list in the module's docstring.
    """
    name = decision.unit
    machine = decision.machine
    previous = decision.previous
    put = (f"placed/{machine}/{name}", encode_assignment(decision.assignment, decision.reason))
    holder = f"holder/{name}"
    if decision.is_global:
        return Change(puts=(put,))
    if previous == machine:  # The holder stays, and gets a changed assignment.
        return Change((Guard(holder, machine.encode()),), (put,))
    puts = (put, (holder, machine.encode()))
    if not previous:  # Way 1.
        return Change((Guard(holder, exists=False),), puts)
    if decision.overlap:  # Way 4.
        old = Guard(f"placed/{previous}/{name}", exists=True)
        return Change((Guard(holder, previous.encode()), old), puts)
    # Way 3. The old assignment of an exclusive unit is deleted, so that the previous machine does
    # not resume the unit when it comes back.
    guards = Guard(holder, previous.encode()), Guard(f"machines/{previous}", exists=False)
    deletes = (f"placed/{previous}/{name}",) if decision.exclusive else ()
    return Change(guards, puts, deletes)


def remove(decision: Removal) -> Change:
    """Build the transaction that unassigns a unit.

    A live machine is told to release the unit. If the machine is down, its keys are deleted
    directly.
    """
    name = decision.unit
    machine = decision.machine
    assignment_key = f"placed/{machine}/{name}"
    holder = f"holder/{name}"
    if not decision.machine_gone:
        release = Assignment(JobState.INACTIVE, graceful=decision.graceful)
        value = encode_assignment(release, decision.reason)
        return Change((Guard(assignment_key, exists=True),), ((assignment_key, value),))
    guards = [Guard(f"machines/{machine}", exists=False)]
    if decision.is_holder:
        guards.append(Guard(holder, machine.encode()))
    deletes = (assignment_key, holder) if decision.is_holder else (assignment_key,)
    return Change(tuple(guards), deletes=deletes)


def release(name: str, machine: str, revision: int) -> tuple[Change, Change]:
    """Build the transactions with which a machine releases a unit that it has stopped.

    The first succeeds if the machine is the holder, and the second is the fallback. Both fail
    unless the assignment is still at `revision`.
    """
    assignment_key = f"placed/{machine}/{name}"
    holder = f"holder/{name}"
    keys = (assignment_key, f"states/{machine}/{name}")
    unchanged = Guard(assignment_key, revision=revision)
    return (
        Change((unchanged, Guard(holder, machine.encode())), deletes=(*keys, holder)),
        Change((unchanged,), deletes=keys),
    )


def kept_key(name: str, machine: str) -> str:
    """Return the key with which a machine announces that it keeps a unit."""
    return f"kept/{name}/{machine}"


def keep(unit: Unit, machine: str, lease: int, by_worker: bool = False) -> Change:
    """Build the transaction with which a machine announces that it keeps a unit.

    The value has the whole unit, so that the unit can be submitted again from it. `by_worker` marks
    the value as coming from a worker, which is trusted less than a member.
    """
    value = encode_unit(unit)
    if by_worker:
        value = dump(load(value) | {"worker": True})
    return Change(puts=((kept_key(unit.name, machine), value),), lease=lease)


def withdraw(name: str, machine: str) -> Change:
    """Build the transaction with which a machine stops keeping a unit."""
    return Change(deletes=(kept_key(name, machine), f"states/{machine}/{name}"))


def answer(machine: str, request: str, text: bytes, lease: int) -> Change:
    """Build the transaction that responds to a request, if the requester is still waiting."""
    waiting = Guard(f"asked/{machine}/{request}", exists=True)
    return Change((waiting,), puts=((f"answered/{request}", text),), lease=lease)


def initialize() -> Change:
    """Build the transaction that writes the layout version into an empty registry."""
    return Change((Guard("version", exists=False),), (("version", b"%d" % LAYOUT_VERSION),))


def report(state: UnitState, lease: int, kept: bool = False) -> Change:
    """Build the transaction that stores a unit state.

    It applies only while the unit is assigned to the machine. With `kept`, it applies only while
    the machine's key under `kept/` exists instead.
    """
    key = kept_key(state.name, state.machine) if kept else f"placed/{state.machine}/{state.name}"
    return Change(
        guards=(Guard(key, exists=True),),
        puts=((f"states/{state.machine}/{state.name}", dump(state.to_registry())),),
        lease=lease,
    )


def join(machine: FleetMachine, lease: int) -> Change:
    """Build the transaction that registers a machine until its lease expires."""
    fields = {
        "address": machine.address,
        "metadata": dict(machine.metadata),
        "room": machine.capacity.to_json(),
        **_present(hostname=machine.hostname, disk_full=machine.disk_full, kept=machine.kept),
        **_present(version=machine.version),
    }
    return Change(puts=((f"machines/{machine.id}", dump(fields)),), lease=lease)


def put_unit(unit: Unit, revision: int | None = None) -> Change:
    """Build the transaction that stores a unit.

    It requires the key to be at `revision`. Pass 0 to create the unit, or None to overwrite it
    unconditionally.
    """
    key = f"units/{unit.name}"
    guards = () if revision is None else (Guard(key, revision=revision),)
    return Change(guards, ((key, encode_unit(unit)),))


def encode_unit(unit: Unit) -> bytes:
    """Encode a unit without its name."""
    fields = {"text": unit.contents, "desired": unit.desired, "restarted": unit.restarted}
    return dump(fields | _present(finished=unit.finished, last_run=unit.last_run))


@lru_cache(1024)
def encode_assignment(assignment: Assignment, reason: str) -> bytes:
    """Encode an assignment. The result is cached because instances of a template share it."""
    fields: dict[str, Any] = {
        "reason": reason,
        "desired": assignment.desired,
        "hash": assignment.hash,
        "restarted": assignment.restarted,
    }
    if assignment.exclusive:
        fields["alone"] = True
    if assignment.graceful:
        fields["graceful"] = True
    return dump(fields)


def decode_assignment(value: bytes) -> Assignment:
    fields = load(value)
    desired = JobState(fields["desired"])
    exclusive = fields.get("alone", False)
    graceful = fields.get("graceful", False)
    if desired is JobState.INACTIVE and _ENDS_A_MOVE.fullmatch(fields.get("reason", "")):
        graceful = True
    return Assignment(desired, fields["hash"], fields["restarted"], exclusive, graceful)


def _present(**fields: object) -> dict[str, Any]:
    return {key: value for key, value in fields.items() if value}


def decode_machine(machine_id: str, value: bytes, changed: bytes | None) -> FleetMachine:
    """Decode a machine's registration, and apply the overrides that were set through the API.

    `changed` is the value of `changed/MACHINE`, if that key exists. An override with an empty
    value, such as `{"metadata": {"zone": ""}}`, removes that key from the machine's metadata.

    A malformed registration gives a cordoned machine without an address, metadata or capacity. If
    it were skipped instead, the engine would go on using the previous registration, and the
    operator would not see the machine.
    """
    overrides = load(changed) if changed else {}
    try:
        machine = _decode_registration(machine_id, load(value))
    except (ValueError, KeyError, TypeError, AttributeError):
        machine = FleetMachine(machine_id, cordoned=True)
    if not overrides:
        return machine
    metadata = {**machine.metadata, **overrides.get("metadata", {})}
    return replace(
        machine,
        metadata={key: value for key, value in metadata.items() if value},
        cordoned=machine.cordoned or overrides.get("cordoned", False),
        drain=_decode_drain(overrides),
    )


def _decode_drain(overrides: dict[str, Any]) -> Drain | None:
    """Return the drain in the overrides, or None if the machine is not being drained.

    When an older release uncordons a machine, it does not remove the field `drain`. So that field
    is ignored unless the machine is cordoned.
    """
    fields = overrides.get("drain")
    if not (fields and overrides.get("cordoned")):
        return None
    return Drain(fields["id"], fields["force"], fields["keep_single_writers"])


def default_metadata(
    machine_id: str, items: Mapping[str, Item], key: str, value: str
) -> Change | None:
    """Build the transaction that adds `key=value` to a machine's overrides, as a default.

    `items` has the current values of `machines/MACHINE` and `changed/MACHINE`. Return None if the
    machine is down, if it declares `key` itself, if `key` already has an override (even an empty
    one), or if either value is malformed.
    """
    overrides_key = f"changed/{machine_id}"
    registration = items.get(f"machines/{machine_id}")
    changed = items.get(overrides_key)
    try:
        fields = load(changed.value) if changed and changed.value else {}
        overrides = fields.get("metadata", {})
        if registration is None or key in overrides:
            return None
        declared = load(registration.value or b"")["metadata"]
        if declared.get(key):
            return None
        fields["metadata"] = {**overrides, key: value}
    except (ValueError, KeyError, TypeError, AttributeError):
        return None
    guard = Guard(overrides_key, revision=changed.revision if changed else 0)
    return Change((guard,), ((overrides_key, dump(fields)),))


def _decode_registration(machine_id: str, fields: dict[str, Any]) -> FleetMachine:
    address = fields["address"]
    version = fields.get("version")
    return FleetMachine(
        machine_id,
        address if _ADDRESS.fullmatch(address) else "",
        {
            blank_controls(key): blank_controls(value)
            for key, value in fields["metadata"].items()
            if value
        },
        Resources.from_json(fields.get("room", {})),
        hostname=blank_controls(fields.get("hostname", "")),
        disk_full=bool(fields.get("disk_full")),
        kept=tuple(map(blank_controls, fields.get("kept", ()))),
        version=version if isinstance(version, int) else 0,
    )


def decode_state(machine: str, name: str, value: bytes) -> UnitState:
    """Decode a unit state. Raises one of `feed.DECODE_ERRORS`."""
    return UnitState.from_registry(name, machine, load(value))
