"""`fleetctl member` and `fleetctl leave`: change a machine's role, or take it out of its cluster.

A member runs etcd and has the key of the cluster's CA. So when a member is demoted or leaves, the
CA is rotated. If the operator's own CA had signed the old CA, it has not signed the new one, and
the server reports that as `losesOwnCA`.

`env` is the file beside a person's credentials that tells fleetctl the members' addresses.
"""

from __future__ import annotations

import shlex
import sys
import time
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from services.cluster.ca import joining, signing
from services.cluster.ctl import arguments, backups, credentials, eviction, local, rotation, tokens
from services.cluster.ctl.local import say
from services.cluster.setup import calls, env_file, markers, system
from services.fleet.client.api import Client, Json
from services.fleet.client.drain import LocalMachine, StillMovingError
from services.fleet.client.errors import FleetError
from services.fleet.client.labels import machine_label
from services.fleet.ctl.command_table import ATTEMPTS
from services.fleet.ctl.flags import Arguments
from services.lib import files
from services.lib.cli.commands import Command, in_package
from services.lib.cli.flags import Flag
from services.lib.cli.values import boolean
from services.lib.errors import StrakeError
from services.lib.machine import identity
from services.lib.machine.identity import API_PORT, MACHINE_PREFIX, PATHS, member_url
from services.lib.systemd.machine_id import read as read_machine_id

_ADDRESS = Flag("address", "This machine's address, if it has several", default="")
COMMANDS = in_package(
    "services.cluster.ctl",
    *tokens.MEMBER_COMMANDS,
    Command(
        "demote",
        "MACHINE",
        "Make a member a worker, and rotate the CA",
        "members:demote",
        (ATTEMPTS,),
    ),
    Command(
        "promote",
        "MACHINE",
        "Make a worker a member, which gives it the CA's key",
        "members:promote",
        (ATTEMPTS,),
    ),
    Command(
        "recover",
        "",
        "After the loss of the quorum, make this survivor the only member; run it as root",
        "recovery:recover",
        (
            Flag("data-dir", "Use this copy of a survivor's data directory", default=""),
            _ADDRESS,
            Flag("force", "Go on although most members are up", boolean),
            backups.GRACE,
        ),
        standalone=True,
    ),
    Command(
        "refresh",
        "[ADDRESS...]",
        "Update the members' addresses in your `env` file, or as root those of a worker",
        "members:refresh",
        standalone=True,
    ),
    Command(
        "rejoin",
        "[ADDRESS...]",
        "Set this member's etcd data aside, and join the running members again; run it as root",
        "recovery:rejoin",
        (_ADDRESS,),
        standalone=True,
    ),
)
_ACCEPT_S = 90.0
_FINISH_S = 600.0


def promote(client: Client, flags: Arguments) -> int:
    machine, _ = _order(client, flags, "member")
    count = len(_await_role(client, flags, machine, "member")["members"])
    say(f"Machine {_label(machine)} is a member; `fleetctl member refresh` adds it to your `env`")
    if count % 2 == 0:
        warning = f"{count} members tolerate no more failures than {count - 1}: use an odd number"
        print(f"WARNING: {warning}", file=sys.stderr)
    return 0


def demote(client: Client, flags: Arguments) -> int:
    listing = arguments.call(client, "GET", "machines")
    machine = eviction.find(listing["machines"], arguments.expect(flags, "machine"), prefer_up=True)
    with eviction.another_member(client, flags, listing, machine) as other:
        _, result = _order(other, flags, "worker")
        _await_role(other, flags, machine, "worker")
        say(f"Machine {_label(machine)} is a worker, and its units keep running")
        say("It knew the CA's key, so the CA is rotated")
        if result["losesOwnCA"]:
            print(eviction.LOSES_OWN_CA, file=sys.stderr)
        rotation.await_rotation(other, flags)
    say("`fleetctl member refresh` removes it from your `env`")
    return 0


def _order(client: Client, flags: Arguments, role: str) -> tuple[Json, Json]:
    """Tell a machine to change its role, and wait until it has accepted. Raises FleetError.

    Return the machine, and the server's response to the request. The request is withdrawn if the
    machine has not accepted it within `_ACCEPT_S`.
    """
    text = arguments.expect(flags, "machine")
    machines = arguments.call(client, "GET", "machines")["machines"]
    machine = eviction.find(machines, text, prefer_up=True)
    path = f"machines/{machine['id']}/role"
    deadline = time.monotonic() + _ACCEPT_S
    result = calls.call(client, "POST", path, {"role": role})
    say(f"Waiting for {_label(machine)} to become a {role}")
    for progress in rotation.poll(client, flags, path):
        if progress["accepted"]:
            break
        if time.monotonic() > deadline:
            calls.call(client, "DELETE", path)
            raise FleetError(
                f"Machine {_label(machine)} has not reacted, and stays a {machine['role']}",
                "it may run an older release; see `journalctl -u fleet -u fleet-join` on it",
            )
    return machine, result


def _await_role(client: Client, flags: Arguments, machine: Json, role: str) -> Json:
    """Wait until a machine is up in its new role, and return the cluster's list of machines."""
    deadline = time.monotonic() + _FINISH_S
    for listing in rotation.poll(client, flags, "machines"):
        found = eviction.find(listing["machines"], machine["id"])
        is_listed = found["address"] in listing["members"]
        should_be_listed = role == "member"
        if found["role"] == role and found["state"] == "up" and is_listed == should_be_listed:
            break
        if time.monotonic() > deadline:
            message = f"Machine {_label(machine)} is not a {role} yet, and keeps trying"
            raise FleetError(message, "`journalctl -u fleet-join` on it says why")
    return listing


def _label(machine: Json) -> str:
    return machine_label(machine["id"], machine["address"])


def refresh(flags: Arguments) -> int:
    """Ask a member for the members' present addresses, and store them.

    With a person's credentials, they are stored in that person's `env`. Without any, the command
    must run on a worker, and stores them for its fleetd. The arguments are addresses to ask instead
    of the stored ones.
    """
    given = local.hosts(*flags.args)
    with local.reporting("refresh the list of members"):
        if not credentials.user_name(flags):
            members = _refresh_machine(given)
            say(f"This machine now uses the members {', '.join(members)}")
            return 0
        if given:
            urls = ",".join(member_url(host, API_PORT) for host in given)
            flags.options = flags.options._replace(endpoint=urls)
        members = credentials.members(flags)
        path = Path(flags.options.cert_file).expanduser().with_name(env_file.ENV_FILE)
        env_file.set_members(path, members)
    say(f"The members are {', '.join(members)}\nTo use them, run: . {path}")
    return 0


def _refresh_machine(given: tuple[str, ...]) -> tuple[str, ...]:
    """Store the members' addresses. fleetd reads them again after each failed request."""
    if (own := identity.load()) is None:
        hint = "source the file `env` of your credentials, or run this on a worker"
        raise StrakeError("there are neither a person's credentials nor a machine's", hint)
    local.require_root("a worker")
    if own.is_member:
        hint = "if the cluster has lost this one, run `sudo fleetctl member rejoin ADDRESS`"
        raise StrakeError("a member follows the others by itself", hint)
    name = MACHINE_PREFIX + read_machine_id()
    key = PATHS.key.read_bytes()
    try:
        admission = joining.renew(
            given or own.members, name, key, PATHS.ca.read_text(), signing.successor, issue=False
        )
    except joining.JoinError as error:
        if error.status not in (400, joining.NOT_ENROLLED):
            raise
        # The cluster does not know this worker, or has a CA that the worker does not know (400).
        # So the hint is to join again. Joining replaces the metadata from the old token, which
        # units may depend on, so the new token repeats it.
        pairs = (f"--metadata={key}={value}" for key, value in own.metadata.items())
        create = shlex.join(("fleetctl", "token", "create", *pairs))
        raise StrakeError(
            error.message,
            "if the cluster was restored from an older backup, join it again, which stops no unit",
            command=f"{create} | ssh core@THIS-MACHINE sudo fleetctl join --force -",
        ) from error
    replace(identity.load() or own, members=admission.members).save()
    return admission.members


def leave(flags: Arguments) -> int:
    arguments.expect(flags)
    with local.reporting("leave the cluster"):
        local.require_root("the machine that leaves")
        if (own := identity.load()) is None:
            raise StrakeError("this machine is not part of a secure cluster")
        if own.is_member and own.members == (own.address,):
            raise StrakeError("this is the only member", "first promote or add another")
        machine_id = read_machine_id()
        # If an earlier run was interrupted after the eviction, only the cleanup below is left.
        if not _has_stopped_units():
            result = _drain_and_evict(own, LocalMachine(machine_id), flags.force)
            say("Stopping the remaining units")
            _await_stopped_units()
            if result["losesOwnCA"]:
                print(eviction.LOSES_OWN_CA, file=sys.stderr)
        markers.LEFT.set(PATHS)
        system.stop(system.JOIN_UNIT, system.FLANNEL, "fleet.socket", system.FLEET)
        if own.is_member:
            system.retire_etcd(PATHS)
        _delete_identity()
    say(f"This machine has left the cluster {own.name}, and has deleted its keys")
    if own.is_member:
        say("It knew the CA's key, so the cluster rotates its CA and revokes all join tokens")
        say("Everybody who has credentials must then run `fleetctl user renew`")
    else:
        say("Its config may still have a valid join token: see `fleetctl token list`")
    return 0


def _delete_identity() -> None:
    PATHS.settings.unlink()
    for path in PATHS.directory.iterdir():
        if path.is_dir():
            files.remove_tree(path)
        elif path != markers.LEFT.path(PATHS):
            path.unlink()


def _drain_and_evict(own: identity.Identity, machine: LocalMachine, force: bool) -> Json:
    """Move the units away, and evict this machine.

    After a failure, the machine is uncordoned again, unless it was cordoned before.
    """
    was_cordoned = machine.is_cordoned()
    try:
        say("Moving the units to other machines")
        if force:
            with suppress(StillMovingError):
                machine.drain()
        elif staying := machine.drain():
            hint = "`fleetctl explain` says why; to stop them, pass --force"
            raise StrakeError(f"these units have not moved: {', '.join(staying)}", hint)
        with calls.other_members(own) as client:
            return calls.call(client, "POST", f"machines/{machine.machine_id}/leave", {})
    except StrakeError:
        if not was_cordoned:
            with suppress(FleetError):
                machine.uncordon()
        raise


def _has_stopped_units() -> bool:
    """Return whether fleetd has stopped all units after an eviction.

    fleetd shows that by posting a login message, once the last unit has stopped.
    """
    return system.shown_problem(PATHS).endswith("evicted from its cluster")


def _await_stopped_units() -> None:
    """Wait until fleetd has noticed the eviction, and has stopped its units."""
    deadline = time.monotonic() + _FINISH_S
    while not _has_stopped_units():
        if time.monotonic() > deadline:
            hint = "see `journalctl -u fleet`, and run this command again"
            raise StrakeError("the cluster has removed this machine, but its units still run", hint)
        time.sleep(0.5)
