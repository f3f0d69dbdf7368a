"""Find the deployment that a request means, and contact every machine that it involves.

Each host of a deployment stores its record, which names all of its hosts. So the user needs to
name only one. For example, shop runs on host1 and host2, and the user runs `gear deploy shop.json
host1`. gear finds the record on host1, and contacts host2 too, to move its instances away. If host2
does not respond, the command fails. With `--abandon host2`, it goes on, and warns of the containers
and data that stay there.

If the user deploys a result file, the deployment takes over the containers that the file lists.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import NamedTuple

from services.containers.api.errors import ApiError, Conflict, Invalid, Unreachable
from services.containers.client import LOCAL, Client, Host, parse_host
from services.containers.deploy import data
from services.containers.deploy import record as records
from services.containers.deploy.description import Description
from services.containers.deploy.record import Record
from services.containers.deploy.request import DeployRequest
from services.containers.deploy.result import FLEET
from services.containers.deploy.survey import Survey, SurveyedHost


class Scope(NamedTuple):
    """The deployment and the machines that one command works on."""

    survey: Survey
    """What the machines have reported."""
    stored: Record
    """The newest copy of the record, or a new record."""
    record: Record
    """The same record, with the existing containers that the deployment takes over added."""
    wanted: Description
    """The deployment to run. Each instance's `on` is a machine ID, or empty."""
    sites: Sequence[str]
    """The machines on which instances may run."""
    moves: Mapping[str, str]
    """The machine that `--move` names for each instance."""
    warnings: Sequence[str]
    lost: Collection[str]
    """The abandoned machines."""


def find_scope(client: Client, request: DeployRequest) -> Scope:
    """Survey the hosts. This changes nothing. Raises StrakeError."""
    _check_request(request)
    survey = Survey(client)
    listed = _listed_hosts(request)
    named = survey.reach(request.hosts or list(listed.values()) or [LOCAL])
    all_records, alive = _all_records(survey)
    name = records.find_name(
        request.description, request.file_name, all_records, alive, request.origin
    )
    stored, lost = _follow_record(survey, name, request)
    # By default, a Compose project is named after its directory. So /srv/a/app and /srv/b/app are
    # both called app. `check_same` raises Conflict if one would replace the other, unrelated one.
    if request.has_derived_name and name in alive:
        records.check_same(request.description, stored, request.origin)
    record = (
        stored.limited_to(request.services) if request.rollback and request.services else stored
    )
    sites = _sites(request, record, named, lost, has_hosts=bool(request.hosts or listed))
    installed = {container for machine in survey.machines.values() for container in machine.names}
    wanted = request.target(record, installed)
    listed_machines = {}
    if not request.rollback:
        listed_machines = _listed_machines(survey, listed, stored, request)
        wanted = _placed(wanted, listed_machines)
    moves = _moves(survey, request, sites)
    record = replace(record, claims=stored.claims | _taken_over(survey, name, listed_machines))
    warnings = _abandoned(stored, lost)
    sites = list(dict.fromkeys([*sites, *moves.values()]))
    return Scope(survey, stored, record, wanted, sites, moves, warnings, lost)


def _check_request(request: DeployRequest) -> None:
    if any(instance.on == FLEET for instance in request.description.instances):
        raise Invalid("the file is the result of a deployment with fleet", "pass --fleet")
    if both := set(request.hosts) & set(request.abandoned):
        raise Invalid(f"{min(both)} is both abandoned and among the hosts")


def _listed_hosts(request: DeployRequest) -> dict[str, Host]:
    """Return the host that the file names for each instance, unless it is abandoned."""
    listed = {
        instance.id: parse_host(instance.on)
        for instance in request.description.instances
        if instance.on
    }
    return {name: host for name, host in listed.items() if host not in request.abandoned}


def _placed(wanted: Description, machine_ids: Mapping[str, str]) -> Description:
    instances = (
        replace(instance, on=machine_ids.get(instance.id, "")) for instance in wanted.instances
    )
    return replace(wanted, instances=tuple(instances))


def _moves(survey: Survey, request: DeployRequest, sites: Collection[str]) -> dict[str, str]:
    """Reach the hosts that `--move` names, and return their machine IDs by instance."""
    moves = {moved: survey.reach([host])[0].id for moved, host in request.moves.items()}
    outside = [machine_id for machine_id in moves.values() if machine_id not in sites]
    if request.hosts and outside:
        raise Invalid(
            f"{survey.machines[outside[0]].host} is not among the hosts", "add it to them"
        )
    return moves


def _sites(
    request: DeployRequest,
    stored: Record,
    named: Sequence[SurveyedHost],
    lost: Collection[str],
    *,
    has_hosts: bool,
) -> list[str]:
    """Return the machines on which instances may run.

    If the user has named hosts (`has_hosts`), or the deployment is new, these are the `named`
    machines. Otherwise, the deployment keeps its hosts, without the abandoned ones in `lost`. A
    rollback always returns to the hosts of the previous version. A removal has no sites.
    """
    revision = stored.rollback_target() if request.rollback and stored.current else stored.current
    if request.remove:
        return []
    if not revision or (has_hosts and not request.rollback):
        return [machine.id for machine in named]
    if not (sites := [machine_id for machine_id in revision.machines if machine_id not in lost]):
        raise Conflict(f"all hosts of {stored.name} are abandoned", "name other hosts")
    return sites


def _abandoned(stored: Record, lost: Collection[str]) -> list[str]:
    """Return a warning for all that stays on the abandoned machines."""
    warnings = [
        f"{instance.id} is abandoned on {stored.contacts[instance.on].locator}, with its volumes"
        for instance in stored.deployed.instances
        if instance.on in lost
    ]
    hosts = {instance.on for instance in stored.deployed.instances}
    warnings += (
        f"the data in {volume} is abandoned on {stored.contacts[machine_id].locator}"
        for machine_id, volume in sorted(stored.current_hosts)
        if machine_id in lost and machine_id not in hosts
    )
    return warnings


def _all_records(survey: Survey) -> tuple[list[Record], set[str]]:
    """Return the records that can be read, and the names of those that still have a container.

    A container on a machine that has not been contacted is assumed to exist.
    """
    found: list[Record] = []
    living: set[str] = set()
    machines = survey.machines
    for machine in machines.values():
        for record in readable_records(machine):
            found.append(record)
            if any(
                on not in machines or instance_id in machines[on].names
                for on, instance_id in record.containers
            ):
                living.add(record.name)
    return found, living


def readable_records(machine: SurveyedHost) -> Iterator[Record]:
    """Yield a machine's records. An empty one takes the place of one that is damaged."""
    for name in machine.records:
        record = Record(name)
        with suppress(ApiError):  # A damaged record must not block other deployments.
            record = machine.record(name) or record
        yield record


def _follow_record(survey: Survey, name: str, request: DeployRequest) -> tuple[Record, set[str]]:
    """Reach the machines that the record names. Return it, and the abandoned machines.

    Each machine may have a newer copy of the record, which names further machines. So this contacts
    one machine at a time, until each of `_needed_machines` has been reached or is abandoned.
    """
    while True:
        copies = {
            machine_id: copy
            for machine_id, machine in survey.machines.items()
            if (copy := machine.record(name))
        }
        record = records.newest(copies) if copies else Record(name)
        needed = _needed_machines(record, request) - survey.machines.keys()
        unreached = needed | {
            machine_id
            for machine_id, _ in record.current_hosts
            if machine_id not in survey.machines
        }
        lost = {
            machine_id
            for machine_id in unreached
            if _is_among(record.contacts[machine_id], request.abandoned)
        }
        if needed <= lost:
            return record, lost
        machine_id = min(needed - lost)
        host = parse_host(record.contacts[machine_id].locator)
        if _reach_other(survey, host) != machine_id:
            message = f"{host} is no longer the machine on which {name} was deployed"
            raise Conflict(message, f"if that machine is gone for good, pass --abandon {host}")


def _needed_machines(record: Record, request: DeployRequest) -> set[str]:
    """Return the machines that a request must contact.

    These are the deployment's hosts, and in a rollback also those of its previous version.

    A machine that the deployment has left may still have its data. Such a machine is needed only if
    the request may mount or remove one of the volumes there. A directory, which starts with a
    slash, is never a reason, because gear does not copy or remove directories.
    """
    needed = {machine for machine, _ in record.containers}
    for revision in (record.current, record.previous if request.rollback else None):
        needed.update(revision.machines if revision else ())
    wanted = (
        record.previous.description if request.rollback and record.previous else request.description
    )
    for machine, volume in record.current_hosts:
        is_needed = (
            request.remove_volumes
            if request.remove
            else data.may_use(wanted, record.deployed, volume)
        )
        if is_needed and not volume.startswith("/"):
            needed.add(machine)
    return needed


def _is_among(contact: records.Contact, hosts: Iterable[Host]) -> bool:
    names = (parse_host(contact.locator).name, contact.address)
    return any(host.name in names for host in hosts)


def _reach_other(survey: Survey, host: Host) -> str:
    """Reach a host that has instances, but that the user has not named."""
    try:
        return survey.reach([host])[0].id
    except Unreachable as error:
        hint = f"it has part of the deployment; if it is gone for good, pass --abandon {host}"
        raise Unreachable(error.message, hint) from None


def _listed_machines(
    survey: Survey, listed: Mapping[str, Host], record: Record, request: DeployRequest
) -> dict[str, str]:
    """Return the machine ID of each instance that the file lists with a host.

    For example, an old result file lists web-2 on host2, which the deployment has since left. If
    the user names only host1, host2 is not contacted, because it may be gone. web-2 is then missing
    from the result, and is placed as if the file named no host for it.
    """
    known = {
        parse_host(contact.locator): machine_id for machine_id, contact in record.contacts.items()
    }
    machine_ids = {}
    for name, host in listed.items():
        is_left_out_by_user = bool(request.hosts) and host not in request.hosts
        machine_id = known.get(host) if is_left_out_by_user else None
        # A host that the user has left out, and that the record knows, is used only if it has been
        # contacted already. Any other host is contacted now.
        if machine_id is None or machine_id in survey.machines:
            machine_ids[name] = machine_id or _reach_other(survey, host)
    return machine_ids


def _taken_over(survey: Survey, name: str, listed: Mapping[str, str]) -> set[tuple[str, str]]:
    """Return the existing containers that the deployment takes over, as (machine ID, name).

    There are two kinds:

    - `recorded`: some host's copy of the record has the container, even if that copy is outdated.
    - `adopted`: the file lists the container, and it exists on the listed host. If it belongs to
      another deployment, this raises Conflict.
    """
    recorded = _recorded_containers(survey, name)
    adopted = {
        (on, container)
        for container, on in listed.items()
        if container in survey.machines[on].names
    } - recorded
    all_records, _ = _all_records(survey)
    for other in all_records:
        if shared := adopted & other.containers:
            _, container_name = min(shared)
            raise Conflict(f"{container_name} belongs to the deployment {other.name}")
    return recorded | adopted


def _recorded_containers(survey: Survey, name: str) -> set[tuple[str, str]]:
    copies = (machine.record(name) for machine in survey.machines.values())
    recorded = {
        (on, container)
        for copy in copies
        if copy
        for on, container in copy.containers
        if on in survey.machines
    }
    # An old copy may list a web-1 that has long been deleted, while another deployment now has a
    # web-1 on that host. That container is not taken over.
    return recorded - {
        (on, container)
        for machine_id, machine in survey.machines.items()
        for other in readable_records(machine)
        if other.name != name
        for on, container in other.containers
        if on == machine_id
    }
