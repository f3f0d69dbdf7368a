"""Fetch the details for a plan, and decide at which address each machine is reached."""

from __future__ import annotations

from dataclasses import replace

from services.containers.client import Host
from services.containers.deploy.network import link_address
from services.containers.deploy.record import Contact, Record
from services.containers.deploy.relocation import updated_mounts
from services.containers.deploy.request import DeployRequest
from services.containers.deploy.scope import Scope
from services.containers.host import storage
from services.containers.model.link import is_ipv4


def inspect_hosts(scope: Scope, request: DeployRequest) -> Record:
    """Fill in the surveyed hosts, and return the record with their present addresses."""
    record = scope.record
    machines = scope.survey.machines
    old_contacts = record.contacts
    old_addresses = {
        machine_id: old_contacts[machine_id].address if machine_id in old_contacts else ""
        for machine_id in machines
    }
    _fetch_details(scope, request, old_addresses)
    owned = record.containers
    contacts = dict(old_contacts)
    # Any SSH user of the hosts will do. `max` prefers a name to the local host's "".
    user = max(machine.host.user for machine in machines.values())
    for machine_id, machine in machines.items():
        # Each machine was asked for all of the deployment's names. But if web-1 is deployed on
        # host1, a web-1 on host2 belongs to someone else, and is dropped here.
        machine.containers = {
            container_name: installed
            for container_name, installed in machine.containers.items()
            if (machine_id, container_name) in owned
        }
        peers = [machines[other] for other in scope.sites if other != machine_id]
        address = link_address(machine, peers, old_addresses[machine_id])
        locator = str(machine.host)
        # The locator is the name by which gear connects to a machine, such as core@host1. The
        # record is also read on other machines, where `localhost` would be wrong. So the local
        # machine keeps its stored locator, or else gets one such as core@192.0.2.1.
        if machine.host.is_local:
            own = Host(address, user) if address else machine.host
            locator = old_contacts[machine_id].locator if machine_id in old_contacts else str(own)
        contacts[machine_id] = Contact(locator, address)
    return replace(_with_present_data(scope), contacts=contacts)


def _fetch_details(scope: Scope, request: DeployRequest, old_addresses: dict[str, str]) -> None:
    record = scope.record
    machines = scope.survey.machines
    host_names = {
        *old_addresses.values(),
        *(machine.host.name for machine in machines.values()),
    }
    # A link from a container on host1 to one on host2 needs an address of host2 that works on
    # host1. So each machine is asked to resolve the hosts' names. A deployment on a single
    # machine has no such links.
    host_names = {
        name for name in host_names if name and not is_ipv4(name) and len(old_addresses) > 1
    }
    containers = (name for _, name in record.containers)
    image_names = {component.template.image for component in scope.wanted.components.values()}
    if request.rollback:
        image_names = set(record.rollback_target().image_ids.values())
    paths = {
        mount.source
        for component in scope.wanted.components.values()
        for mount in storage.directories(component.template)
    }
    scope.survey.inspect(containers, sorted(image_names), sorted(host_names), sorted(paths))


def _with_present_data(scope: Scope) -> Record:
    """Return the record with the mounts of now, and without the machines that `--abandon` names."""
    record = scope.record
    current_hosts = frozenset(
        (machine_id, source)
        for machine_id, source in record.current_hosts
        if machine_id not in scope.lost
    )
    mounts = frozenset(mount for mount in record.mounts if mount.machine not in scope.lost)
    mounts = updated_mounts(mounts, scope.survey.machines.values())
    return replace(record, current_hosts=current_hosts, mounts=mounts)
