"""Finds clones of members, and members that still run the cluster from before a restore.

For example, a backup of a cluster with the member A is restored on the new machine B, while A keeps
running. B's registry still lists A as enrolled, although A is no longer a member: A is a *former
member*. B asks A for its etcd cluster ID, finds that it differs, and reports a problem. B also
writes a short-lived key under `records.SUCCESSORS` into A's etcd, so that A reports the problem
too.

Neither side is told to stop, because the restore may have been a drill on spare machines, and then
A is the one in production. Only the members of a secure cluster run this search.

A *clone* is a machine that has booted from a copy of a running member's disk. It detects that by
itself, and writes a key under `records.CLONES`, which this module only reports.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable
from contextlib import suppress

from services.cluster.ca import certificate, records, token
from services.cluster.ca.records import MEMBER, Trust
from services.cluster.setup.etcd_api import LOOPBACK, CertificateError, Etcd, MembershipError
from services.fleet.registry import Store
from services.lib.machine.identity import CLIENT_PORT, Identity
from services.lib.machine.problems import Problem

_KIND = "second-cluster"
_NOTICE_S = 60


class ConflictSearch:
    """One member's search. `prefix` is the registry's."""

    def __init__(self, own: Identity, prefix: str) -> None:
        self._own = own
        self._prefix = prefix
        self._former: set[str] = set()
        self._trust = Trust()

    async def read(self, store: Store) -> list[Problem]:
        """Note the former members, and return what others have reported. Raises StoreError."""
        state = await records.read(store, records.TRUST)
        machines, _revision = await store.read(records.MACHINES)
        state.apply(machines)
        self._trust = state.trust
        enrolled = {
            machine.address for machine in state.machines.values() if machine.role == MEMBER
        }
        self._former = enrolled - {"", *state.trust.members}
        problems = []
        clones, _revision = await store.read(records.CLONES)
        for item in clones:
            host = item.key.removeprefix(records.CLONES)
            original = (item.value or b"").decode(errors="replace")
            message = f"{host} is a clone of the member {original}, and has the CA's key"
            problems.append(Problem("clone", message, f"give {host} a factory reset", subject=host))
        successors, _revision = await store.read(records.SUCCESSORS)
        for item in successors:
            host = item.key.removeprefix(records.SUCCESSORS)
            message = (
                f"this cluster was restored on {host}, so there are two, and units may run twice"
            )
            hint = (
                f"run `sudo fleetctl member rejoin {host}` on each member of this one, or shut"
                f" them down; if the restore was a drill, shut down {host}"
            )
            problems.append(Problem(_KIND, message, hint, "critical", host))
        return problems

    async def probe(self, unhealthy: Iterable[str]) -> list[Problem]:
        """Ask the former members, and the present ones that are `unhealthy`, for their cluster."""
        hosts = sorted({*self._former, *unhealthy} - {self._own.address})
        found = await asyncio.gather(*(asyncio.to_thread(self._examine, host) for host in hosts))
        return _escalate_if_several([problem for problem in found if problem])

    def _examine(self, host: str) -> Problem | None:
        """Return a problem if a host runs another cluster's etcd, and None if not or if unknown.

        A former member also gets a key in its own etcd, which tells it of this cluster.
        """
        other = Etcd(host, self._own.paths)
        try:
            theirs = other.cluster_id()
            # An etcd without data has the cluster ID "", which cannot be compared.
            if not theirs:
                return None
            ours = Etcd(LOOPBACK, self._own.paths).cluster_id()
            if not ours or ours == theirs:
                return None
        except CertificateError:
            return self._with_retired_ca(other) if host in self._former else None
        except (MembershipError, OSError):
            return None
        if host not in self._former:
            message = (
                f"the members {host} and {self._own.address} have the data of different clusters"
            )
            hint = "run `sudo fleetctl member rejoin` on the one with data from before the restore"
            return Problem(_KIND, message, hint, "critical", host)
        with suppress(MembershipError):
            other.put_for(self._prefix + records.SUCCESSORS + self._own.address, b"", _NOTICE_S)
        message = (
            f"the former member {host} runs etcd for another cluster, from before a restore,"
            " so units may run twice"
        )
        hint = (
            f"shut it down, or run `sudo fleetctl member rejoin {self._own.address}` on it;"
            " if the restore was a drill, shut down this cluster instead"
        )
        return Problem(_KIND, message, hint, "critical", host)

    def _with_retired_ca(self, other: Etcd) -> Problem | None:
        """Return a problem if a former member's certificate is from an earlier CA of this cluster.

        Evicting a member rotates the CA. If the evicted member keeps running, TLS with it fails, so
        it cannot be asked for its cluster ID. Its certificate can still be read.
        """
        with suppress(MembershipError, ValueError):
            # If the cluster has rotated from CA 1 to CA 2 to CA 3, `succession` has CA 2 signed by
            # CA 1, and CA 3 signed by CA 2. So its issuers are the retired CAs, 1 and 2.
            later_cas = token.fingerprints(self._trust.succession).values()
            retired = {certificate.read(pem).issuer for pem in later_cas}
            if certificate.read(other.certificate_at(CLIENT_PORT)).issuer in retired:
                message = (
                    f"the former member {other.host} still serves etcd, so units may run twice"
                )
                hint = "shut it down, or give it a factory reset"
                return Problem(_KIND, message, hint, subject=other.host)
        return None


def _escalate_if_several(problems: Collection[Problem]) -> list[Problem]:
    """Make all problems critical if there are several.

    One evicted member that still runs may just have missed its eviction. Several may have a quorum
    of their own, and so schedule units.
    """
    if len(problems) > 1:
        return [problem._replace(severity="critical") for problem in problems]
    return list(problems)
