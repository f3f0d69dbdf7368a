"""Creates the part of the cluster's setup that runs in fleetd, on the machines of a secure cluster.

That part, the `Watch`, notices when an administrator orders the machine to become a member or a
worker. On a member, it also notices when the machine no longer has the member's address, or was
removed from etcd. It then starts `fleet-join.service`, or shows the problem at login.
"""

from __future__ import annotations

from services.cluster.hosting import Feature, FeatureHost


def create(host: FeatureHost) -> Feature | None:
    if host.identity is None:
        return None
    # Imported late, to save memory in an open cluster.
    from services.cluster.setup.watch import Watch

    return Watch(host, host.identity)
