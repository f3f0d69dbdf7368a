"""The commands that run on cluster machines: ssh, status, journal and fd-forward."""

from __future__ import annotations

import os
import select
import shlex
import socket
import sys
import time
from collections.abc import Callable, Sequence
from functools import partial

from services.fleet.client import ssh
from services.fleet.client.api import Client, Json
from services.fleet.client.errors import ApiError, FleetError
from services.fleet.client.units import is_global, machine_label_for
from services.fleet.ctl.flags import Arguments
from services.fleet.model import NEVER_RAN, Outcome
from services.fleet.unit import from_argument
from services.lib.systemd import machine_id as local_id
from services.lib.systemd import systemctl

_FORBIDDEN = 403
_POLL_S = 1.0
"""The polling interval for `journal --follow` through the API."""
_MAX_POLL_LINES = 2000
"""The maximum number of journal lines per poll."""


def status(client: Client, flags: Arguments) -> int:
    """Print `systemctl status` for units, from each machine that has them."""
    for position, argument in enumerate(flags.args):
        unit = _require_unit(client, argument)
        machines = _machines(client, unit)
        if not machines:
            raise FleetError(f"Unit {unit['name']} does not appear to be loaded.")
        for machine_id in machines:
            is_first = position == 0 and machine_id == machines[0]
            if not is_first:
                print()
            _print_cause(client, unit["name"], machine_id)
            argv = list(systemctl.command("status", "-l", unit["name"]))
            via_api = partial(_status_via_api, client, unit["name"], machine_id)
            if exit_status := _on_machine(client, flags, machine_id, argv, via_api):
                return exit_status
    return 0


def journal(client: Client, flags: Arguments) -> int:
    """Print the journal of a unit."""
    if len(flags.args) != 1:
        raise FleetError("One unit file must be provided.")
    unit = _require_unit(client, flags.args[0])
    name = unit["name"]
    machines = _machines(client, unit)
    if flags.machine:
        machines = [
            candidate
            for candidate in machines
            if candidate == find_machine(client, flags.machine)["id"]
        ]
    if not machines or unit.get("currentState", "inactive") == "inactive":
        raise FleetError(f"Unit {name} does not appear to be running.")
    if flags.follow and len(machines) > 1:
        raise FleetError(
            f"Unit {name} is on {len(machines)} machines, and only one can be followed.",
            command=f"fleetctl journal --follow --machine {machines[0][:8]} {name}",
        )
    argv = _journalctl_command(flags, name)
    worst_status = 0
    for machine_id in machines:
        if len(machines) > 1:
            print(f"-- {machine_label_for(client, machine_id)} --")
        _print_cause(client, name, machine_id)
        via_api = partial(_journal_via_api, client, flags, name, machine_id)
        worst_status = max(worst_status, _on_machine(client, flags, machine_id, argv, via_api))
    return worst_status


def _journalctl_command(flags: Arguments, name: str) -> list[str]:
    argv = ["sudo"] if flags.sudo else []
    argv += ["journalctl", "--unit", name, "--no-pager", "-n", str(flags.lines)]
    argv += ["--output", flags.output, *(["-f"] if flags.follow else [])]
    return argv


def _print_cause(client: Client, name: str, machine_id: str) -> None:
    """Print why a unit never ran, which systemd does not show.

    Raises:
        FleetError: the machine has a unit of its own with this name, so that systemd would show
            the wrong unit.
    """
    for state in client.cache.states([name])[name]:
        if state.machine == machine_id and state.outcome in NEVER_RAN:
            message = f"Unit {name} on {machine_label_for(client, machine_id)}: {state.cause}"
            if state.outcome == Outcome.REFUSED and state.load == "error":
                raise FleetError(message)
            print(message, file=sys.stderr)


def shell(client: Client, flags: Arguments) -> int:
    """Open a shell or run a command on a machine over SSH."""
    argv = list(flags.args)
    if flags.unit and flags.machine:
        raise FleetError("Both machine and unit flags provided, please specify only one.")
    if flags.machine:
        host = find_machine(client, flags.machine).get("primaryIP")
    elif flags.unit:
        host = _host_of_unit(client, flags.unit)
    elif argv:
        host = _lookup(client, argv.pop(0))
    else:
        raise FleetError("Unable to proceed: one machine or unit must be provided")
    if not host:
        raise FleetError("Could not determine address of machine.")
    options = ["-A"] if flags.forward_agent else []
    host_name, port = ssh.address(host, flags.ssh_port)
    return ssh.run([*ssh.command(flags.options, host_name, port, options), *argv])


def fd_forward(flags: Arguments) -> int:
    """Proxy stdin and stdout to a Unix socket. `--tunnel` runs this on the remote host."""
    if len(flags.args) != 1:
        raise FleetError("Provide a single argument", "pass the path of a Unix socket")
    try:
        _forward(flags.args[0])
    except OSError as error:
        raise FleetError(f"Failed dialing remote address: {error.strerror}") from error
    return 0


def _on_machine(
    client: Client,
    flags: Arguments,
    machine_id: str,
    argv: Sequence[str],
    via_api: Callable[[], int],
) -> int:
    """Run a command on a machine, locally or over SSH, and return its exit status.

    For another machine, three ways are tried in turn:

    1. SSH without prompts or error messages.
    2. If SSH cannot connect, `via_api`, which gets the same output through fleet's API.
    3. If the API fails too, as with fleet 1.0, SSH again, so that it can prompt for the host key or
       print its error. This step is left out if the API has refused the user.
    """
    if local_id.find() == machine_id:
        return ssh.run(argv)
    if machine_id not in client.machines_by_id:
        raise FleetError(f"Error getting machine IP: {machine_id} is not in the cluster")
    host = client.machines_by_id[machine_id].get("primaryIP")
    if not host:
        return via_api()
    host_name, port = ssh.address(host, flags.ssh_port)
    # Pass -n, because a calling script may be looping over its stdin.
    ssh_argv = partial(ssh.command, flags.options, host_name, port, ("-n",))
    command = shlex.join(argv)
    exit_status = ssh.run([*ssh_argv(silent=True), command])
    if exit_status not in ssh.CONNECT_FAILURES:
        return exit_status
    try:
        return via_api()
    except ApiError as error:
        if error.code == _FORBIDDEN:
            raise
        return ssh.run([*ssh_argv(), command])


def _status_via_api(client: Client, name: str, machine_id: str) -> int:
    text, status = client.query_machine(f"units/{name}/status", machine_id)
    sys.stdout.write(text)
    return int(status) if status.isdecimal() else 0


def _journal_via_api(client: Client, flags: Arguments, name: str, machine_id: str) -> int:
    """Print a journal through the API. With `--follow`, poll for the entries after a cursor."""
    path = f"units/{name}/journal"
    output = flags.output
    # Even `--lines 0` asks for one line, to get the cursor from which to follow.
    text, cursor = client.query_machine(path, machine_id, lines=max(1, flags.lines), output=output)
    sys.stdout.write(text if flags.lines else "")
    while flags.follow:
        sys.stdout.flush()
        time.sleep(_POLL_S)
        try:
            text, new_cursor = client.query_machine(
                path, machine_id, lines=_MAX_POLL_LINES, output=output, after=cursor
            )
        except ApiError as error:  # An ApiError would make the caller start over with SSH.
            raise FleetError(error.message, error.hint) from error
        cursor = new_cursor or cursor
        sys.stdout.write(text)
    return 0


def find_machine(client: Client, text: str) -> Json:
    """Look up a machine by ID prefix, IP address, or label such as `113f16a7.../172.17.8.103`.

    Raises:
        FleetError: no machine matches, or several do.
    """
    machine_id, _, address = text.partition("/")
    machine_id = machine_id.removesuffix("...")
    matches = [
        machine
        for machine in client.machines()
        if machine_id and machine["id"].startswith(machine_id)
    ]
    if not matches:
        wanted_ip = address or text
        matches = [
            machine for machine in client.machines() if machine.get("primaryIP") == wanted_ip
        ]
    if len(matches) != 1:
        what = "found more than one machine" if matches else "machine does not exist or is down"
        raise FleetError(
            f"Unable to proceed: {what}: {text}", command="fleetctl list-machines --full"
        )
    return matches[0]


def _require_unit(client: Client, argument: str) -> Json:
    name = from_argument(argument)
    unit = client.unit(name)
    if unit is None:
        raise FleetError(f"Unit {name} does not exist.")
    return unit


def _machines(client: Client, unit: Json) -> list[str]:
    if is_global(unit):
        return [state.machine for state in client.states(unit["name"])]
    return [unit["machineID"]] if unit.get("machineID") else []


def _lookup(client: Client, argument: str) -> str:
    """Return the IP address of the machine that `argument` names, or of the named unit's."""
    unit = client.unit(from_argument(argument))
    try:
        machine = find_machine(client, argument)
    except FleetError:
        if unit is None:
            raise FleetError(
                "Unable to proceed: could not find matching unit or machine",
                "check `fleetctl list-machines` and `fleetctl list-units`",
            ) from None
        return _host_of_unit(client, argument)
    if unit is not None:
        raise FleetError(
            "Unable to proceed: ambiguous argument, both machine and unit found for "
            f"`{argument}`.\n"
            "Please use flag `--machine` or `--unit` to refine the search"
        )
    return str(machine.get("primaryIP") or "")


def _host_of_unit(client: Client, argument: str) -> str:
    unit = _require_unit(client, argument)
    if is_global(unit):
        raise FleetError("Unable to proceed: global units unsupported", "specify a machine instead")
    machine = client.machines_by_id.get(unit.get("machineID", ""), {})
    return str(machine.get("primaryIP") or "")


def _forward(path: str, incoming: int = 0, outgoing: int = 1) -> None:
    """Proxy between a Unix socket and two file descriptors until the socket closes."""
    with socket.socket(socket.AF_UNIX) as sock:
        sock.connect(path)
        waiting: Sequence[int | socket.socket] = (incoming, sock)
        while True:
            ready, _, _ = select.select(waiting, (), ())
            if incoming in ready:
                data = os.read(incoming, 1 << 16)
                if not data:
                    waiting = (sock,)
                    sock.shutdown(socket.SHUT_WR)
                else:
                    sock.sendall(data)
            if sock in ready:
                data = sock.recv(1 << 16)
                if not data:
                    return
                _write_all(outgoing, data)


def _write_all(descriptor: int, data: bytes) -> None:
    while data:
        written = os.write(descriptor, data)
        data = data[written:]
