"""What is stored about a deployment, and how a file finds its record. There is no I/O.

Each of a deployment's hosts has a copy, so the command works from any machine.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import count
from typing import Any, NamedTuple

from services.containers.api.errors import ApiError, Conflict, NotFound
from services.containers.deploy import file_format
from services.containers.deploy.description import Description
from services.lib.errors import StrakeError

FORMAT = 1


class Contact(NamedTuple):
    """How a machine is reached."""

    locator: str
    """For gear."""
    address: str
    """For the links from other hosts."""


@dataclass(frozen=True, slots=True)
class Revision:
    """A deployment as one successful run has left it."""

    description: Description = field(default_factory=Description)
    machines: tuple[str, ...] = ()
    image_ids: Mapping[str, str] = field(default_factory=dict)
    """By instance."""


@dataclass(frozen=True, slots=True)
class Record:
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
    """Machines and containers that an unfinished run may have left, besides those of `current`."""
    copies: frozenset[tuple[str, str]] = frozenset()
    """Machines and volumes that a move has left behind. Another move may overwrite them."""

    @property
    def deployed(self) -> Description:
        return self.current.description if self.current else Description()

    @property
    def containers(self) -> set[tuple[str, str]]:
        """The machines and names of the containers that belong to the deployment."""
        return {*self.claims, *((it.on, it.id) for it in self.deployed.instances)}

    def advanced(self, revision: Revision) -> Record:
        """Return the record with a new current revision, unless that equals the old one."""
        if self.current and _revision_json(self.current) == _revision_json(revision):
            return self
        return replace(self, current=revision, previous=self.current)

    def rollback_target(self) -> Revision:
        if not self.previous:
            raise Conflict(f"the deployment {self.name} has no previous version")
        return self.previous


def to_json(record: Record) -> dict[str, Any]:
    return {
        "Format": FORMAT,
        "Name": record.name,
        "Id": record.id,
        "Serial": record.serial,
        "Current": record.current and _revision_json(record.current),
        "Previous": record.previous and _revision_json(record.previous),
        "Contacts": {machine: list(contact) for machine, contact in record.contacts.items()},
        "Claims": sorted(map(list, record.claims)),
        "Copies": sorted(map(list, record.copies)),
    }


def from_json(document: Any) -> Record:
    """The inverse of `to_json`. Raises ApiError."""
    try:
        if document["Format"] <= FORMAT:
            return Record(
                document["Name"],
                document["Id"],
                document["Serial"],
                document["Current"] and _revision(document["Current"]),
                document["Previous"] and _revision(document["Previous"]),
                {machine: Contact(*pair) for machine, pair in document["Contacts"].items()},
                frozenset((machine, name) for machine, name in document["Claims"]),
                frozenset((machine, name) for machine, name in document["Copies"]),
            )
    except (LookupError, TypeError, ValueError, AttributeError, StrakeError) as error:
        raise ApiError("the record is damaged") from error
    raise ApiError("the record was written by a newer gear", "update gear on this machine")


def newest(copies: Iterable[Record]) -> Record:
    """Merge the copies of one deployment. A host that was away may have an old one."""
    first, *others = sorted(copies, key=lambda record: -record.serial)
    if any(other.id != first.id for other in others):
        message = f"these hosts have different deployments that are both called {first.name}"
        raise Conflict(message, "remove one of them with --remove, naming only its hosts")
    contacts = {k: v for record in (*others, first) for k, v in record.contacts.items()}
    return replace(first, contacts=contacts)


def find_name(
    wanted: Description, file_name: str, stored: Sequence[Record], alive: Collection[str]
) -> str:
    """Return the name of the deployment that a file describes. It may be a new one.

    A file name alone says little: many files are called `app.json`, and a new version may be called
    `app-2.json`. So a file without `Name` belongs to the deployment whose containers it has.
    `alive` has the names of the deployments whose containers have not all been deleted.
    """
    if wanted.name:
        return wanted.name
    own = _components(wanted)
    related = [record for record in stored if own & _stored_components(record)]
    names = {record.name for record in related}
    if same := [name for name in names if re.fullmatch(rf"{re.escape(file_name)}(\.\d+)?", name)]:
        return min(same)
    living = {record.name: record for record in related if record.name in alive}
    if len(living) == 1:
        (record,) = living.values()
        if _components(record.deployed) <= own:
            return record.name
    if living:
        name = min(living)
        shared = min(own & _stored_components(living[name]))
        raise Conflict(
            f"{shared} belongs to the deployment {name}, which has containers that this file lacks",
            f"pass --name {name} to replace that deployment, or set an IdPrefix to run beside it",
        )
    taken = {record.name for record in stored}
    numbered = (file_name if number == 1 else f"{file_name}.{number}" for number in count(1))
    return next(name for name in numbered if name not in taken)


def unknown(name: str) -> NotFound:
    return NotFound(f"there is no deployment {name}", "check the hosts, or pass its --name")


def _components(description: Description) -> set[str]:
    return {description.id_prefix + name for name in description.components}


def _stored_components(record: Record) -> set[str]:
    """Include those of a run that did not finish."""
    return _components(record.deployed) | {name.rpartition("-")[0] for _, name in record.claims}


def _revision_json(revision: Revision) -> dict[str, Any]:
    return {
        "Deployment": file_format.to_json(revision.description),
        "Machines": sorted(revision.machines),
        "ImageIds": dict(revision.image_ids),
    }


def _revision(document: Mapping[str, Any]) -> Revision:
    description = file_format.from_json(document["Deployment"])
    return Revision(description, tuple(document["Machines"]), document["ImageIds"])
