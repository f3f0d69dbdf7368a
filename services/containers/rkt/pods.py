"""The state of pods, which every user can read without podman.

A pod is a directory named after its UUID. As in rkt, it runs as long as that directory is locked.

    pod.json      the apps, written when the pod is created and again when it starts
    supervisor    the script that runs it
    status/APP    the exit status of an app
    finished      exists once its containers have stopped and their network is released
    garbage       exists once `rkt gc` has marked it
    volumes/      its empty volumes
"""

from __future__ import annotations

import fcntl
import json
import os
import shutil
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path

from services.containers.rkt import engine
from services.containers.rkt.plan import container_name
from services.lib import files
from services.lib.errors import StrakeError
from services.lib.runtime import locks

_FORMAT = 1


@dataclass(slots=True)
class Pod:
    directory: Path
    created: float
    apps: dict[str, dict[str, str]] = field(default_factory=dict)
    """For each app, the `name` and the `id` of its image."""
    started: float | None = None
    pid: int | None = None
    addresses: dict[str, str] = field(default_factory=dict)
    """The IPv4 address in each network."""

    @property
    def uuid(self) -> str:
        return self.directory.name

    @property
    def containers(self) -> list[str]:
        """podman's names for the apps, and for the container that holds their namespaces."""
        holder = [container_name(self.uuid)] if len(self.apps) > 1 else []
        return [*(container_name(self.uuid, app) for app in self.apps), *holder]

    def save(self) -> None:
        record = {**asdict(self), "format": _FORMAT}
        del record["directory"]
        files.write(self.directory / "pod.json", json.dumps(record).encode(), mode=0o644)

    def is_locked(self) -> bool:
        return locks.is_held(self.directory)

    def state(self) -> str:
        if self.is_locked():
            return "running" if self.started else "preparing"
        if self.time_of("garbage") is not None:
            return "exited garbage" if self.started else "garbage"
        return "exited" if self.started else "aborted prepare"

    def time_of(self, mark: str) -> float | None:
        try:
            return (self.directory / mark).stat().st_mtime
        except FileNotFoundError:
            return None

    def exit_statuses(self) -> dict[str, int]:
        statuses = {}
        for app in self.apps:
            with suppress(OSError, ValueError):
                statuses[app] = int((self.directory / "status" / app).read_text())
        return statuses

    def finish(self) -> None:
        """Do what the supervisor could not, because it was killed or the machine lost power."""
        if self.time_of("finished") is None:
            if self.containers:
                engine.succeeds("stop", "--ignore", "--time=0", *self.containers)
                engine.succeeds("container", "cleanup", *self.containers)
            with suppress(FileNotFoundError):
                (self.directory / "finished").touch()

    def remove(self) -> None:
        # One at a time, because the holder of the namespaces, which is last, must outlast the apps.
        for name in self.containers:
            arguments = ("rm", "--force", "--ignore", "--volumes", "--time=0", name)
            engine.output(*arguments, failure=f'cannot remove the pod "{self.uuid}"')
        with suppress(FileNotFoundError):
            shutil.rmtree(self.directory)


def create(data: Path, uuid: str, now: float) -> tuple[Pod, int]:
    """Create a pod's directory, and return the pod and the descriptor that holds its lock."""
    # The directory gets its name once it is locked, so that `rkt gc` cannot take it for garbage.
    hidden = data / "pods" / f".{uuid}"
    (hidden / "status").mkdir(parents=True)
    (hidden / "volumes").mkdir(mode=0o700)
    lock = os.open(hidden, os.O_RDONLY)
    fcntl.flock(lock, fcntl.LOCK_EX)
    return Pod(hidden.rename(hidden.with_name(uuid)), now), lock


def load(directory: Path) -> Pod:
    try:
        record = json.loads((directory / "pod.json").read_bytes())
    except (FileNotFoundError, ValueError):
        return Pod(directory, directory.stat().st_mtime)
    stored = {name: record[name] for name in Pod.__dataclass_fields__ if name != "directory"}
    return Pod(directory, **stored)


def every(data: Path) -> list[Pod]:
    pods = []
    for directory in sorted((data / "pods").glob("[0-9a-f]*")):
        with suppress(FileNotFoundError):
            pods.append(load(directory))
    return pods


def find(data: Path, uuid: str) -> Pod:
    """Return the pod with a UUID, or with the beginning of one."""
    matches = [pod for pod in every(data) if uuid and pod.uuid.startswith(uuid.lower())]
    if len(matches) > 1:
        raise StrakeError(f'the UUID "{uuid}" matches {len(matches)} pods', "give more digits")
    if not matches:
        raise StrakeError(f'no pod has the UUID "{uuid}"', "list the pods", command="rkt list")
    return matches[0]
