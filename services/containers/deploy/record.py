"""The *record* of a deployment, which is all that gear stores about it. There is no I/O.

A record has the current and the previous version of the deployment, and says which hosts have its
containers and data. Each of those hosts has a copy, so the command works from any machine. This
module also merges such copies, and finds the record that a deployment file belongs to.

A machine is always given by its machine ID. For example, after the volume pgdata has moved from
machine A to B, `current_hosts` has (B, "pgdata"), and `copies` has (A, "pgdata").
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import count
from typing import Any, NamedTuple

from services.containers.api.errors import ApiError, Conflict, NotFound
from services.containers.deploy import file_format
from services.containers.deploy.description import Description
from services.containers.model.link import Link, links_from_json
from services.containers.model.names import repository_of
from services.lib.errors import StrakeError

FORMAT = 3
"""The highest format that this gear reads.

A record is written in the lowest format that can express its settings. After a rollback of the OS,
the gear of a base before 2027-01-03 can thus read a simple record, and refuses any other.
"""


class Contact(NamedTuple):
    """How a machine is reached."""

    locator: str
    """The name by which gear connects to it, such as `core@host1`."""
    address: str
    """The address that links from other hosts use."""


class DataMount(NamedTuple):
    """Where an instance has kept the data of a path. `source` has no symbolic links."""

    instance: str
    path: str
    machine: str
    source: str


@dataclass(frozen=True, slots=True)
class Revision:
    """A deployment as one successful run has left it."""

    description: Description = field(default_factory=Description)
    machines: tuple[str, ...] = ()
    image_ids: Mapping[str, str] = field(default_factory=dict)
    """By instance."""
    links: Mapping[str, tuple[Link, ...]] = field(default_factory=dict)
    """The links that instances of a Compose project have got from `gear link`."""


@dataclass(frozen=True, slots=True)
class Record:
    """The stored state of one deployment."""

    name: str
    id: str = field(default_factory=lambda: os.urandom(8).hex())
    """Tells apart two deployments that were made under one name on different hosts."""
    serial: int = 0
    """Of two copies, the one with the higher number is newer."""
    current: Revision | None = None
    previous: Revision | None = None
    contacts: Mapping[str, Contact] = field(default_factory=dict)
    """By machine."""
    claims: frozenset[tuple[str, str]] = frozenset()
    """The containers that belong to the deployment besides those of `current`, as (machine, name).

    A run lists its containers here before it creates them, so that the next run can remove them if
    this one is killed.
    """
    copies: frozenset[tuple[str, str]] = frozenset()
    """The outdated volumes that moves have left, as (machine, volume). They may be overwritten."""
    current_hosts: frozenset[tuple[str, str]] = frozenset()
    """Where the current data is, as (machine, volume or directory), even after `--remove`."""
    former: frozenset[str] = frozenset()
    """The components that a deployment had before it was removed, or its first run was undone.

    By these names, a later run of the same file finds this record, and with it the data.
    """
    origin: str = ""
    """The file that was last deployed."""
    mounts: frozenset[DataMount] = frozenset()
    """Where each instance has kept its data, even if it has been deleted.

    A run that has failed may leave several entries for one path.
    """
    former_places: frozenset[tuple[str, str]] = frozenset()
    """The volumes and directories that data has moved away from, as (machine, source)."""
    own_volumes: frozenset[str] = frozenset()
    """The named volumes that a Compose file has declared, and that are not external."""
    rejected_images: frozenset[str] = frozenset()
    """The IDs of pulled images that were undone or rolled back. Their tags may still name them."""
    warned: frozenset[str] = frozenset()
    """Checksums of the warnings about the file that have been given, so that none is repeated."""
    due_jobs: frozenset[str] = frozenset()
    """The release steps of `current`, such as a migration, that the next run must make up for.

    A run leaves such steps if it ends early because a container is slow to become healthy.
    """

    @property
    def deployed(self) -> Description:
        return self.current.description if self.current else Description()

    @property
    def containers(self) -> set[tuple[str, str]]:
        """The machines and names of the containers that belong to the deployment."""
        return {*self.claims, *((instance.on, instance.id) for instance in self.deployed.instances)}

    @property
    def descriptions(self) -> list[Description]:
        """The current and the previous version."""
        return [revision.description for revision in (self.current, self.previous) if revision]

    def is_on(self, machine: str) -> bool:
        """Return whether a machine is one of the deployment's hosts."""
        hosts = self.current.machines if self.current else ()
        return machine in hosts or any(on == machine for on, _ in self.claims)

    def is_needed_on(self, machine: str) -> bool:
        """Return whether a machine has volumes of the deployment, or an image for a rollback.

        A machine that the deployment has left keeps its copy of the record in that case.
        """
        if any(on == machine for on, _ in self.current_hosts | self.copies):
            return True
        if not (self.current and self.previous):
            return False
        previous_images = {
            self.previous.image_ids.get(instance.id)
            for instance in self.previous.description.instances
            if instance.on == machine
        }
        return not previous_images <= set(self.current.image_ids.values())

    def advanced(self, revision: Revision) -> Record:
        """Return the record with a new current revision, unless that equals the old one."""
        if self.current and _revision_json(self.current) == _revision_json(revision):
            return self
        return replace(self, current=revision, previous=self.current)

    def limited_to(self, services: Collection[str]) -> Record:
        """Return a record whose previous version differs from the current only in `services`.

        A rollback with that record takes back only those services. Each gets its previous settings,
        image and links, but keeps its present instances. Raises Conflict if nothing would change.
        """
        current = self.current or Revision()
        previous = self.rollback_target()
        components = dict(current.description.components)
        image_ids = dict(current.image_ids)
        links = dict(current.links)
        for name in services:
            instances = [instance.id for instance in current.description.instances_of(name)]
            old = previous.description.components.get(name)
            if not old:
                continue
            needs = tuple(other for other in old.depends_on if other in components)
            components[name] = replace(old, depends_on=needs, count=components[name].count)
            old_instances = previous.description.instances_of(name)
            for instance_id in instances:
                if old_instances:
                    image_ids[instance_id] = previous.image_ids[old_instances[0].id]
                links[instance_id] = previous.links.get(instance_id, ())
        target = Revision(
            replace(current.description, components=components), current.machines, image_ids, links
        )
        if _revision_json(target) == _revision_json(current):
            message = f"{min(services)} has no other version in the previous deployment"
            raise Conflict(
                message, "roll the whole project back", command=f"gear rollback {self.name}"
            )
        return replace(self, previous=target)

    def rollback_target(self) -> Revision:
        if not self.previous:
            raise Conflict(f"the deployment {self.name} has no previous version")
        return self.previous


def to_json(record: Record) -> dict[str, Any]:
    return {
        "Format": _format(record),
        "Name": record.name,
        "Id": record.id,
        "Serial": record.serial,
        "Current": record.current and _revision_json(record.current),
        "Previous": record.previous and _revision_json(record.previous),
        "Contacts": {machine: list(contact) for machine, contact in record.contacts.items()},
        "Claims": sorted(map(list, record.claims)),
        "Copies": sorted(map(list, record.copies)),
        "Homes": sorted(map(list, record.current_hosts)),
        "Former": sorted(record.former),
        "Origin": record.origin,
        "Mounts": sorted(map(list, record.mounts)),
        "FormerPlaces": sorted(map(list, record.former_places)),
        "OwnVolumes": sorted(record.own_volumes),
        "RejectedImages": sorted(record.rejected_images),
        "Warned": sorted(record.warned),
        "DueJobs": sorted(record.due_jobs),
    }


def _format(record: Record) -> int:
    """Return the lowest format that can express the settings of both versions."""
    if any(map(file_format.format_3_fields, record.descriptions)):
        return 3
    return 2 if any(map(file_format.format_2_fields, record.descriptions)) else 1


def upgrade(document: Mapping[str, Any]) -> dict[str, Any]:
    """Return a stored record with the keys that earlier releases did not write."""
    lists = ("Homes", "Former", "Mounts", "FormerPlaces", "OwnVolumes", "RejectedImages")
    return {**{key: [] for key in lists}, "Warned": [], "DueJobs": [], "Origin": "", **document}


def from_json(document: Any) -> Record:
    """The inverse of `to_json`. Raises ApiError."""
    try:
        if document["Format"] <= FORMAT:
            document = upgrade(document)
            return Record(
                name=document["Name"],
                id=document["Id"],
                serial=document["Serial"],
                current=document["Current"] and _revision(document["Current"]),
                previous=document["Previous"] and _revision(document["Previous"]),
                contacts={
                    machine: Contact(*pair) for machine, pair in document["Contacts"].items()
                },
                claims=frozenset((machine, name) for machine, name in document["Claims"]),
                copies=frozenset((machine, name) for machine, name in document["Copies"]),
                current_hosts=frozenset((machine, name) for machine, name in document["Homes"]),
                former=frozenset(document["Former"]),
                origin=document["Origin"],
                mounts=frozenset(DataMount(*fields) for fields in document["Mounts"]),
                former_places=frozenset(
                    (machine, name) for machine, name in document["FormerPlaces"]
                ),
                own_volumes=frozenset(document["OwnVolumes"]),
                rejected_images=frozenset(document["RejectedImages"]),
                warned=frozenset(document["Warned"]),
                due_jobs=frozenset(document["DueJobs"]),
            )
    except (LookupError, TypeError, ValueError, AttributeError, StrakeError) as error:
        raise ApiError("the record is damaged") from error
    raise ApiError("the record was written by a newer gear", "update gear on this machine")


def newest(copies: Mapping[str, Record]) -> Record:
    """Merge the copies of a record, which are given by machine. Raises Conflict.

    The copy with the highest serial wins, because a host that was unreachable may have an old one.
    Only the contacts are collected from all copies.

    Copies with different `id`s belong to different deployments of the same name. For example, shop
    has moved away from host1, which has kept a copy. Later, shop is removed, and a new shop is
    deployed on host2. host1's copy does not list host1 as one of its hosts, so it is ignored. But
    if both deployments are still on their hosts, that is a conflict.
    """
    # A deployment is live if some machine's copy says that the deployment is on that machine.
    live_ids = {copy.id for machine, copy in copies.items() if copy.is_on(machine)}
    relevant = (copy for copy in copies.values() if copy.id in live_ids or not live_ids)
    latest, *others = sorted(relevant, key=lambda record: -record.serial)
    if not live_ids:  # All of them have been removed, so they cannot conflict.
        others = [other for other in others if other.id == latest.id]
    if any(other.id != latest.id for other in others):
        message = f"these hosts have different deployments that are both called {latest.name}"
        raise Conflict(message, "remove one of them with --remove, naming only its hosts")
    contacts = {k: v for record in (*others, latest) for k, v in record.contacts.items()}
    return replace(latest, contacts=contacts)


def find_name(
    wanted: Description,
    file_name: str,
    stored: Sequence[Record],
    alive: Collection[str],
    origin: str = "",
) -> str:
    """Return the name of the deployment that a file describes. It may be a new one.

    A file name alone says little: many files are called `app.json`, and a new version may be called
    `app-2.json`. So a file without `Name` belongs to the deployment whose containers it has.
    For example, `app-2.json` has the components web and db. It belongs to the deployment app if
    that has a web or a db. If no deployment has, it is a new one called app-2, or app-2.2 if that
    name is taken.

    `stored` are all records on the hosts, and `origin` is the file's path or URL. `alive` has the
    names of the deployments whose containers have not all been deleted.
    """
    if wanted.name:
        return wanted.name
    related = _sharing_components(wanted, stored)
    # Several deployments may share a component with the file. The first choice is one that is named
    # after the file, such as app or app.2 for app.json. The second is one that still has
    # containers, and the third is one that has left data. Among equals, the lowest name wins.
    named_alike = [
        name for name in related if re.fullmatch(rf"{re.escape(file_name)}(\.\d+)?", name)
    ]
    living = [name for name in related if name in alive]
    with_data = [name for name in related if related[name].current_hosts]
    if name := min(named_alike or living or with_data, default=""):
        if name in alive:
            is_unambiguous = bool(named_alike) or len(living) == 1
            check_same(wanted, related[name], origin, is_only=is_unambiguous)
        return name
    return _free_name(file_name, stored)


def _sharing_components(wanted: Description, stored: Sequence[Record]) -> dict[str, Record]:
    """Return the newest record of each deployment that has a component of `wanted`, by name."""
    components = component_names(wanted)
    newest_copies = {copy.name: copy for copy in sorted(stored, key=lambda record: record.serial)}
    return {
        record.name: newest_copies[record.name]
        for record in stored
        if components & _stored_components(record)
    }


def _free_name(file_name: str, stored: Sequence[Record]) -> str:
    taken = {record.name for record in stored}
    numbered = (file_name if number == 1 else f"{file_name}.{number}" for number in count(1))
    return next(name for name in numbered if name not in taken)


def check_same(wanted: Description, record: Record, origin: str, *, is_only: bool = True) -> None:
    """Raise Conflict unless a file that names no deployment is a version of the one in `record`.

    This keeps an unrelated file, which happens to have a web too, from replacing a deployment.
    `origin` is the file's path or URL.

    - If the file could also belong to another deployment (`is_only` is false), it is refused.
    - A file at the path that was deployed last is accepted.
    - Any other file must have all of the deployment's components.
    - A file in another directory must also have the same images, apart from their registries and
      versions. nginx:1.27 may follow nginx:1.26, but httpd may not.
    """
    if origin and origin == record.origin and is_only:
        return
    own = component_names(wanted)
    old = record.deployed
    has_all_components = component_names(old) <= own
    problem = "" if is_only and has_all_components else "containers that this file lacks"
    if record.origin and os.path.dirname(origin) != os.path.dirname(record.origin):
        for name in old.components.keys() & wanted.components.keys():
            images = (version.components[name].template.image for version in (old, wanted))
            if len(set(map(repository_of, images))) > 1:
                problem = problem or f"another image for {name}"
    if problem:
        shared = min(own & _stored_components(record), default="this file's name")
        raise Conflict(
            f"{shared} belongs to the deployment {record.name}, which has {problem}",
            f"pass --name {record.name} to replace that deployment; to run beside it, set an"
            " IdPrefix, or a name in a Compose file",
        )


def unknown(name: str) -> NotFound:
    return NotFound(f"there is no deployment {name}", "check the hosts, or pass its --name")


def component_names(description: Description) -> set[str]:
    return {description.id_prefix + name for name in description.components}


def _stored_components(record: Record) -> set[str]:
    """Return a record's components, including those of an unfinished run or before a removal."""
    claimed = {name.rpartition("-")[0] for _, name in record.claims}  # web for the instance web-1
    return component_names(record.deployed) | claimed | record.former


def _revision_json(revision: Revision) -> dict[str, Any]:
    components = revision.description.components.values()
    restarts = {
        component.name: list(component.restarts_with)
        for component in components
        if component.restarts_with
    }
    added = {
        component.name: list(component.added_names)
        for component in components
        if component.added_names
    }
    links = {name: [link.to_json() for link in own] for name, own in revision.links.items() if own}
    return {
        # These fields are kept outside of `Deployment`, where an older gear would refuse them as
        # unknown. Here, an older gear ignores them.
        **({"AddedVariables": added} if added else {}),
        **({"Links": links} if links else {}),
        **({"RestartsWith": restarts} if restarts else {}),
        "Deployment": file_format.to_json(revision.description, stored=True),
        "Machines": sorted(revision.machines),
        "ImageIds": dict(revision.image_ids),
    }


def _revision(document: Mapping[str, Any]) -> Revision:
    description = file_format.from_json(document["Deployment"])
    components = dict(description.components)
    for name, others in document.get("RestartsWith", {}).items():
        components[name] = replace(components[name], restarts_with=tuple(others))
    for name, added in document.get("AddedVariables", {}).items():
        components[name] = replace(components[name], added_names=tuple(added))
    description = replace(description, components=components)
    links = {name: links_from_json(own) for name, own in document.get("Links", {}).items()}
    return Revision(description, tuple(document["Machines"]), document["ImageIds"], links)
