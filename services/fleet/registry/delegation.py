"""The changes of shared keys that a worker asks a member to make, and the member's rule for them.

A member may write all keys, and a worker only its own. But a worker sometimes has to change a key
that all machines share: after it has stopped web.service, it deletes `holder/web.service` if that
key names it. etcd's permissions cover key ranges, and cannot depend on a value.

The worker therefore sends such a transaction to a member. The member builds the transaction that a
correct agent would have sent, and refuses the worker's unless the two are equal. These changes are
allowed:

- the *release* of a unit, by which the machine gives up a unit that the engine has taken away,
- the end of a `RunOnce=` unit, or the last run of a timer, that is assigned to the machine,
- the announcement that the machine keeps running a unit that an emptied or restored registry
  disagrees about, and the withdrawal of that announcement,
- the response to a request for the machine's journal,
- the layout version of an empty registry.
"""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from services.fleet.model import JobState, Unit
from services.fleet.registry import changes
from services.fleet.registry.feed import DECODE_ERRORS, decode_unit
from services.fleet.registry.store import Change, Guard, Item
from services.fleet.unit import check_name, timers
from services.fleet.unit_state import checked_time
from services.lib.errors import StrakeError

Json = dict[str, Any]

PATH = "registry/changes"
"""The route of the members' API that takes the changes."""
REFUSAL = "a worker may not make this change"
"""How a refusal begins. Released members send these words, so they must stay."""
_SHARED = ("holder/", "placed/", "units/", "kept/", "answered/", "version")


class RefusedError(StrakeError):
    """A change is none of those that a worker may ask for."""


def is_shared(change: Change) -> bool:
    """Return whether a worker needs a member for a change."""
    keys = (*(key for key, _ in change.puts), *change.deletes)
    return any(key.startswith(_SHARED) for key in keys)


def approve(change: Change, machine: str, stored: Mapping[str, Item]) -> Change | None:
    """Return the transaction to commit for `machine`, or None if its guards have already failed.

    `stored` has the current values of the guarded keys. Raises RefusedError.

    The result has no lease. etcd lets a worker renew a lease only if the worker may write all keys
    on that lease, so one shared key on it would keep the worker from renewing it.
    """
    if change.puts:
        key, _ = change.puts[0]
    else:
        key = change.deletes[0] if change.deletes else ""
    try:
        # The first key tells the kind of change. True means that it is written, False that it is
        # deleted.
        match key.split("/"), bool(change.puts):
            case [["placed", _, name], False]:
                return _release(change, name, machine, stored)
            case [["units", name], True]:
                return _finish(change, name, machine, stored)
            case [["kept", name, _], True]:
                return _keep(change, name, machine)
            case [["kept", name, _], False]:
                return _one_of(change, changes.withdraw(name, machine))
            case [["answered", request], True]:
                _, response = change.puts[0]
                return _one_of(change, changes.answer(machine, request, response, lease=0))
            case [["version"], True]:
                return _one_of(change, changes.initialize())
    except DECODE_ERRORS as error:
        raise _refusal(key) from error
    raise _refusal(key)


def _release(change: Change, name: str, machine: str, stored: Mapping[str, Item]) -> Change | None:
    """Approve the release of a unit, if the engine has set its assignment to `INACTIVE`.

    Return None if the assignment has changed since the worker read it.
    """
    revision = _guarded_revision(change)
    approved = _one_of(change, *changes.release(name, machine, revision))
    item = stored.get(approved.guards[0].key)  # The first guard is on the assignment.
    if item is None or item.revision != revision:
        return None
    if changes.decode_assignment(item.value or b"").desired is not JobState.INACTIVE:
        raise ValueError("the engine has not asked for the release")
    return approved


def _finish(change: Change, name: str, machine: str, stored: Mapping[str, Item]) -> Change | None:
    """Approve storing a timer's last run, or the end of a `RunOnce=` unit.

    Return None if the unit has changed since the worker read it. Otherwise a guard is added, so
    that the change applies only if the unit is assigned to this machine.
    """
    item = stored.get(f"units/{name}")
    revision = _guarded_revision(change)
    if item is None or item.revision != revision:
        return None
    unit = decode_unit(name, item.value or b"")
    if unit.desired is not JobState.LAUNCHED:
        raise ValueError("the unit is not running")
    if timers.is_timer(name):
        _, value = change.puts[0]
        last_run = checked_time(changes.load(value)["last_run"])
        unit = replace(unit, last_run=last_run)
    elif unit.requirements.run_once:
        unit = replace(unit, finished=True)
    else:
        raise ValueError("the unit cannot finish")
    approved = _one_of(change, changes.put_unit(unit, item.revision))
    assigned = Guard(f"placed/{machine}/{name}", exists=True)
    return replace(approved, guards=(*approved.guards, assigned))


def _keep(change: Change, name: str, machine: str) -> Change:
    """Approve the announcement that the machine keeps a unit running against the registry.

    The announcement contains the unit file, which `fleetctl recover --keep` can write back into
    the registry. The result is marked as coming from a worker, because a worker's unit file is
    accepted only with `--trust-workers`.
    """
    check_name(name)
    _, value = change.puts[0]
    fields = changes.load(value)
    text = fields["text"] + ""  # This raises TypeError unless it is a string.
    unit = Unit(name, text, JobState(fields["desired"]))
    _one_of(change, changes.keep(unit, machine, lease=0))
    return changes.keep(unit, machine, lease=0, by_worker=True)


def _guarded_revision(change: Change) -> int:
    """Return the revision that the first guard demands. Raises ValueError if it demands none."""
    if not (change.guards and change.guards[0].revision):
        raise ValueError("the change is unconditional")
    return change.guards[0].revision


def _one_of(change: Change, *allowed: Change) -> Change:
    """Return the change without its lease. Raises ValueError unless it equals an allowed one."""
    change = replace(change, lease=0)
    if change not in allowed:
        raise ValueError("an agent does not make this change")
    return change


def _refusal(key: str) -> RefusedError:
    return RefusedError(f"{REFUSAL} to {key[:300]!r}")


def encode(change: Change) -> Json:
    """Convert a change, without its lease, to JSON."""
    return {
        "guards": [
            [guard.key, _text(guard.value), guard.revision, guard.exists] for guard in change.guards
        ],
        "puts": [[key, _text(value)] for key, value in change.puts],
        "deletes": list(change.deletes),
    }


def decode(fields: Any) -> Change:
    """Reverse `encode`. Raises RefusedError."""
    try:
        guards = tuple(
            Guard(
                _key(key),
                None if value is None else b64decode(value),
                None if revision is None else int(revision),
                None if exists is None else bool(exists),
            )
            for key, value, revision, exists in fields["guards"]
        )
        puts = tuple((_key(key), b64decode(value)) for key, value in fields["puts"])
        return Change(guards, puts, tuple(map(_key, fields["deletes"])))
    except (*DECODE_ERRORS, OverflowError) as error:
        raise RefusedError("the change is malformed") from error


def _text(value: bytes | None) -> str | None:
    return None if value is None else b64encode(value).decode()


def _key(key: object) -> str:
    if not (isinstance(key, str) and key.isprintable()):
        raise ValueError("not a key")
    return key
