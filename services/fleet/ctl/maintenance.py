"""drain, cordon, uncordon, rebalance and rolling-restart: a cluster that is cared for."""

from __future__ import annotations

import sys
from argparse import Namespace

from services.fleet.ctl import waiting
from services.fleet.ctl.client import Client
from services.fleet.ctl.columns import machine_label
from services.fleet.ctl.errors import CommandError
from services.fleet.ctl.lifecycle import restart_one
from services.fleet.ctl.remote import find_machine
from services.fleet.ctl.units import find, place
from services.fleet.unit import from_argument


def cordon(client: Client, flags: Namespace) -> int:
    """Have machines take no further unit."""
    return _mark(client, flags, "cordon", "takes no further unit")


def uncordon(client: Client, flags: Namespace) -> int:
    """Have them take units again."""
    return _mark(client, flags, "uncordon", "takes units again")


def _mark(client: Client, flags: Namespace, verb: str, done: str) -> int:
    for number, shown in _machines(client, flags):
        client.call("POST", f"machines/{number}/{verb}", {})
        print(f"Machine {shown} {done}")
    return 0


def _machines(client: Client, flags: Namespace) -> list[tuple[str, str]]:
    """The machines that are meant, with their labels. Raises CommandError: one is not known."""
    if not flags.words:
        raise CommandError("No machines given", "fleetctl list-machines")
    found = [find_machine(client, word) for word in flags.words]
    return [(row["id"], machine_label(row["id"], row.get("primaryIP", ""))) for row in found]


def drain(client: Client, flags: Namespace) -> int:
    """Move all units off machines, and wait until they run elsewhere."""
    for number, shown in _machines(client, flags):
        moving = [u["name"] for u in client.units() if u.get("machineID") == number]
        client.call("POST", f"machines/{number}/drain", {})
        if flags.no_block:
            print(f"Triggered drain of machine {shown}")
            continue
        _await_moved(client, flags, number, moving)
        print(f"Machine {shown} is empty but for global units, and takes no further unit")
    return 0


def _await_moved(client: Client, flags: Namespace, number: str, names: list[str]) -> None:
    deadline, told = waiting.Deadline(client, flags), False
    while names:
        for name, unit in client.cache.units(names).items():
            where = unit.get("machineID", "") if unit else ""
            if unit and where not in ("", number):
                print(f"Unit {name} moved to {place(client, where)}", flush=True)
            if not unit or where not in ("", number):
                names.remove(name)
        if names and deadline.attempts >= 1 and not told:
            told = True
            for name in names:
                waiting.explain(client, name)
        if names and not deadline.pause():
            raise CommandError(f"timed out with {len(names)} units left, such as {names[0]}")


def rebalance(client: Client, flags: Namespace) -> int:
    """Move units from full machines to empty ones."""
    moves = client.call("POST", "rebalance", {}).get("moves", ())
    for move in moves:
        where = place(client, move["machineID"])
        print(f"Unit {move['name']} leaves {where}: {move.get('reason', '')}")
    if not moves:
        print("Nothing to move")
    return 0


def rolling_restart(client: Client, flags: Namespace) -> int:
    """Restart units one after another, each when the one before it stays up."""
    if not flags.words:
        raise CommandError("No units given")
    words = [from_argument(word).replace("@.", "@*.") for word in flags.words]
    units = [u for u in find(client, words) if u.get("desiredState") == "launched"]
    if not units:
        raise CommandError("None of these units runs", "fleetctl list-units")
    for done, unit in enumerate(units):
        name = unit["name"]
        try:
            restart_one(client, flags, name)
            waiting.for_steady(client, name)
        except CommandError:
            left = len(units) - done - 1
            print(f"{done} units were restarted, {left} were left alone", file=sys.stderr)
            raise
    return 0
