"""The reasons not to begin securing a cluster.

`fleetctl secure` gives a running cluster TLS and authentication, with the CA that `cluster init`
has made. An interrupted attempt can be repeated.

These fields of the facts need an explanation:

- A machine's `origin` is the fingerprint of the CA that it has from an earlier attempt, or "".
- Its `obstacle` says why its etcd cannot be given a member's settings, or is "".
- `is_closed` tells whether its etcd already has the final settings, and so requires certificates.
- The cluster's `held` maps each machine that is down, but still owns units, to one of those units.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from services.cluster.secure.facts import ClusterFacts, MachineFacts

_MIN_MEMBERS = 3
"""With fewer, the restart of a member loses the quorum."""


def of_machines(
    ca: str, members: Sequence[str], machines: Mapping[str, MachineFacts], allow_outage: bool
) -> Iterator[str]:
    """Yield the problems of the machines, which are given by host. `ca` is the new fingerprint."""
    host_by_machine_id: dict[str, str] = {}
    for host, facts in machines.items():
        other = host_by_machine_id.setdefault(facts.machine_id, host)
        if other != host:
            yield f"{other} and {host} have the same machine ID: name each machine once"
        if facts.origin not in ("", ca):
            yield f"{host} already has the CA of another `cluster init`: pass that directory"
        elif host in members and facts.obstacle:
            yield f"{host}: {facts.obstacle}"
        if not facts.runs_fleet:
            yield f"{host} does not run fleet.service, which renews its certificates: start it"
    if not any(machines[host].runs_engine for host in members):
        yield "only members run the engine in a secure cluster: remove disable_engine from one"
    needs_restarts = not all(machines[host].is_closed for host in members)
    if len(members) < _MIN_MEMBERS and needs_restarts and not allow_outage:
        yield (
            "with fewer than three members, etcd is unavailable while one restarts, although the"
            " units keep running: pass --allow-outage"
        )


def of_cluster(
    members: Sequence[str], machines: Mapping[str, MachineFacts], cluster: ClusterFacts
) -> Iterator[str]:
    """Yield the differences between the machines that the owner has named and the real cluster."""
    yield from _of_etcd_members(members, machines, cluster)
    # `fleetctl secure` enables authentication only after every member has the CA. So if it is
    # enabled while a member lacks the CA, the owner has enabled it, for users with passwords.
    if cluster.has_auth and not all(machines[host].origin for host in members):
        yield "etcd's authentication is enabled, and its passwords would stop working: disable it"
    yield from _of_fleet_machines(machines, cluster)


def _of_etcd_members(
    members: Sequence[str], machines: Mapping[str, MachineFacts], cluster: ClusterFacts
) -> Iterator[str]:
    host_by_etcd_id = {machines[host].etcd_id: host for host in members}
    for member_id, host in host_by_etcd_id.items():
        if member_id not in cluster.members:
            yield f"the etcd on {host} is not a member of the same cluster as {members[0]}"
        elif cluster.members[member_id] != host:
            known = cluster.members[member_id]
            yield f"etcd knows {host} as {known}: give that to `cluster init --members`"
    for member_id, host in cluster.members.items():
        if member_id not in host_by_etcd_id:
            yield (
                f"etcd has another member at {host}: give it to `cluster init --members`,"
                f" or run `etcdctl member remove {int(member_id):x}`"
            )
        elif member_id in cluster.learners:
            yield f"{host} is a learner: run `etcdctl member promote {int(member_id):x}`"


def _of_fleet_machines(
    machines: Mapping[str, MachineFacts], cluster: ClusterFacts
) -> Iterator[str]:
    host_by_machine_id = {facts.machine_id: host for host, facts in machines.items()}
    for machine_id, host in host_by_machine_id.items():
        if machine_id not in cluster.machines:
            yield f"{host} is not in `fleetctl list-machines`"
    if cluster.has_auth:
        # An earlier attempt has enabled authentication. A machine that the owner has not named has
        # either joined with a token since, or is locked out already, so it has nothing to lose.
        return
    for machine_id, address in cluster.machines.items():
        if machine_id not in host_by_machine_id:
            yield (
                f"the machine {machine_id} at {address or 'no address'} would be locked out:"
                " add it to --workers, or drain it and stop its fleet.service"
            )
    for machine_id, unit in cluster.held.items():
        yield f"the machine {machine_id} is down and holds {unit}: start it, or unload the unit"
