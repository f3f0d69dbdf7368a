"""Creates the part of the cluster's setup that runs in fleetd, on the machines of a secure cluster.

That `Watch` notices an order to change the machine's role, and on a member a lost address or a
removal from etcd. It then starts `fleet-join.service`, or shows the problem at login.
"""

from __future__ import annotations

from services.fleet.cluster.hosting import Feature, FeatureHost


def create(host: FeatureHost) -> Feature | None:
    if host.identity is None:
        return None
    # Imported late, to save memory in an open cluster.
    from services.fleet.cluster.setup.watch import Watch

    return Watch(host, host.identity)
