"""A machine's way into etcd's membership: as a founder, as an addition, or as a replacement.

All members have the same config, so a machine without etcd data cannot tell by itself whether it is
a founder. It asks the others. Two rules make that safe, and `membership_test` checks them:

- A member that has lost its data must not vote under its old ID, because it has forgotten its
  earlier votes. So a machine starts as a founder only if no reachable member knows that a founder
  has run at its address. If no etcd responds at all, most founders must say that they have no data.
- Every other machine joins as a learner, which has no vote. It is promoted when it has caught up,
  and while all voters respond, so it never costs the cluster its quorum.

For example, A, B and C are the founders. A and B each find the other without data, and start the
cluster. C boots later, finds that its entry has never started, and starts as a founder too. If C is
then reinstalled, its entry has started, so C removes the entry and joins as a learner.

The decisions rest on a `Survey` of the other hosts, which has these fields:

    quorum        one member that has a quorum, with its member list
    views         the member list of each host whose etcd runs
    blank         the hosts that have no data
    without_etcd  the hosts that run only fleetd
    refusals      the hosts with which the TLS handshake fails
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from services.cluster.ca import records
from services.cluster.setup import survey
from services.cluster.setup.etcd_api import (
    LOOPBACK,
    Etcd,
    Member,
    MembershipError,
    UnreachableError,
)
from services.cluster.setup.etcd_settings import InitialCluster
from services.cluster.setup.survey import Survey
from services.lib.machine.identity import CLIENT_PORT, PEER_PORT, Paths

RECOVER = "if most members are lost for good, run `sudo fleetctl member recover` on a survivor"
RESTORE = "if all members are lost, run `sudo fleetctl backup restore FILE` here"


class FoundersMissing(MembershipError):
    """Too few founders have said that they have no data."""


class Removed(MembershipError):
    """The cluster has a quorum, and no member at this machine's address."""


def enter(address: str, hosts: Sequence[str], token: str, paths: Paths) -> InitialCluster:
    """Make a place for a machine without etcd data, and return how its etcd has to start.

    It is safe to call this again after it has failed or was interrupted. Raises MembershipError.

    Args:
        hosts: the members that the machine knows of.
        token: etcd's initial cluster token, or "" if this machine must not found a cluster.
    """
    others = [host for host in hosts if host != address]
    surveyed = survey.take(others, paths)
    may_found = bool(token) and address in hosts
    founding = InitialCluster(tuple(hosts), existing=False, token=token) if may_found else None
    if not surveyed.quorum:
        return _enter_without_quorum(address, hosts, surveyed, founding)
    etcd, members = surveyed.quorum
    own = _member_at(address, members)
    if own is None:
        return _join_as_learner(etcd, address, members, paths)
    if own.has_started:
        _check_is_gone(etcd, own, members)
    elif not own.is_founder:
        return _existing(members)  # The entry has been added for this machine already.
    elif founding is not None:
        return founding
    # Two cases are left, and in both this machine needs a new ID:
    # - The entry has started, and this machine has lost its votes and its log.
    # - The entry is a founder's, but this machine may not found the cluster. The machine may be
    #   a survivor of an earlier cluster with the same IDs, and the members may have heard from
    #   its old etcd under this ID.
    etcd.remove(own)
    members.remove(own)
    return _join_as_learner(etcd, address, members, paths)


def _enter_without_quorum(
    address: str, hosts: Sequence[str], surveyed: Survey, founding: InitialCluster | None
) -> InitialCluster:
    """Return how etcd has to start. `founding` is None if this machine must not found a cluster."""
    others = [host for host in hosts if host != address]
    # No member has a quorum, so the member list cannot be changed. This machine may start only if
    # every running etcd lists it as a member that has never started. It also waits for a host that
    # refuses TLS or runs only fleetd, because that host may belong to a cluster that has run.
    entries = [_member_at(address, view) for view in surveyed.views.values()]
    is_unexpected = any(not own or own.has_started for own in entries)
    if surveyed.refusals or surveyed.without_etcd or is_unexpected:
        raise _no_quorum(surveyed, others)
    if entries and not any(own and own.is_founder for own in entries):
        # The entry is not a founder's, so `etcdctl member add` has made a place for this machine.
        return _existing(next(iter(surveyed.views.values())))
    if founding is None:
        raise _no_quorum(surveyed, others)
    most_are_blank = 1 + len(surveyed.blank) > len(hosts) // 2  # This machine counts too.
    if not entries and not most_are_blank:
        silent = ", ".join(host for host in others if host not in surveyed.blank)
        raise FoundersMissing(
            f"it is waiting for a quorum of the members, and {silent} did not respond",
            f"start them, and open their ports {CLIENT_PORT} and {PEER_PORT}",
        )
    return founding


def _join_as_learner(
    etcd: Etcd, address: str, members: Sequence[Member], paths: Paths
) -> InitialCluster:
    _check_voters(members, paths)
    _check_no_learner(members)
    return _existing(etcd.add_learner(address))


def confirm(address: str, hosts: Sequence[str], prefix: str, paths: Paths) -> tuple[str, ...]:
    """Return the voters once this machine's etcd is one of them, and has a quorum.

    If its etcd is still a learner, and has caught up, this promotes it first. `prefix` is that of
    fleet's keys in etcd. Raises MembershipError.
    """
    try:
        return _voters(Etcd(LOOPBACK, paths).members())
    except MembershipError as error:
        # etcd opens its client port when it has caught up. So any response, even an error such as a
        # learner's refusal, shows that it has.
        has_caught_up = not isinstance(error, UnreachableError)
    others = [host for host in hosts if host != address]
    surveyed = survey.take(others, paths)
    if not surveyed.quorum:
        raise _no_quorum(surveyed, others)
    etcd, members = surveyed.quorum
    if (own := _member_at(address, members)) is None:
        raise Removed(f"the cluster has no member at {address} any more")
    if not (has_caught_up and own.is_learner):
        raise MembershipError(
            "its etcd has not caught up with the others",
            f"check that the members can reach port {PEER_PORT} of {address}",
            command="journalctl -u etcd",
        )
    _check_voters(members, paths)
    if etcd.get(prefix + records.ROTATION):
        # This machine's certificates are from the old CA, which the members are about to drop.
        raise MembershipError("the cluster's CA is being rotated")
    etcd.promote(own)
    return _voters(Etcd(LOOPBACK, paths).members())


def move(member_id: int, old: str, new: str, others: Sequence[str], paths: Paths) -> Etcd:
    """Tell the cluster that a member has a new address, and return the etcd that was told.

    The member's entry is found by `member_id`, because a replacement may have the old address. A
    `member_id` of 0 means that the ID is unknown, and the entry is then found by the old or the new
    address. Raises MembershipError.
    """
    surveyed = survey.take((*others, LOOPBACK), paths)
    if not surveyed.quorum:
        raise MembershipError(
            f"the address changed from {old} to {new}, but no member with a quorum responds",
            "if most members have new addresses, run `sudo fleetctl member recover` on one, and"
            " `sudo fleetctl member rejoin ADDRESS` with its address on the others",
        )
    etcd, members = surveyed.quorum
    if member_id:
        own = next((member for member in members if member.id == member_id), None)
    else:
        own = _member_at(old, members) or _member_at(new, members)
    if own is None:
        raise Removed(
            f"the cluster no longer has the member that this machine was at {old}",
            command="sudo fleetctl member rejoin",
        )
    if own.address != new:
        _check_is_gone(etcd, own, members)
    etcd.update(own, new)
    return etcd


def find_witness(etcd: Etcd, member: Member, members: Sequence[Member]) -> str:
    """Return a host that reaches `member`, or "". Raises MembershipError if `etcd` is silent."""
    if member.id in etcd.connected_peers():
        return etcd.host
    for other in members:
        if other.address not in (etcd.host, member.address):
            with suppress(MembershipError):
                if member.id in Etcd(other.address, etcd.paths).connected_peers():
                    return other.address
    return ""


def _check_is_gone(etcd: Etcd, member: Member, members: Sequence[Member]) -> None:
    """Refuse to take the place of a member that is running."""
    if witness := find_witness(etcd, member, members):
        raise MembershipError(
            f"a member still runs at {member.address}, where {witness} reaches it",
            "if this machine is a copy of it, give this one a factory reset",
        )


def _member_at(address: str, members: Sequence[Member]) -> Member | None:
    return next((member for member in members if member.address == address), None)


def _voters(members: Sequence[Member]) -> tuple[str, ...]:
    return tuple(member.address for member in members if not member.is_learner)


def _existing(members: Sequence[Member]) -> InitialCluster:
    return InitialCluster(tuple(member.address for member in members), existing=True)


def _no_quorum(surveyed: Survey, others: Sequence[str]) -> MembershipError:
    """Return the error that best explains why no member with a quorum has responded."""
    if running := (*surveyed.views, *surveyed.without_etcd):
        return MembershipError(
            f"it is waiting for a quorum, which the member {running[0]} does not have",
            f"start the others, and check the ports {CLIENT_PORT} and {PEER_PORT}; {RECOVER}",
        )
    for refusal in surveyed.refusals.values():
        return refusal
    if not others:
        return MembershipError("its etcd has no data, and there is no other member", RESTORE)
    return MembershipError(
        f"it is waiting for a quorum, and none of the members {', '.join(others)} responds",
        f"check the ports {CLIENT_PORT} and {PEER_PORT}; {RESTORE}",
    )


def _check_voters(members: Sequence[Member], paths: Paths) -> None:
    """Refuse to raise the quorum while a voter is down, or out of this machine's reach."""
    running = survey.take(_voters(members), paths).views
    for member in members:
        if not member.is_learner and member.address not in running:
            raise MembershipError(
                f"the member {member.address} is down, or its port {PEER_PORT} is blocked",
                "start that member or open the port; if it is lost, remove it",
                command=f"etcdctl member remove {member.id:x}",
            )


def _check_no_learner(members: Sequence[Member]) -> None:
    for member in members:
        if member.is_learner:
            raise MembershipError(
                f"members join one at a time, and {member.address} has not finished",
                "if that machine is lost, remove it",
                command=f"etcdctl member remove {member.id:x}",
            )
