"""Compare the wanted deployment with what the hosts run, and list the steps. There is no I/O.

Each instance has its host and ports already. It gets one step, and so does each container that has
to go. For example, the hosts run db-1, web-1 and web-2. The file now has a new image for web, and a
count of 1. The steps are KEEP for db-1, UPDATE for web-1, and DELETE for web-2.

The record tells which containers belong to the deployment, and which variables and links the user
has added by hand, which are kept.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum
from typing import Any

from services.containers.api.errors import Conflict
from services.containers.client import Host
from services.containers.deploy import wiring
from services.containers.deploy.data import Transfer
from services.containers.deploy.description import Description, Instance
from services.containers.deploy.network import Network
from services.containers.deploy.record import Record
from services.containers.deploy.survey import Installed, NetworkMember, SurveyedHost
from services.containers.host.storage import data_directories
from services.containers.model import documents, settings
from services.containers.model.container import Container, Port
from services.containers.model.data_rules import Override
from services.containers.model.environment import Variables
from services.containers.model.link import Link

_SETTINGS = {
    "ports": "ports",
    "volumes": "volumes",
    "health": "health check",
    "slice": "slice",
    "isolate": "isolation",
    "socket_activated": "socket activation",
    "environment_id": "environment",
    "after": "start order",
}
"""The attributes of a `Container` that are compared, each with the reason shown if it differs."""
_RECREATED = "--force-recreate"
"""The reason of a step that replaces a container even if nothing differs."""


class Action(Enum):
    """What a step does to its container."""

    KEEP = "keep"
    CREATE = "create"
    UPDATE = "update"
    RELINK = "relink"
    """Change only its links, without a restart."""
    START = "start"
    RESTART = "restart"
    MOVE = "move"
    DELETE = "delete"
    RUN = "run"
    """Run a release step, such as a migration, to its end."""


@dataclass(frozen=True, slots=True)
class Step:
    """What happens to one container on one machine."""

    action: Action
    machine: SurveyedHost
    container: Container
    """What the container will be or, for DELETE, what it is."""
    variables: Variables = field(default_factory=dict)
    component: str = ""
    links_to: frozenset[str] = frozenset()
    """The components on which the container depends."""
    source: SurveyedHost | None = None
    """For MOVE, the machine that the container leaves. A DELETE step removes it there."""
    reasons: Sequence[str] = ()
    """What differs from the installed container, such as `ports` or `variables`."""
    transfers: Sequence[Transfer] = ()
    """The volumes that are copied from another host first."""
    is_job: bool = False
    """Whether the container is a release step, which is not installed."""
    create_paths: Sequence[str] = ()
    """The mounted directories that the host creates if they are missing."""
    overrides: Collection[Override] = ()
    keeps_image: bool = False
    """Whether the container keeps its image, which is then asked for by ID and not by tag.

    For example, a newly pulled app:latest has failed, and was undone. The tag on the host still
    names the failed image, and the next deployment must not try that image again.
    """

    @property
    def name(self) -> str:
        return self.container.name

    @property
    def host(self) -> Host:
        return self.machine.host

    @property
    def installed(self) -> Installed | None:
        """What the machine has under this name."""
        return self.machine.containers.get(self.name)

    @property
    def new_container(self) -> Container:
        """The container as it will be installed, as far as that is known.

        Two fields are added to `container`. `data_places` says where its directories lead through
        symbolic links, such as /srv/db to /var/mnt/disk/db. `image_volumes` are the paths that the
        image declares as volumes. They are taken from the installed version, because only the host
        can look into the new image.
        """
        old = self.installed
        if not old and self.source:
            old = self.source.containers[self.name]
        places = tuple(
            (source, self.machine.places[source])
            for source in data_directories(self.container)
            if source in self.machine.places
        )
        if old and old.container.data_places and self.action in (Action.KEEP, Action.DELETE):
            places = old.container.data_places
        declared = (old.container if old else self.container).image_volumes
        return replace(self.container, image_volumes=declared, data_places=places)

    @property
    def is_new_version(self) -> bool:
        """Whether the step creates a container, or gives one another image or other settings."""
        if self.action is Action.CREATE:
            return True
        return not self.is_job and bool(self.reasons) and self.action is not Action.DELETE

    def body(self, exact: bool) -> dict[str, Any]:
        """Return the request that installs or runs the container. `exact` names its image by ID."""
        body = request(self.new_container, self.variables, exact or self.keeps_image)
        if self.create_paths:
            body["CreatePaths"] = list(self.create_paths)
        if _RECREATED in self.reasons:
            body["Recreate"] = True
        return body | documents.overrides_to_json(self.overrides)

    def summary(self) -> dict[str, Any]:
        """Return the step for `--json`. It holds no values of variables."""
        fields = {"Action": self.action.value, "Id": self.name, "On": str(self.host)}
        source = {"From": str(self.source.host)} if self.source else {}
        return {**fields, **source, "Changes": list(self.reasons)}


def describe(summary: Mapping[str, Any]) -> str:
    """Return the line for a step's summary."""
    place = f"from {summary['From']} to" if "From" in summary else "on"
    details = f" ({', '.join(summary['Changes'])})" if summary["Changes"] else ""
    return f"{summary['Action']} {summary['Id']} {place} {summary['On']}{details}"


def request(container: Container, variables: Variables, exact: bool) -> dict[str, Any]:
    """Return the body that installs a container. `exact` asks for its image by ID."""
    body = documents.to_request(container)
    body["Environment"]["Variables"] = documents.variables_to_json(variables)
    if container.data_places:
        body["DataPlaces"] = dict(container.data_places)
    return body | ({"ImageId": container.image_id} if exact else {})


def ports_of(description: Description, instance: Instance) -> tuple[Port, ...]:
    """Return an instance's ports, with the external ones that were chosen for it.

    gear chooses external ports only for the component's `mapped_ports`, which are TCP ports.
    """
    component = description.components[instance.component]
    chosen = {port.internal: port.external for port in instance.ports}
    mapped = component.mapped_ports
    return tuple(
        port._replace(external=chosen.get(port.internal, 0)) if port in mapped else port
        for port in component.template.ports
    )


def definition(
    description: Description, instance: Instance, locate: wiring.Locate
) -> tuple[Container, Variables]:
    """Return the container and the variables that a description gives an instance.

    In each of its networks, the container gets the aliases web and web-1 for its component and
    itself. `reserved` lists the addresses that the file gives to other containers there. `locate`
    returns the host and the port of a link's target.
    """
    component = description.components[instance.component]
    process = component.template.settings
    names = (component.name, instance.id)
    networks = (
        network._replace(
            aliases=tuple(dict.fromkeys((*names, *network.aliases))),
            reserved=tuple(
                sorted(description.fixed_addresses(network.name).difference(network.addresses))
            ),
        )
        for network in process.networks
    )
    container = replace(
        component.template,
        name=instance.id,
        environment_id=instance.id,
        ports=ports_of(description, instance),
        settings=replace(process, networks=tuple(networks)) if process.networks else process,
        links=wiring.links_of(description, instance, locate),
        started=True,
    )
    variables = {**component.file_variables, **instance.variables, **component.variables}
    return container, dict(sorted(variables.items()))


def steps(
    wanted: Description,
    record: Record,
    machines: Mapping[str, SurveyedHost],
    image_ids: Mapping[str, str],
    transfers: Mapping[str, Sequence[Transfer]],
    *,
    runs_jobs: bool = True,
    links: Mapping[str, tuple[Link, ...]] | None = None,
    recreated: Collection[str] = (),
) -> list[Step]:
    """Return one step for each instance, in start order, and then the deletions.

    Args:
        image_ids: by instance. The ID is empty for an image that has yet to be pulled.
        transfers: by instance.
        runs_jobs: whether release steps run if there is a new version.
        links: by instance, in place of the links that it has got from `gear link`.
        recreated: the components that are replaced even if nothing differs.

    Raises:
        Conflict: a container that is not the deployment's has the name of an instance.
    """
    network = Network(record, machines, wanted)
    owned = sorted(
        (machine_id, name)
        for machine_id, name in record.containers
        if machine_id in machines and name in machines[machine_id].names
    )
    planned: list[Step] = []
    for component_name in wanted.start_order():
        for instance in wanted.instances_of(component_name):
            machine = machines[instance.on]
            if instance.id in machine.names and (instance.on, instance.id) not in owned:
                raise Conflict(
                    f"{machine.host} has a container {instance.id} that is not in the deployment",
                    "delete it, or set an IdPrefix in the file",
                )
            step = _provisional_step(wanted, instance, machine, network, image_ids[instance.id])
            step = replace(step, transfers=transfers[instance.id])
            current_host = _current_host(step, _hosts_with(step, owned, machines), record)
            step = _compared(step, current_host, network, (links or {}).get(instance.id))
            if component_name in recreated and step.installed:
                step = replace(step, action=Action.UPDATE, reasons=[*step.reasons, _RECREATED])
            if component_name in wanted.inactive:
                step = _left_as_it_is(step, record)
            planned.append(_with_renamed_peers(step, planned))
    _mark_runs_and_restarts(planned, wanted, record, runs_jobs=runs_jobs)
    staying = {(step.machine.id, step.name) for step in planned if not step.is_job}
    return planned + [
        Step(Action.DELETE, machines[machine_id], machines[machine_id].containers[name].container)
        for machine_id, name in owned
        if (machine_id, name) not in staying
    ]


def _provisional_step(
    wanted: Description, instance: Instance, machine: SurveyedHost, network: Network, image_id: str
) -> Step:
    """Return the step for an instance as if it were new: CREATE, or KEEP for a job."""
    component = wanted.components[instance.component]
    container, variables = definition(wanted, instance, network.locate)
    container = replace(container, image_id=image_id)
    if not component.is_job:
        container = replace(container, after=_started_before(wanted, instance))
    dependencies = frozenset((*(rule.to for rule in component.links), *component.depends_on))
    return Step(
        Action.KEEP if component.is_job else Action.CREATE,
        machine,
        container,
        variables,
        instance.component,
        dependencies,
        is_job=component.is_job,
        create_paths=_paths_to_create(wanted, container),
    )


def _hosts_with(
    step: Step, owned: Sequence[tuple[str, str]], machines: Mapping[str, SurveyedHost]
) -> list[SurveyedHost]:
    """Return the machines on which the deployment has installed a step's container."""
    if step.is_job:
        return []
    return [machines[machine_id] for machine_id, name in owned if name == step.name]


def _left_as_it_is(step: Step, record: Record) -> Step:
    """Return the step for a Compose service whose profile is not active. It may still move."""
    if step.installed and not step.source:
        return replace(step, action=Action.KEEP, container=step.installed.container, reasons=())
    if step.is_job and record.current:
        image_id = record.current.image_ids.get(step.name, step.container.image_id)
        return replace(step, container=replace(step.container, image_id=image_id))
    return step


def _mark_runs_and_restarts(
    planned: list[Step], wanted: Description, record: Record, *, runs_jobs: bool
) -> None:
    """Set the actions RUN and RESTART, which depend on the other steps."""
    has_new_version = any(step.is_new_version for step in planned)
    for index, step in enumerate(planned):
        if step.component in wanted.inactive:
            continue
        if step.is_job and runs_jobs and (has_new_version or not _has_run(step, record)):
            planned[index] = replace(step, action=Action.RUN)
        elif _must_restart(step, wanted.components[step.component].restarts_with, planned[:index]):
            planned[index] = replace(step, action=Action.RESTART)


def _paths_to_create(wanted: Description, container: Container) -> list[str]:
    """Return the mounted directories of a container that the host may create.

    Each is in the `create_paths` of some service, or is a parent of one. For example, if any
    service may create /srv/app/data, this container may create /srv/app/data or /srv/app.
    """
    creatable = [
        f"{path}/" for component in wanted.components.values() for path in component.create_paths
    ]
    sources = (mount.source for mount in container.volumes if mount.is_host_path)
    return [
        source for source in sources if any(path.startswith(f"{source}/") for path in creatable)
    ]


def _with_renamed_peers(step: Step, earlier: Sequence[Step]) -> Step:
    """Turn KEEP into UPDATE if a container's unit refers to another by an outdated name.

    For example, web depends on db, and the file changes the `container_name` of db. web's settings
    are the same, but its unit has db's podman name, and must be written again. `earlier` are the
    steps before this one in start order.
    """
    if step.action is Action.KEEP and step.installed and not step.installed.container.has_finished:
        old = step.installed.container
        for other in earlier:
            if (
                other.name in old.peers
                and old.podman_name_of(other.name) != other.container.podman_name
            ):
                return replace(step, action=Action.UPDATE, reasons=["start order"])
    return step


def _started_before(wanted: Description, instance: Instance) -> tuple[str, ...]:
    """Return the containers on an instance's host on which it depends."""
    needed = {
        name
        for name in wanted.dependencies_of(instance.component)
        if not wanted.components[name].is_job
    }
    return tuple(
        sorted(
            other.id
            for other in wanted.instances
            if other.component in needed and other.on == instance.on
        )
    )


def _must_restart(step: Step, restarts_with: Collection[str], earlier: Sequence[Step]) -> bool:
    """Return whether an unchanged container restarts because a dependency is replaced or run."""
    if step.action is not Action.KEEP or not (step.installed and step.installed.running):
        return False
    return any(
        other.component in restarts_with
        and other.action in (Action.UPDATE, Action.RESTART, Action.RUN)
        for other in earlier
    )


def ambiguous_names(planned: Sequence[Step], machine: SurveyedHost) -> Iterator[str]:
    """Warn of each name that a container finds both inside and outside of the deployment.

    For example, a proxy is in the networks of the projects shop and blog, and both have a service
    web. In the proxy, the name web then resolves to the containers of both.
    """
    own = _planned_members(planned, machine)
    foreign = [member for member in machine.members if member.container not in machine.containers]
    members: dict[str, set[str]] = {}
    for member in (*own, *foreign):
        members.setdefault(member.network, set()).add(member.container)
    for ours in own:
        for other in (member for member in foreign if member.network != ours.network):
            names = set(ours.aliases).intersection(other.aliases)
            clients = members[ours.network] & members[other.network]
            clients -= {ours.container, other.container}
            if names and clients:
                yield (
                    f"in {min(clients)}, the name {min(names)} leads to both {ours.container} and"
                    f" {other.container}; use these full names, or rename one of the services"
                )


def _planned_members(planned: Sequence[Step], machine: SurveyedHost) -> list[NetworkMember]:
    return [
        NetworkMember(step.name, network.name, network.aliases)
        for step in planned
        if step.machine is machine and step.action is not Action.DELETE and not step.is_job
        for network in step.container.settings.networks
    ]


def check_moves(planned: Sequence[Step], requested: Collection[str]) -> Iterator[str]:
    """Refuse a move that would lose data, and yield warnings about the others.

    gear does not copy directories of the host. If a container that writes to one moves, the move is
    refused, unless the user has asked for it with `--move`. `requested` names those containers.
    """
    for step in planned:
        if not step.source:
            continue
        for mount in step.source.containers[step.name].container.volumes:
            if mount.source.startswith("/") and not mount.read_only:
                fact = (
                    f"{step.name} keeps data in {mount.source}, which stays on {step.source.host}"
                )
                if step.name not in requested:
                    raise Conflict(fact, f"copy it, and pass --move {step.name}={step.host}")
                yield fact


def lost_variables(planned: Sequence[Step], record: Record) -> Iterator[str]:
    """Warn of the variables from `gear set-env` that a new instance lacks.

    For example, the user has given web-1 a TOKEN with `gear set-env`. If the count rises, the new
    web-2 has no TOKEN. If web-1 goes away, every new instance is checked, because any of them may
    be web-1 under a new name.
    """
    created = [step for step in planned if step.action is Action.CREATE]
    machines = {step.machine.id: step.machine for step in planned} if created else {}
    staying = {step.name for step in planned if step.action is not Action.DELETE}
    for instance in record.deployed.instances:
        machine = machines.get(instance.on)
        old = machine.containers.get(instance.id) if machine else None
        if not old:
            continue
        _, deployed_variables = _definition_of(record, instance.id)
        added = old.variables.keys() - deployed_variables.keys()
        for step in created:
            is_related = step.component == instance.component or instance.id not in staying
            missing = sorted(added - step.variables.keys())
            if is_related and missing:
                yield (
                    f"{step.name} lacks {', '.join(missing)}, which `gear set-env` gave to"
                    f" {instance.id}; to share variables, list a file in EnvironmentFiles"
                )


def _definition_of(record: Record, name: str) -> tuple[Container | None, Variables]:
    """Return the container and the variables that the last deployment has given an instance.

    The links have their local addresses, but no targets. An instance that the last deployment did
    not have gives (None, {}).
    """
    for instance in record.deployed.instances:
        if instance.id == name:
            return definition(record.deployed, instance, lambda *_: ("", 0))
    return None, {}


def _has_run(job: Step, record: Record) -> bool:
    """Return whether a job has run already, with the same image, settings and variables.

    The record's `due_jobs` are those that the last run did not reach. Links are not compared.
    """
    old, variables = _definition_of(record, job.name)
    if not (old and record.current) or job.name in record.due_jobs:
        return False
    old = replace(
        old, image_id=record.current.image_ids.get(job.name, ""), links=job.container.links
    )
    return (old, variables) == (job.container, job.variables)


def _current_host(
    step: Step, candidates: Sequence[SurveyedHost], record: Record
) -> SurveyedHost | None:
    """Return the machine with an instance's container and data, or None if the instance is new.

    `candidates` are the machines with a container of this name. After an unfinished move, there
    are two. The machine on which the container runs is chosen. If it runs on both or on neither,
    the machine that the record names is chosen.
    """
    recorded = {instance.on for instance in record.deployed.instances if instance.id == step.name}

    def rank(machine: SurveyedHost) -> tuple[bool, bool]:
        return machine.containers[step.name].running, machine.id in recorded

    return max(candidates, key=rank) if candidates else None


def _compared(
    step: Step, current_host: SurveyedHost | None, network: Network, links: tuple[Link, ...] | None
) -> Step:
    """Return the step with the action that follows from the installed container."""
    if not current_host:
        return step
    installed = current_host.containers[step.name]
    old = installed.container
    step = _with_additions(step, current_host, network)
    if links is not None:
        step = replace(step, container=replace(step.container, links=links))
    reasons = _differences(installed, step)
    relinked = set(old.links) != set(step.container.links)
    if current_host is not step.machine:
        return replace(step, action=Action.MOVE, source=current_host, reasons=reasons)
    if reasons:
        if relinked:
            reasons = [*reasons, "links"]
        return replace(step, action=Action.UPDATE, reasons=reasons)
    is_up = installed.running and old.started
    if not is_up and not old.has_finished:
        return replace(step, action=Action.START)
    return replace(step, action=Action.RELINK if relinked else Action.KEEP)


def _differences(installed: Installed, step: Step) -> list[str]:
    """Return the reasons to replace an installed container. Links are not compared."""
    old = installed.container
    new = step.container
    # The host chooses the backend ports of socket activation, so they are no difference.
    old = replace(old, ports=tuple(port._replace(backend=0) for port in old.ports))
    # `after` is the start order at boot. A container that has finished its work does not start at
    # boot, so a change of `after` alone must not make it run again.
    if old.has_finished:
        old = replace(old, after=new.after)
    reasons = [label for key, label in _SETTINGS.items() if getattr(old, key) != getattr(new, key)]
    if old.image != new.image:
        reasons.insert(0, f"image {old.image} -> {new.image}")
    elif old.image_id != new.image_id:
        # The tag has moved. The new ID is empty if the image has yet to be pulled.
        reasons.insert(0, f"image {old.image_id[:12]} -> {new.image_id[:12] or new.image}")
    reasons += settings.differences(old.settings, new.settings)
    # An older gear left a container's addresses to podman. One update makes them stable.
    if old.settings.networks and not old.has_stable_address:
        reasons.append("stable address")
    if installed.variables != step.variables:
        reasons.append("variables")
    # The host reports further reasons for a restart, such as an unfinished change.
    if installed.running:
        reasons += (reason for reason in installed.pending if reason not in reasons)
    return reasons


def _with_additions(step: Step, current_host: SurveyedHost, network: Network) -> Step:
    """Keep the variables and links that were set with `gear set-env` and `gear link`.

    Those are what the installed container has beyond what the deployment gave it. A link is
    identified by its local address and port.
    """
    old, variables, *_ = current_host.containers[step.name]
    deployed, deployed_variables = _definition_of(network.record, step.name)
    own_addresses = {
        (link.from_host, link.from_port)
        for version in (step.container, deployed)
        if version
        for link in version.links
    }
    added = (link for link in old.links if (link.from_host, link.from_port) not in own_addresses)
    # `followed` corrects a link's target if this deployment moves either of its ends.
    kept_links = (network.followed(link, current_host.id, step.machine.id) for link in added)
    # Suppose that version 2 of the file drops DEBUG=1, and its deployment ends early because db is
    # slow. web then still has DEBUG=1 from version 1. That is no addition by the user, so the
    # variables of the previous version are not kept either.
    previous_record = replace(network.record, current=network.record.previous)
    _, previous_variables = _definition_of(previous_record, step.name)
    added_variables = variables.items() - previous_variables.items()
    kept = {
        name: value for name, value in sorted(added_variables) if name not in deployed_variables
    }
    container = replace(step.container, links=(*step.container.links, *kept_links))
    return replace(step, container=container, variables={**kept, **step.variables})
