"""What the machine stores about the cluster's config. Only root can read any of it.

    /var/lib/strake/cluster-config/
        texts/DIGEST    the configs, as fleetd has fetched them
        state.json      the config that is in effect; replacing this file commits a transaction
        wanted-ID/      the held paths as that config wants them
        originals/      the held paths as they would be without it
        trial/          undo.json, and the paths as they were before the running transaction
        result.json     the outcome of the last transaction
    /run/strake/cluster-config/
        request.json    the transaction that fleetd asks for
        result.json     a copy, for when the disk is full
        templates.json  the problems of templates

fleetd uses `texts`, the files in /run, `result.json`, and `watched` in `state.json`.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, field, fields
from pathlib import Path
from typing import Any, TypeVar

from services.config.errors import ConfigError
from services.config.group_config.file_copies import FileCopies, Tree
from services.lib import files
from services.lib.runtime import locks

DIRECTORY = "/var/lib/strake/cluster-config"
RUNTIME_DIRECTORY = "/run/strake/cluster-config"

Json = dict[str, Any]


@dataclass(frozen=True, slots=True)
class Request:
    """An order to apply configs. Each layer has a `group`, a `revision` and a `digest`."""

    serial: int
    layers: list[Json]


@dataclass(frozen=True, slots=True)
class Result:
    """`state` is `applied`, `failed`, or `postponed` if the machine could not judge a config."""

    serial: int
    state: str
    detail: str = ""
    notes: list[str] = field(default_factory=list)
    concerns_metadata: bool = True
    """Whether the new configs or the old ones may set fleet's metadata. If not, a change of the
    metadata during the transaction must have been made by the machine's owner."""


@dataclass(slots=True)
class State:
    """The cluster's config that is in effect."""

    id: str = ""
    serial: int = 0
    layers: list[Json] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    held: list[str] = field(default_factory=list)
    """The paths that it sets, without symbolic links in their directories."""
    keeps_edits: bool = False
    """It has a `runcmd`, which may edit its files, so they are not written again."""
    addresses: dict[str, str] = field(default_factory=dict)
    """The values of the address variables that it uses."""
    running: list[str] = field(default_factory=list)
    stopped: list[str] = field(default_factory=list)
    """These two list the units that it wants to run, and those that it wants not to run."""
    commands: list[list[str]] = field(default_factory=list)
    """The verb and the unit of each unit command, for the next boot."""
    bootcmd: list[list[Json]] = field(default_factory=list)
    scripts: list[str] = field(default_factory=list)
    """The fingerprints of the scripts that have run."""
    templates: list[Json] = field(default_factory=list)
    watched: list[str] = field(default_factory=list)
    """The keys of all templates."""
    accounts: Json = field(default_factory=dict)
    """See `accounts.Record`."""
    original_units: dict[str, bool] = field(default_factory=dict)
    """Whether each unit in `running` and `stopped` ran before the config had a say."""
    original_kernel: dict[str, str] = field(default_factory=dict)
    """The values that the kernel parameters had before the config set them."""


@dataclass(slots=True)
class Undo:
    """How to take back a transaction. Each entry is stored before the change that it undoes."""

    id: str
    """The ID of the state that the transaction is to commit."""
    serial: int
    was_member: bool = False
    """Whether the machine had a healthy etcd member."""
    paths: list[str] = field(default_factory=list)
    homes: list[str] = field(default_factory=list)
    """The home directories that the transaction creates."""
    added: list[str] = field(default_factory=list)
    """The units that only the new config wants to run."""
    touched: list[str] = field(default_factory=list)
    """The units that the transaction has started, stopped or restarted."""
    running: list[str] = field(default_factory=list)
    """The touched and watched units that ran before."""
    kernel: dict[str, str] = field(default_factory=dict)
    """The earlier values of kernel parameters, by their paths in /proc/sys."""
    firewall: list[str] | None = None
    """The earlier result of `kernel.firewall`."""
    reachable: list[str] = field(default_factory=list)
    """The network paths of the cluster's services that worked before."""
    concerns_metadata: bool = True
    """See `Result`."""


_Record = TypeVar("_Record", Request, Result, State, Undo)


class Store:
    """The stored state of the machine under `root`. Methods may raise OSError or ConfigError."""

    def __init__(self, root: Path = Path("/")) -> None:
        self.root = root
        self.directory = root / DIRECTORY[1:]
        self.runtime = root / RUNTIME_DIRECTORY[1:]
        self.trial = self.directory / "trial"
        self.live = Tree(root)
        self.originals = FileCopies(self.directory / "originals", self.runtime / "originals")
        self.before = FileCopies(self.trial / "before")
        self.pending_reloads = FileCopies(self.runtime / "reloads")

    def wanted(self, state: State) -> FileCopies:
        return FileCopies(self.directory / f"wanted-{state.id}")

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Wait until no other job runs."""
        for directory in (self.runtime, self.directory):
            directory.parent.mkdir(parents=True, exist_ok=True)
            directory.mkdir(0o700, exist_ok=True)
        with locks.held(self.runtime / "lock", create=0o666):
            yield

    def text(self, layer: Json) -> bytes:
        return (self.directory / "texts" / str(layer["digest"])).read_bytes()

    def request(self) -> Request | None:
        return _load(Request, self.runtime / "request.json")

    def state(self) -> State:
        return _load(State, self.directory / "state.json") or State()

    def undo(self) -> Undo | None:
        return _load(Undo, self.trial / "undo.json")

    def result(self) -> Result | None:
        return _load(Result, self.runtime / "result.json") or _load(
            Result, self.directory / "result.json"
        )

    def template_problems(self) -> list[str]:
        path = self.runtime / "templates.json"
        return list(json.loads(path.read_bytes())["problems"]) if path.exists() else []

    def save_template_problems(self, problems: list[str], *, retry: bool) -> None:
        _write(self.runtime / "templates.json", {"problems": problems, "retry": retry})

    def save_undo(self, undo: Undo) -> None:
        self.trial.mkdir(exist_ok=True)
        _write(self.trial / "undo.json", asdict(undo))
        files.sync_directory(self.directory)

    def free_bytes(self) -> int:
        status = os.statvfs(self.directory)
        return status.f_bfree * status.f_frsize

    def reserve(self, size: int) -> None:
        """Set disk space aside, so that a revert also works if the transaction fills the disk."""
        with (self.trial / "reserve").open("ab") as file:
            os.posix_fallocate(file.fileno(), 0, size)

    def release_reserve(self) -> None:
        (self.trial / "reserve").unlink(missing_ok=True)

    def commit(self, state: State) -> None:
        _write(self.directory / "state.json", asdict(state))

    def save_result(self, result: Result) -> None:
        _write(self.runtime / "result.json", asdict(result))
        with suppress(OSError):
            _write(self.directory / "result.json", asdict(result))

    def clean_up(self) -> None:
        """End a transaction: remove its record, and all that the state in effect does not need."""
        state = self.state()
        if self.trial.exists():
            (self.trial / "undo.json").unlink(missing_ok=True)
            files.sync_directory(self.trial)
        for directory in {self.trial, *self.directory.glob("wanted-*")}:
            is_needed = state.held and directory.name == f"wanted-{state.id}"
            if directory.exists() and not is_needed:
                files.remove_tree(directory)
        self.originals.keep_only(state.held)
        if not state.layers:
            (self.directory / "state.json").unlink(missing_ok=True)


def _load(kind: type[_Record], path: Path) -> _Record | None:
    """Read a record. Fields that a later release has added are ignored."""
    try:
        stored = json.loads(path.read_bytes())
        known_names = [known.name for known in fields(kind)]
        return kind(**{name: stored[name] for name in known_names if name in stored})
    except FileNotFoundError:
        return None
    except (ValueError, TypeError) as error:
        raise ConfigError(f"{path} is damaged", "remove it, and set the config again") from error


def _write(path: Path, value: Json) -> None:
    data = json.dumps(value, indent=1).encode() + b"\n"
    with files.atomic_writer(path, mode=0o600, temporary=path.with_suffix(".new")) as file:
        file.write(data)
