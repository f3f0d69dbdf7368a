"""Hosts the machine's side of configuration from etcd in fleetd."""

from __future__ import annotations

from services.fleet.agent.hosting import Feature, Host
from services.fleet.config.machine.follower import Follower
from services.fleet.config.machine.jobs import Jobs


def create(host: Host) -> Feature:
    """Return the feature. Without a config service, it only reports that."""
    follower = Follower(host, Jobs())
    host.start_barrier.append(follower.first_config)
    host.on_reload.append(follower.refresh)
    return follower
