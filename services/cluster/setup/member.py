"""Turning a machine into a member, and keeping its certificates and its address right.

A member's `Identity` is saved last, because etcd may start once that exists. Only a founder has the
`token` that etcd calls the initial cluster token.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from urllib.parse import urlsplit

from services.cluster.ca import certificates
from services.cluster.ca.seed import MemberSeed, subnet_file
from services.cluster.setup import discovery, etcd_settings, markers, membership
from services.cluster.setup.etcd_api import Etcd
from services.cluster.setup.markers import Stage
from services.etcd.client.discovery import Discovery
from services.fleet import interfaces
from services.fleet.addresses import is_ip
from services.lib import files
from services.lib.certificates import pki
from services.lib.errors import StrakeError
from services.lib.machine.identity import MACHINE_PREFIX, PATHS, Identity, Paths

ConfigureEtcd = Callable[[Mapping[str, str]], None]
"""Gives etcd its variables. It is called before the identity is saved, which lets etcd start."""


class NotYetError(StrakeError):
    """The machine has to wait for something outside of it."""


def join(
    seed: MemberSeed,
    machine_id: str,
    now: float,
    configure: ConfigureEtcd,
    paths: Paths = PATHS,
) -> Identity:
    """Make one attempt to enter etcd's member list, and write this machine's state.

    A founder starts a new cluster, and any other machine is added to the running one. The join is
    complete only when `membership.confirm` later finds this machine among the voters.

    Raises StrakeError or OSError.
    """
    address, hosts, may_found = _find_place(seed, paths)
    identity = prepare(seed, address, machine_id, now, paths)
    token = seed.ca_fingerprint[:16] if may_found else ""
    initial = membership.enter(address, hosts, token, paths)
    identity = replace(identity, members=initial.members)
    markers.JOINING.set(paths, Stage.NEW if initial.existing else Stage.FOUNDER)
    configure(etcd_settings.environment(identity, initial))
    identity.save()
    return identity


def enter_again(
    identity: Identity, subnet: str, machine_id: str, now: float, configure: ConfigureEtcd
) -> Identity:
    """Like `join`, for a machine that has a member's state but no etcd data."""
    paths = identity.paths
    check_host_name(identity)
    if has_lost_address(identity):
        others = tuple(host for host in identity.members if host != identity.address)
        identity = replace(identity, address=own_address(subnet, others), members=others)
    refresh(identity, machine_id, now)
    is_founder = markers.JOINING.get(paths) == Stage.FOUNDER
    # `origin` has the fingerprint of the seed's CA, so this is the same token as in `join`.
    token = paths.origin.read_text()[:16] if is_founder else ""
    initial = membership.enter(identity.address, identity.members, token, paths)
    identity = replace(identity, members=initial.members)
    configure(etcd_settings.environment(identity, initial))
    identity.save()
    return identity


def own_address(subnet: str, members: Sequence[str]) -> str:
    """Return the address under which this machine is a member. Raises AddressError."""
    return interfaces.listed(members) or interfaces.choose(subnet, members)


def install(
    seed: MemberSeed, address: str, machine_id: str, now: float, paths: Paths = PATHS
) -> Identity:
    """Write the state of a machine that etcd has as a member already.

    Raises StrakeError or OSError.
    """
    identity = prepare(seed, address, machine_id, now, paths)
    identity.save()
    return identity


def prepare(seed: MemberSeed, address: str, machine_id: str, now: float, paths: Paths) -> Identity:
    """Write all of a member's state but its identity. Raises StrakeError or OSError."""
    _check_clock(seed.authority, now)
    certificates.ensure_key(paths)
    certificates.share_key_with_etcd(paths)
    files.write(paths.authority, seed.authority.encode(), mode=0o600)
    files.write(paths.bootstrap, json.dumps(seed.bootstrap.to_json()).encode(), mode=0o600)
    files.write(paths.ca, seed.bundle.encode(), mode=0o644)
    files.write(paths.origin, seed.ca_fingerprint.encode(), mode=0o644)
    files.write(subnet_file(paths), seed.subnet.encode(), mode=0o644)
    identity = Identity(
        name=seed.name,
        role="member",
        members=seed.members,
        address=address,
        certificate_lifetime=seed.certificate_lifetime,
        extra_names=seed.extra_names,
        paths=paths,
    )
    certificates.issue_own(identity, machine_id, now)
    return identity


def refresh(identity: Identity, machine_id: str, now: float) -> bool:
    """Issue new certificates if the stored ones will not do, and return whether it did.

    New ones are needed in these cases:

    - A certificate is unreadable, is not valid yet, or has at most half of its lifetime left.
    - The machine's certificate lacks the current machine ID, or one of the addresses and names.

    Raises StrakeError or OSError.
    """
    paths = identity.paths
    stored = (paths.certificate, paths.peer_certificate, paths.root_certificate)
    try:
        own, *others = (pki.describe(path.read_text()) for path in stored)
    except (FileNotFoundError, ValueError, pki.PkiError):
        pass
    else:
        margin = identity.certificate_lifetime / 2
        are_fresh = all(
            certificate.not_before <= now < certificate.not_after - margin
            for certificate in (own, *others)
        )
        if (
            are_fresh
            and own.common_name == MACHINE_PREFIX + machine_id
            and own.hosts >= {identity.address, *interfaces.own_addresses(), *identity.extra_names}
        ):
            return False
    _check_clock(paths.authority.read_text(), now)
    certificates.issue_own(identity, machine_id, now)
    return True


def has_lost_address(identity: Identity) -> bool:
    """Return whether a member's IP address is gone. A host name follows the machine by itself."""
    return is_ip(identity.address) and not interfaces.is_own(identity.address)


def check_host_name(identity: Identity) -> None:
    """Raise NotYetError if this member's host name now resolves to another machine.

    That machine may be its replacement, whose place in etcd this member must not take.
    """
    if not is_ip(identity.address) and interfaces.is_elsewhere(identity.address):
        raise NotYetError(
            f"this member's name {identity.address} does not resolve to this machine",
            "correct the name, or give this machine's address: with --address for"
            " `fleetctl member rejoin` and `member recover`, or --members for `backup restore`",
        )


def move(
    identity: Identity,
    subnet: str,
    machine_id: str,
    now: float,
    configure: ConfigureEtcd,
    member_id: int = 0,
) -> tuple[Identity, Etcd]:
    """Record that a member's IP address has changed, in its own state and in etcd's member list.

    Return the new identity, and the etcd that has accepted the change. `member_id` is the member's
    ID in etcd. If it is 0 for unknown, the member is looked up by its old or its new address.

    Raises StrakeError or OSError.
    """
    others = tuple(host for host in identity.members if host != identity.address)
    address = interfaces.choose(subnet, others, fallback=identity.address)
    moved = replace(identity, address=address, members=(*others, address))
    certificates.issue_own(moved, machine_id, now)
    etcd = membership.move(member_id, identity.address, address, others, identity.paths)
    initial = etcd_settings.InitialCluster(moved.members, existing=True)
    configure(etcd_settings.environment(moved, initial))
    moved.save()
    return moved, etcd


def move_registration(etcd: Etcd, key: str, old: str, new: str) -> None:
    """Change the address in this machine's registration. Raises MembershipError.

    Otherwise fleetd would find its machine ID registered at another address, and conclude that this
    machine is a clone.
    """
    if found := etcd.get(key):
        value, revision = found
        etcd.amend(key, revision, value.replace(f'"{old}"'.encode(), f'"{new}"'.encode(), 1))


def _find_place(seed: MemberSeed, paths: Paths) -> tuple[str, tuple[str, ...], bool]:
    """Return this machine's address, the known members, and whether it may be a founder.

    Without discovery, the seed lists the members, and says whether the cluster is already running.

    With discovery, the first `size` machines that register their addresses are the founders. But
    being in that list is not enough. Suppose that a founder dies, and its replacement gets the same
    address. The replacement is in the list, and yet has to join the running cluster. So a machine
    is a founder only if it has seen the list still incomplete, as the marker `REGISTERED` records.
    """
    if not seed.discovery:
        return own_address(seed.subnet, seed.members), seed.members, not seed.running
    size = seed.size or Discovery(seed.discovery).size()
    founders = discovery.members(seed.discovery)[:size]
    service = urlsplit(seed.discovery).hostname or ""
    address = interfaces.listed(founders) or interfaces.choose(seed.subnet, founders, service)
    if len(founders) < size:  # No cluster has started, even if this address is registered.
        markers.REGISTERED.set(paths, address)
        if address not in founders:
            discovery.register(seed.discovery, address)
            founders = discovery.members(seed.discovery)[:size]
    if len(founders) < size:
        raise NotYetError(f"{len(founders)} of {size} members have registered for discovery")
    return address, founders, markers.REGISTERED.get(paths) == address


def _check_clock(authority: str, now: float) -> None:
    validity = pki.describe(authority)
    if not validity.not_before <= now < validity.not_after:
        time = f"{datetime.fromtimestamp(now, UTC):%Y-%m-%d %H:%M} UTC"
        raise NotYetError(
            f"the cluster's CA is not valid at this machine's time, {time}",
            "set the clock",
            command="timedatectl",
        )
