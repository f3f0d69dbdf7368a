"""Creates the part of fleetd that applies the cluster's group configs to this machine."""

from __future__ import annotations

from services.cluster.group_config.machine.follower import Follower
from services.cluster.group_config.machine.jobs import Jobs
from services.cluster.hosting import Feature, FeatureHost


def create(host: FeatureHost) -> Feature:
    """Return the feature. If the image has no config service, the feature only reports that."""
    follower = Follower(host, Jobs())
    # On a new machine, fleetd loads no unit until the first config is applied, or a timeout ends.
    host.start_barrier.append(follower.first_config)
    host.on_reload.append(follower.refresh)
    return follower
