"""The maintenance commands: cordon, uncordon, rebalance and recover.

The *registry* is fleet's record in etcd of the units and where they should run.

When etcd has been emptied or restored from a backup, the registry may lack units that are running.
The machines do not stop those units, but keep them. `recover` lists the kept units. With `--keep`
it writes them back into the registry, and with `--discard` it lets the registry's state apply.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Sequence

from services.fleet.client import waiting
from services.fleet.client.api import GOAL_TIMEOUT_S, Client
from services.fleet.client.errors import FleetError
from services.fleet.client.labels import machine_label
from services.fleet.client.units import machine_label_for, matches
from services.fleet.client.waiting import Wait
from services.fleet.ctl.flags import Arguments, UsageError, wait_of
from services.fleet.ctl.remote import find_machine
from services.lib.cli.table import table_lines

_RECOVER_ATTEMPTS = 15
"""The default for `--block-attempts` in `recover`."""


def cordon(client: Client, flags: Arguments) -> int:
    """Mark machines unschedulable."""
    return _set_cordon(client, flags, cordoned=True)


def uncordon(client: Client, flags: Arguments) -> int:
    """Mark machines schedulable again."""
    return _set_cordon(client, flags, cordoned=False)


def _set_cordon(client: Client, flags: Arguments, cordoned: bool) -> int:
    for machine_id, label in machines_of(client, flags):
        client.cordon(machine_id, cordoned)
        print(f"Machine {label} {'cordoned' if cordoned else 'uncordoned'}")
    return 0


def machines_of(client: Client, flags: Arguments) -> list[tuple[str, str]]:
    """Resolve the arguments to machine IDs and labels. Raises FleetError."""
    if not flags.args:
        raise FleetError("No machines given", command="fleetctl list-machines")
    found = [find_machine(client, argument) for argument in flags.args]
    return [(row["id"], machine_label(row["id"], row.get("primaryIP", ""))) for row in found]


def interruption_warning(name: str, reason: str) -> str:
    return f"WARNING: {name} stops before it starts elsewhere: {reason}"


def rebalance(client: Client, flags: Arguments) -> int:
    """Have the instances of each template, and the number of units, spread evenly."""
    for name, reason in client.preview("preview-rebalance", {}).items():
        print(interruption_warning(name, reason), file=sys.stderr)
    moves = client.call("POST", "rebalance", {}, wait=GOAL_TIMEOUT_S).get("moves", ())
    for move in moves:
        where = machine_label_for(client, move["machineID"])
        print(f"Unit {move['name']} is moving off {where}: {move.get('reason', '')}")
    if not moves:
        print("Nothing to move")
    elif not flags.no_block:
        sys.stdout.flush()
        sources = {move["name"]: move["machineID"] for move in moves}
        waiting.for_moves(client, wait_of(flags), sources)
    return 0


def recover(client: Client, flags: Arguments) -> int:
    """List the units that machines keep after a loss of the registry, or decide their fate."""
    if flags.keep and flags.discard:
        raise UsageError("--keep cannot be used with --discard")
    kept = _kept(client, flags.args)
    if flags.json and not (flags.keep or flags.discard):
        print(json.dumps([{"name": name, "machineID": where} for name, where in kept], indent=2))
    elif not kept:
        if flags.args:
            raise FleetError("No machine keeps these units", command="fleetctl recover")
        print("No machine keeps any units against the registry")
    elif flags.keep or flags.discard:
        _decide(client, flags, kept)
    else:
        _print_kept(client, kept)
    return 0


def _print_kept(client: Client, kept: Sequence[tuple[str, str]]) -> None:
    rows = [[name, machine_label_for(client, machine_id)] for name, machine_id in kept]
    for line in table_lines([["UNIT", "MACHINE"], *rows], tabs=True):
        print(line)
    print(
        "The registry is new or was restored, and it would stop these units. Either restore a\n"
        "current backup of etcd, or pass --keep to write them into the registry as they are,\n"
        "or pass --discard to obey the registry.",
        file=sys.stderr,
    )


def _decide(client: Client, flags: Arguments, kept: Sequence[tuple[str, str]]) -> None:
    """Request `--keep` or `--discard` for the `kept` units, and wait until none is kept any more.

    `kept` has the name and the machine ID of each unit. Raises FleetError at the deadline.
    """
    names = sorted({name for name, _ in kept})
    action = "keep" if flags.keep else "discard"
    deadline = waiting.Deadline(client, Wait(flags.block_attempts or _RECOVER_ATTEMPTS))
    request = {"units": names, "action": action, "trustWorkers": flags.trust_workers}
    client.call("POST", "recover", request)
    while left := _kept(client, names):
        # Repeat the request every two seconds, in case it has lost a race with the scheduler.
        if deadline.new_attempt():
            client.call("POST", "recover", request)
        if not deadline.pause():  # The time is up.
            name, machine_id = left[0]
            message = f"Unit {name} is still kept by {machine_label_for(client, machine_id)}"
            raise FleetError(message, command=f"fleetctl explain {name}")
    for name, machine_id in kept:
        result = "is in the registry again" if flags.keep else "follows the registry again"
        print(f"Unit {name} on {machine_label_for(client, machine_id)} {result}")


def _kept(client: Client, arguments: Sequence[str]) -> list[tuple[str, str]]:
    """Return the kept units that the arguments select, or all, each with its machine ID."""
    return sorted(
        (name, machine["id"])
        for machine in client.machines()
        for name in machine.get("kept", ())
        if not arguments or any(name == arg or matches(name, arg) for arg in arguments)
    )
