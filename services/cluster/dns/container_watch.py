"""The running containers of this machine, found without polling.

An OCI runtime, such as crun, has a directory for each container. When such a directory appears, the
engine (podman or Docker) is asked once about that container. A pidfd for the container's first
process tells when the container ends. podman writes the results of health checks to a file, which
is watched. Docker has no such file, so it is asked again whenever `docker_events` announces a
result.
"""

from __future__ import annotations

import asyncio
import json
import logging
import os
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, suppress
from dataclasses import asdict
from pathlib import Path

from services.cluster.dns import docker_events, inspection
from services.cluster.dns.inotify import Watcher
from services.cluster.dns.inspection import Container
from services.fleet.agent.containers import ContainerError, Containers, Engine
from services.fleet.model import Health
from services.lib import files
from services.lib.runtime.retry import Backoff
from services.lib.runtime.tasks import Owner

log = logging.getLogger("strake.fleet.dns")

_ID = re.compile(r"[0-9a-f]{64}")
_INSPECT_TIMEOUT_S = 30.0
_RETRY = Backoff(0.05, 30.0)
"""The delays before an engine is asked again about a container that is not running yet."""


class ContainerWatch:
    """Keeps `running` and `health` current, and calls `changed` afterwards.

    What the engines have said is saved to `path`, so that the next process knows it at once.
    The argument `run` is the directory /run, below which the runtimes have their directories.
    """

    def __init__(
        self, engines: Containers, changed: Callable[[], None], path: Path, run: Path = Path("/run")
    ) -> None:
        self.running: dict[str, Container] = {}
        """The containers, by a key that differs for each run; see `_list`."""
        self.health: dict[str, Health] = {}
        """The health of each running container, by ID."""
        self._engines = engines
        self._changed = changed
        self._path = path
        self._run = run
        self._inspected: set[str] = set()
        """The keys of the containers about which the engine has been asked, and need not be
        again."""
        self._retries: dict[str, tuple[float, int]] = {}
        """For a container whose inspection has to be repeated: the time of the next attempt, and
        the number of failed attempts."""
        self._process_fds: dict[str, int] = {}
        self._followed_uids = {0}
        self._events: asyncio.Task[None] | None = None
        self._tasks = Owner()
        self._wakeup = asyncio.Event()
        self._logged_error = ""
        with suppress(OSError, *inspection.ERRORS):
            saved = json.loads(path.read_bytes())
            present = self._list()
            self.running = {key: inspection.restore(saved[key]) for key in saved if key in present}
        self._read_health()

    def inspect_again(self) -> None:
        """Ask the engines about all containers, because their addresses may have changed."""
        self._inspected.clear()
        self._retries.clear()
        self._wakeup.set()

    def include_user(self, uid: int) -> None:
        """Also follow a user's rootless containers.

        By default only root's containers are inspected, so that an unprivileged user cannot keep
        fleetd busy by starting containers.
        """
        if uid not in self._followed_uids:
            self._followed_uids.add(uid)
            self._wakeup.set()

    async def run(self) -> None:
        """Follow the containers until cancelled. Raises OSError."""
        loop = asyncio.get_running_loop()
        before = dict(self.running)
        try:
            with closing(Watcher(self._wakeup)) as watcher:
                while True:
                    self._wakeup.clear()
                    watcher.watch(self._paths())
                    present = self._list()
                    self._forget_all_but(present)
                    has_health_changed = self._read_health()
                    if has_health_changed or before != self.running:
                        before = dict(self.running)
                        self._save()
                        self._changed()
                    self._follow_docker(wanted=bool(self._without_health_file()))
                    if not await self._inspect_due(present):
                        await self._wait_for_wakeup_or_retry()
        finally:
            self._follow_docker(wanted=False)
            self._inspected.clear()
            for descriptor in self._process_fds.values():
                loop.remove_reader(descriptor)
                os.close(descriptor)
            self._process_fds.clear()
            await self._tasks.cancel()

    def _forget_all_but(self, present: Mapping[str, Engine]) -> None:
        for key in {*self.running, *self._inspected, *self._retries} - present.keys():
            self._forget(key)
            self._inspected.discard(key)

    async def _wait_for_wakeup_or_retry(self) -> None:
        due = min((when for when, _ in self._retries.values()), default=None)
        with suppress(TimeoutError):
            async with asyncio.timeout_at(due):
                await self._wakeup.wait()

    def _runtimes(self) -> Iterator[tuple[Engine, Path]]:
        yield Engine("podman"), self._run / "crun"
        yield Engine("podman"), self._run / "runc"
        yield Engine("docker"), self._run / "docker/runtime-runc/moby"
        for path in self._run.glob("user/[1-9]*"):
            if path.name.isdecimal():
                yield Engine("podman", int(path.name)), path / "crun"

    def _paths(self) -> Iterator[Path]:
        yield self._run / "user/*"
        yield from (directory / "*" for _, directory in self._runtimes())
        yield from (
            Path(container.health_file)
            for container in self.running.values()
            if container.health_file
        )

    def _list(self) -> dict[str, Engine]:
        """Return the engine of each container that has a runtime directory, by the container's key.

        A key is "ID INODE", with the inode of that directory. A container that is restarted keeps
        its ID, but gets a new directory, and so a new key.
        """
        engines: dict[str, Engine] = {}
        for engine, directory in self._runtimes():
            with suppress(OSError), os.scandir(directory) as entries:
                engines |= {
                    f"{entry.name} {entry.inode()}": engine
                    for entry in entries
                    if _ID.fullmatch(entry.name)
                }
        return engines

    async def _inspect_due(self, present: Mapping[str, Engine]) -> bool:
        """Ask about the containers that are new or due. Return whether there were any.

        If the engine fails, it is asked again and again, with a growing delay. It is also asked
        again if it says that a container is not running, because the container may be starting.
        But those attempts end when the delay reaches its maximum: the container's directory is then
        taken for a leftover.
        """
        loop = asyncio.get_running_loop()
        due = [
            key
            for key in present.keys() - self._inspected
            if present[key].uid in self._followed_uids and self._next_attempt_at(key) <= loop.time()
        ]
        self._inspected.update(due)
        for engine in {present[key] for key in due}:
            keys_by_id = {key.partition(" ")[0]: key for key in due if present[key] == engine}
            running = await self._inspect(engine, list(keys_by_id))
            has_engine_failed = running is None
            for container_id, key in keys_by_id.items():
                _, earlier_failures = self._retries.pop(key, (0, 0))
                failures = earlier_failures + 1
                delay = _RETRY.delay(failures)
                if running and container_id in running:
                    self._add(key, running[container_id])
                elif has_engine_failed or delay < _RETRY.longest:
                    self._inspected.discard(key)
                    self._retries[key] = loop.time() + delay, failures
        return bool(due)

    def _next_attempt_at(self, key: str) -> float:
        when, _failures = self._retries.get(key, (0, 0))
        return when

    async def _inspect(self, engine: Engine, ids: list[str]) -> dict[str, Container] | None:
        """Return those of the containers that are running, or None if the engine has failed."""
        if engine.program == "docker" and not docker_events.is_running(self._run):
            return None  # A request to Docker's socket would start Docker Engine.
        try:
            # `inspect` fails if one container has gone, but it still prints the others.
            arguments = "container", "inspect", *ids
            rows = await self._engines.call(engine, _INSPECT_TIMEOUT_S, *arguments, check=False)
            parsed = (inspection.parse(row, engine.uid) for row in json.loads(rows))
            return {container.id: container for container in parsed if container}
        except (ContainerError, *inspection.ERRORS) as error:
            if str(error) != self._logged_error:
                log.warning("cannot inspect the containers of %s: %s", engine.program, error)
            self._logged_error = str(error)
            return None

    def _without_health_file(self) -> list[str]:
        """Return the keys of the containers that have a health check, but no file of results."""
        return [
            key
            for key, container in self.running.items()
            if container.health and not container.health_file
        ]

    def _follow_docker(self, wanted: bool) -> None:
        if wanted and self._events is None:
            self._events = self._tasks.start(docker_events.follow(self._run, self._on_event))
        elif self._events is not None and not wanted:
            self._events.cancel()
            self._events = None

    def _on_event(self) -> None:
        """Inspect again the containers whose health only the engine knows."""
        self._inspected.difference_update(self._without_health_file())
        self._wakeup.set()

    def _add(self, key: str, container: Container) -> None:
        self._forget(key)
        with suppress(ProcessLookupError):
            descriptor = os.pidfd_open(container.pid)
            self._process_fds[key] = descriptor
            asyncio.get_running_loop().add_reader(descriptor, self._on_exit, key)
            self.running[key] = container

    def _on_exit(self, key: str) -> None:
        self._forget(key)
        self._wakeup.set()

    def _forget(self, key: str) -> None:
        self.running.pop(key, None)
        self._retries.pop(key, None)
        if (descriptor := self._process_fds.pop(key, None)) is not None:
            asyncio.get_running_loop().remove_reader(descriptor)
            os.close(descriptor)

    def _read_health(self) -> bool:
        """Read the results of the health checks, and return whether any has changed."""
        before = self.health
        self.health = {}
        for container in self.running.values():
            health = inspection.health(container.health)
            if container.health_file:
                try:
                    stored = json.loads(_read(container.health_file))
                    health = inspection.logged_health(stored, container.retries)
                except (OSError, *inspection.ERRORS):
                    # podman rewrites the file in place, so it may be incomplete at this moment.
                    health = before.get(container.id, health)
            self.health[container.id] = health
        return before != self.health

    def _save(self) -> None:
        fields = {key: asdict(container) for key, container in self.running.items()}
        with suppress(OSError):  # Without the file, the next process has to wait for the engines.
            files.write(self._path, json.dumps(fields).encode(), mode=0o600)


def _read(path: str) -> bytes:
    """Read a file that an unprivileged user may control, without waiting and within a limit."""
    with open(os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_NOFOLLOW), "rb") as file:
        return file.read(1 << 20) or b""
