"""The parts of this package that run in fleetd, on the machines of a secure cluster.

On every machine, this feature keeps the certificates and the trusted CAs current. On a member, it
also admits and evicts machines.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from services.cluster.hosting import Feature, FeatureHost
from services.fleet.api.routes import Route
from services.lib.runtime.tasks import until_first_error

if TYPE_CHECKING:
    from services.cluster.ca.renewal import Renewal


def create(host: FeatureHost) -> Feature | None:
    """Return a member's or a worker's feature, or None in an open cluster, which has no TLS."""
    if host.identity is None:
        return None
    # These are imported here so that fleetd does not load them in an open cluster.
    from services.cluster.ca.credentials import Credentials
    from services.cluster.ca.renewal import Renewal
    from services.cluster.ca.signer import Signer

    signer = Signer()
    credentials = Credentials(host.machine_id, host.identity.paths, signer)
    renewal = Renewal(credentials, host.etcd, host.registry.store, host.metrics, host.retire)
    if not host.identity.is_member:
        return WorkerFeature(renewal)
    from services.cluster.ca.member_feature import MemberFeature

    return MemberFeature(host, host.identity, signer, renewal)


class WorkerFeature:
    routes: Sequence[Route] = ()

    def __init__(self, renewal: Renewal) -> None:
        self._renewal = renewal

    async def run(self) -> None:
        await until_first_error(self._renewal.follow(), self._renewal.maintain())
