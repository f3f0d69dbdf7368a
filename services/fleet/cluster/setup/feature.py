"""The part of this package that runs in fleetd, on the machines of a secure cluster."""

from __future__ import annotations

from services.fleet.cluster.hosting import Feature, FeatureHost


def create(host: FeatureHost) -> Feature | None:
    if host.identity is None:
        return None
    from services.fleet.cluster.setup.watch import Watch  # An open cluster does not pay for it.

    return Watch(host, host.identity)
