"""`fleetctl list-certificates` and `fleetctl evict`: the machines that a secure cluster knows."""

from __future__ import annotations

import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from urllib.parse import urlsplit

from services.cluster.ctl import arguments
from services.fleet.client.api import Client, Json
from services.fleet.client.endpoint import connect
from services.fleet.client.errors import FleetError
from services.fleet.client.labels import machine_label
from services.fleet.client.units import requirements_of
from services.fleet.ctl.flags import Arguments
from services.fleet.model import CutOff
from services.lib.machine.identity import API_PORT, member_url

_GONE = ("evicted", "evicting")
LOSES_OWN_CA = (
    "WARNING: your own CA has not signed the new one:"
    " run `fleetctl rotate-ca --ca-cert FILE --ca-key FILE` next"
)


def list_certificates(client: Client, flags: Arguments) -> int:
    arguments.expect(flags)
    machines = arguments.call(client, "GET", "machines")["machines"]
    columns = ("address", "hostname", "role", "state", "expires", "problem")
    rows = [
        [machine_label(machine["id"], full=flags.full), *(machine[column] for column in columns)]
        for machine in machines
    ]
    return arguments.print_list(
        flags, machines, "MACHINE IP HOSTNAME ROLE STATE EXPIRES PROBLEM", rows
    )


def find(machines: Sequence[Json], text: str, *, prefer_up: bool = False) -> Json:
    """Look up a machine by ID prefix, address, host name or label. Raises FleetError.

    A reinstalled machine has two records with one address. `prefer_up` selects the one that is up.
    An eviction must not, because it may be meant for either.
    """
    matches = _named_by(text, machines)
    matches = [machine for machine in matches if machine["state"] not in _GONE] or matches
    if prefer_up and len({machine["address"] for machine in matches}) == 1:
        matches = [machine for machine in matches if machine["state"] == "up"] or matches
    if not matches:
        raise FleetError(f"No machine matches {text}", command="fleetctl list-certificates")
    if len(matches) > 1:
        names = ", ".join(f"{machine['id']} ({machine['state']})" for machine in matches)
        raise FleetError(f"Several machines match {text}: {names}", "give the machine's ID")
    return matches[0]


def _named_by(text: str, machines: Sequence[Json]) -> list[Json]:
    # A label looks like `1a2b3c4d.../10.0.0.1`.
    prefix = text.partition("/")[0].removesuffix("...").lower()
    return [
        machine
        for machine in machines
        if (prefix and machine["id"].startswith(prefix))
        or text.lower() in (machine["address"], machine["hostname"].lower())
    ]


def evict(client: Client, flags: Arguments) -> int:
    """Evict a machine. A member cannot evict itself, so another one is asked."""
    text = arguments.expect(flags, "machine")
    listing = arguments.call(client, "GET", "machines")
    machine = find(listing["machines"], text)
    endpoint_hosts = {urlsplit(url.strip()).hostname for url in flags.options.endpoint.split(",")}
    with another_member(client, flags, listing, machine) as other:
        return _evict(other, flags, machine, is_endpoint=machine["address"] in endpoint_hosts)


@contextmanager
def another_member(
    client: Client, flags: Arguments, listing: Json, machine: Json
) -> Iterator[Client]:
    """Yield a client that does not depend on `machine`, if the endpoints allow that.

    If `machine` is one of several members and the endpoints use HTTPS, it is removed from the
    endpoints in `flags`. Otherwise `client` itself is yielded. `listing` is the response of the
    route `machines`, whose `servedBy` is the ID of the member that sent it.
    """
    others = [host for host in listing["members"] if host != machine["address"]]
    if machine["role"] == "member" and others and flags.options.endpoint.startswith("https:"):
        given = [url for url in flags.options.endpoint.split(",") if url.strip()]
        urls = [url for url in given if urlsplit(url).hostname != machine["address"]]
        # Use the other members' addresses if no endpoint is left. Do so too if none was removed
        # although `machine` has responded: an endpoint then leads to it under another name.
        if not urls or (urls == given and machine["id"] == listing["servedBy"]):
            urls = [member_url(host, API_PORT) for host in others]
        flags.options = flags.options._replace(endpoint=",".join(urls))
        with connect(flags.options) as other:
            yield other
    else:
        yield client


def _evict(client: Client, flags: Arguments, machine: Json, is_endpoint: bool) -> int:
    from services.cluster.ctl import rotation

    label = machine_label(machine["id"], machine["address"])
    is_member = machine["role"] == "member"
    request = {"keepToken": flags.keep_token}
    result = arguments.call(client, "POST", f"machines/{machine['id']}/evict", request)
    print(f"Machine {label} evicted", flush=True)
    if is_member:
        print("It knows the CA's key, so the CA is rotated", flush=True)
        rotation.print_revoked(result["revokedTokens"])
    elif result["revokedTokens"]:
        print(f"Revoked the token {machine['token']}, because the machine's config contains it")
        print("New machines need another: `fleetctl token create --config`", flush=True)
    elif flags.keep_token:
        warning = (
            f"under a new machine ID, it can join again while its token {machine['token']} is valid"
        )
        print(f"WARNING: {warning}", file=sys.stderr)
    if result["losesOwnCA"]:
        print(LOSES_OWN_CA, file=sys.stderr)
    if flags.no_block:
        return 0
    started = time.monotonic()
    explained = False
    for listing in rotation.poll(client, flags, "machines"):
        if find(listing["machines"], machine["id"])["state"] != "evicting":
            break
        if not explained and time.monotonic() > started + rotation.EXPLAIN_AFTER_S:
            explained = True
            print("Waiting for its lease to expire before its units move", file=sys.stderr)
    _name_units_that_stay(client, machine["id"])
    if is_member:
        rotation.await_rotation(client, flags)
        address = machine["address"]
        if is_endpoint and address not in arguments.call(client, "GET", "machines")["members"]:
            print(f"Remove {address} from your `env` file with `fleetctl member refresh`")
    return 0


def _name_units_that_stay(client: Client, machine_id: str) -> None:
    for unit in client.units():
        if unit.get("machineID") == machine_id and requirements_of(unit).cut_off is CutOff.STAY:
            name = unit["name"]
            hint = (
                f"to start it elsewhere without the data, run `fleetctl unload {name}` and start it"
            )
            print(f"Unit {name} does not move, because its data stays behind", file=sys.stderr)
            print(f"hint: {hint}", file=sys.stderr)
