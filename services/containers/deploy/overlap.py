"""Tell whether a step's container needs what another container has: an endpoint, or its data."""

from __future__ import annotations

from services.containers.deploy.plan import Step
from services.containers.deploy.survey import SurveyedHost
from services.containers.model.container import Container


def takes_endpoint(step: Step, machine: SurveyedHost, other: Container) -> bool:
    """Return whether a step needs a port, an address or a name that `other` has on `machine`.

    `other` keeps those even while it is stopped, so it has to be deleted first.
    """
    has_port = any(taken.collides(port) for taken in other.ports for port in step.container.ports)
    has_address = any(
        not set(network.addresses).isdisjoint(attachment.addresses)
        for network in step.container.settings.networks
        if (attachment := other.attachment(network.name))
    )
    has_name = step.container.container_name == other.container_name != ""
    return machine is step.machine and (has_port or has_address or has_name)


def shares_data(step: Step, machine: SurveyedHost, other: Container) -> bool:
    """Return whether a step's container can write to the same files as `other` on `machine`.

    A volume is shared only on the same machine. A directory such as /srv/db counts on any machine,
    because it may be on shared storage such as NFS.
    """
    return any(
        mount.shares_writes(other_mount) and (mount.is_host_path or machine is step.machine)
        for mount in {*step.new_container.mounts, *step.new_container.resolved_mounts}
        for other_mount in {*other.mounts, *other.resolved_mounts}
    )
