"""The records of containers and environments, and the lock that orders all changes.

Files are replaced atomically, so readers need no lock.
"""

from __future__ import annotations

import json
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import lru_cache, partial
from pathlib import PurePosixPath
from typing import Any, NamedTuple, TypeVar, cast

from services.containers.api.errors import ApiError, Invalid, NotFound
from services.containers.api.messages import Progress
from services.containers.host import paths
from services.containers.model import documents, environment
from services.containers.model.container import Container
from services.containers.model.environment import Variables
from services.containers.model.names import check_name
from services.lib.errors import StrakeError
from services.lib.runtime import locks

FORMAT = 3
"""The highest format that this gear reads.

A record is written in the lowest format that can express its settings. After a rollback of the OS,
an older gear thus reads a simple record, and refuses one with settings that it would drop.
"""
_PREVIOUS_KEYS = {1: "Previous", 2: "NewerPrevious", 3: "Previous3"}
"""The field for a previous version, by the format that it needs."""
_Value = TypeVar("_Value")
_thread = threading.local()


class Damaged(ApiError):
    """A stored file cannot be used."""


class Record(NamedTuple):
    container: Container
    previous: Container | None = None
    """What `gear rollback` returns to."""
    previous_variables: Variables | None = None
    """The variables of `previous`, if its replacement changed them."""
    volumes: frozenset[str] = frozenset()
    """The used volumes that `used_volumes` cannot infer, such as those of a stopped container."""

    @property
    def used_volumes(self) -> set[str]:
        """The volumes that must exist, because a version of the container has run with them."""
        has_run = self.container.started and not self.container.socket_activated
        return {*self.volumes, *(self.container.named_volumes if has_run else ())}

    @property
    def image_ids(self) -> set[str]:
        return {version.image_id for version in (self.container, self.previous) if version}


@contextmanager
def locked(progress: Progress = lambda line: None) -> Iterator[None]:
    """Hold the lock for changes to this host's containers. A thread may take it repeatedly."""
    if getattr(_thread, "holds_lock", False):
        yield
        return
    paths.make_directory(paths.LOCK.parent)
    on_wait = partial(progress, "Waiting for another change on this host")
    with locks.held(paths.real(paths.LOCK), create=0o600, on_wait=on_wait):
        _thread.holds_lock = True
        try:
            yield
        finally:
            _thread.holds_lock = False


def record_path(name: str) -> PurePosixPath:
    return paths.RECORDS / f"{check_name(name)}.json"


def environment_path(identifier: str) -> PurePosixPath:
    return paths.ENVIRONMENTS / f"{check_name(identifier, 'environment ID')}.json"


def names() -> list[str]:
    """Return the names of all installed containers."""
    return sorted(path.stem for path in paths.real(paths.RECORDS).glob("[!.]*.json"))


def find(name: str) -> Record | None:
    """Return a container's record, if it is installed. Raises Damaged."""
    return _read(record_path(name), _record, f"gear delete {name}")


def get(name: str) -> Record:
    """Return a container's record. Raises NotFound and Damaged."""
    if record := find(name):
        return record
    message = f"there is no container {name}"
    raise NotFound(message, "list the containers", command="gear list-units --all")


def records() -> list[Record]:
    """Return all records that can be read, so that a damaged one blocks no other container."""
    found = []
    for name in names():
        try:
            found.append(get(name))
        except StrakeError:
            continue
    return found


def find_variables(identifier: str) -> Variables | None:
    """Return the variables of an environment, if it exists. Raises Damaged."""
    remedy = f"gear set-env --reset {identifier}"
    return _read(environment_path(identifier), _variables, remedy)


def record_text(record: Record) -> str:
    return _text(
        documents.format_of(record.container),
        Container=documents.to_record(record.container),
        **history(record),
        **({"Volumes": sorted(record.volumes)} if record.volumes else {}),
    )


def history(record: Record) -> dict[str, Any]:
    """Return the fields that store a record's previous version.

    A version that needs a newer format goes under another key than `Previous`. An older gear then
    sees no previous version, and so cannot misread it.
    """
    previous = record.previous
    key = _PREVIOUS_KEYS[documents.format_of(previous) if previous else 1]
    return {
        "Previous": None,
        key: previous and documents.to_record(previous),
        "PreviousVariables": record.previous_variables,
    }


def upgrade(document: Mapping[str, Any]) -> dict[str, Any]:
    """Return a record or a history with its previous version under `Previous`."""
    versions = (document[key] for key in _PREVIOUS_KEYS.values() if document.get(key))
    return {**document, "Previous": next(versions, document["Previous"])}


def with_history(record: Record, document: Mapping[str, Any]) -> Record:
    """Return a record with the previous version from `history`. Raises Invalid."""
    try:
        document = upgrade(document)
        stored = document["Previous"]
        previous = documents.from_record(stored) if stored else None
        variables = document["PreviousVariables"]
        variables = variables and environment.checked(variables)
    except (ValueError, LookupError, TypeError, AttributeError) as error:
        raise Invalid("the History is not one that gear has reported") from error
    if previous and previous.name != record.container.name:
        raise Invalid(f"the History belongs to the container {previous.name}")
    return record._replace(previous=previous, previous_variables=variables)


def environment_text(variables: Variables) -> str:
    return _text(1, Variables=variables)


def _text(version: int, **fields: object) -> str:
    return json.dumps({"Format": version, **fields}, indent=2) + "\n"


def _record(document: dict[str, Any]) -> Record:
    container = documents.from_record(document["Container"])
    return with_history(Record(container, volumes=frozenset(document.get("Volumes", ()))), document)


def _variables(document: dict[str, Any]) -> Variables:
    return environment.checked(document["Variables"])


@lru_cache(maxsize=1024)
def _decoded(data: bytes, decode: Callable[[dict[str, Any]], object]) -> object:
    """Decode a file's content, or return None for a later format. The cache speeds up listings."""
    document = json.loads(data)
    return decode(document) if document["Format"] <= FORMAT else None


def _read(
    path: PurePosixPath, decode: Callable[[dict[str, Any]], _Value], remedy: str
) -> _Value | None:
    try:
        if (value := _decoded(paths.real(path).read_bytes(), decode)) is not None:
            return cast("_Value", value)
    except FileNotFoundError:
        return None
    except (ValueError, LookupError, TypeError, AttributeError, StrakeError) as error:
        raise Damaged(f"{path} is damaged", "restore it, or start over", command=remedy) from error
    raise Damaged(f"{path} was written by a newer gear", "update this host")
