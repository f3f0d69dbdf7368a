"""What happens on machines: ssh, status, journal and fd-forward."""

from __future__ import annotations

import shlex
import sys
import time
from argparse import Namespace
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from services.fleet.ctl import ssh
from services.fleet.ctl.client import Client, Json
from services.fleet.ctl.endpoint import forward
from services.fleet.ctl.errors import ApiError, CommandError
from services.fleet.ctl.units import is_global
from services.fleet.unit import from_argument

LOCAL = Path("/etc/machine-id")
_EVERY_S = 1.0
"""Between looks at a journal that is followed through the API."""
_MOST = 2000
"""Lines that may come in between."""


def status(client: Client, flags: Namespace) -> int:
    """What systemd tells of units, on each machine that has them."""
    for count, word in enumerate(flags.words):
        unit = _known(client, word)
        machines = _machines(client, unit)
        if not machines:
            raise CommandError(f"Unit {unit['name']} does not appear to be loaded.")
        for number in machines:
            if count or number != machines[0]:
                print()
            words = ["systemctl", "status", "-l", unit["name"]]
            ask = partial(_ask_status, client, unit["name"], number)
            if found := _on_machine(client, flags, number, words, ask):
                return found
    return 0


def journal(client: Client, flags: Namespace) -> int:
    """What a unit has logged."""
    if len(flags.words) != 1:
        raise CommandError("One unit file must be provided.")
    unit = _known(client, flags.words[0])
    name = unit["name"]
    if is_global(unit):
        raise CommandError(
            f"Unable to retrieve journal of global unit {name}.",
            f"fleetctl ssh MACHINE journalctl --unit {name}",
        )
    if not unit.get("machineID") or unit.get("currentState", "inactive") == "inactive":
        raise CommandError(f"Unit {name} does not appear to be running.")
    words = ["sudo"] if flags.sudo else []
    words += ["journalctl", "--unit", name, "--no-pager", "-n", str(flags.lines)]
    words += ["--output", flags.output, *(["-f"] if flags.follow else [])]
    ask = partial(_ask_journal, client, flags, name, unit["machineID"])
    return _on_machine(client, flags, unit["machineID"], words, ask)


def shell(client: Client, flags: Namespace) -> int:
    """A shell on a machine, or one command there."""
    words = list(flags.words)
    if flags.unit and flags.machine:
        raise CommandError("Both machine and unit flags provided, please specify only one.")
    if flags.machine:
        host = find_machine(client, flags.machine).get("primaryIP")
    elif flags.unit:
        host = _host_of_unit(client, flags.unit)
    elif words:
        host = _lookup(client, words.pop(0))
    else:
        raise CommandError("Unable to proceed: one machine or unit must be provided")
    if not host:
        raise CommandError("Could not determine address of machine.")
    options = ["-A"] if flags.forward_agent else []
    return ssh.run([*ssh.command(flags, *ssh.address(host, flags.ssh_port), options), *words])


def fd_forward(flags: Namespace) -> int:
    """The far end of `--tunnel`."""
    if len(flags.words) != 1:
        raise CommandError("Provide a single argument", "the path of a Unix socket")
    try:
        forward(flags.words[0])
    except OSError as error:
        raise CommandError(f"Failed dialing remote address: {error.strerror}") from error
    return 0


def _on_machine(
    client: Client, flags: Namespace, number: str, words: Sequence[str], ask: Callable[[], int]
) -> int:
    """Run a program on a machine, which may be this one; where ssh lets nobody in, `ask` the API.

    A server of fleet 1.0 cannot tell: then ssh may ask about the machine, or say what is wrong.
    """
    if LOCAL.exists() and LOCAL.read_text().strip() == number:
        return ssh.run(words)
    host = client.by_number.get(number, {}).get("primaryIP")
    if not host:
        print(f"Error getting machine IP: {number} is gone", file=sys.stderr)
        return 0
    # Standard input is left alone: it may be the list over which a script loops.
    at, command = (*ssh.address(host, flags.ssh_port), ("-n",)), shlex.join(words)
    found = ssh.run([*ssh.command(flags, *at, silent=True), command])
    if found not in ssh.NO_WAY:
        return found
    try:
        return ask()
    except ApiError:
        return ssh.run([*ssh.command(flags, *at), command])


def _ask_status(client: Client, name: str, number: str) -> int:
    text, status = client.ask_machine(f"units/{name}/status", number)
    sys.stdout.write(text)
    return int(status or 0)


def _ask_journal(client: Client, flags: Namespace, name: str, number: str) -> int:
    path, output = f"units/{name}/journal", flags.output
    text, place = client.ask_machine(path, number, lines=max(1, flags.lines), output=output)
    sys.stdout.write(text if flags.lines else "")
    while flags.follow:
        if text and not place:
            raise CommandError(f"machine {number} has an older version, which cannot follow")
        sys.stdout.flush()
        time.sleep(_EVERY_S)
        try:
            text, new = client.ask_machine(path, number, lines=_MOST, output=output, after=place)
        except ApiError as error:  # ssh is not to begin anew.
            raise CommandError(error.message, error.hint) from error
        place = new or place
        sys.stdout.write(text)
    return 0


def find_machine(client: Client, text: str) -> Json:
    """The machine that a number's beginning, an address or a cell of a list means.

    Raises CommandError: there is none, or several.
    """
    number, _, address = text.partition("/")
    number = number.removesuffix("...")
    found = [m for m in client.machines() if m["id"].startswith(number) and number]
    found = found or [m for m in client.machines() if m.get("primaryIP") == (address or text)]
    if len(found) != 1:
        what = "found more than one machine" if found else "machine does not exist"
        raise CommandError(f"Unable to proceed: {what}: {text}", "fleetctl list-machines --full")
    return found[0]


def _known(client: Client, word: str) -> Json:
    name = from_argument(word)
    unit = client.unit(name)
    if unit is None:
        raise CommandError(f"Unit {name} does not exist.")
    return unit


def _machines(client: Client, unit: Json) -> list[str]:
    if is_global(unit):
        return [state["machineID"] for state in client.states(unit["name"])]
    return [unit["machineID"]] if unit.get("machineID") else []


def _lookup(client: Client, word: str) -> str:
    """The address of a machine, or of the one that a unit is on."""
    unit = client.unit(from_argument(word))
    try:
        machine = find_machine(client, word)
    except CommandError:
        if unit is None:
            raise CommandError(
                "Unable to proceed: could not find matching unit or machine",
                "fleetctl list-machines, or fleetctl list-units",
            ) from None
        return _host_of_unit(client, word)
    if unit is not None:
        raise CommandError(
            f"Unable to proceed: ambiguous argument, both machine and unit found for `{word}`.\n"
            "Please use flag `--machine` or `--unit` to refine the search"
        )
    return str(machine.get("primaryIP") or "")


def _host_of_unit(client: Client, word: str) -> str:
    unit = _known(client, word)
    if is_global(unit):
        raise CommandError("Unable to proceed: global units unsupported", "name a machine")
    return str(client.by_number.get(unit.get("machineID", ""), {}).get("primaryIP") or "")
