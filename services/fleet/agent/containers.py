"""Finding and ending the containers of a unit.

podman and Docker Engine run a container outside the cgroup of the unit that started it, so systemd
cannot end it. fleet therefore sets `PODMAN_SYSTEMD_UNIT` in every service. podman copies that
variable to a label of each new container, and so does the image's `docker` command. A unit's
containers are those with its label, and those that its `ExecStart=` starts by name.
"""

from __future__ import annotations

import json
import os
import pwd
import signal
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from services.fleet import unit as units
from services.fleet.model import CutOff, Option, Unit
from services.fleet.registry.coalescer import Coalescer
from services.fleet.unit import service
from services.lib.errors import StrakeError
from services.lib.runtime.tasks import run_process, until_first_error

LABEL = "PODMAN_SYSTEMD_UNIT"
_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_LIST_TIMEOUT_S = 60.0
_STOP_TIMEOUT_S = 600.0
_PODMAN_ALIVE = ("running", "paused", "stopping")
_STOP_POST = (
    f"ExecStopPost=-+/usr/bin/env -i PATH={_PATH} /bin/sh -c '[ ! -e {{marker}} ] ||"
    f' {{engine}} ps --quiet --filter "label={LABEL}=$$0" | xargs -r {{engine}} stop\' %n\n'
)
"""Stops the containers with the unit's label, if `marker` shows that the engine is in use.

`-+` makes systemd ignore a failure and run it as root. `$$0` is the shell's `$0`: the unit's name.
"""


class ContainerError(StrakeError):
    """A container engine failed."""


@dataclass(frozen=True, slots=True)
class Engine:
    """A container engine: `podman` or `docker`, and the user who owns its containers."""

    program: str
    uid: int = 0


@dataclass(frozen=True, slots=True)
class Container:
    """A container that has processes, or is about to be restarted. `unit` is its label."""

    engine: Engine
    id: str
    name: str
    unit: str
    pid: int


def drop_in(unit: Unit, options: Sequence[Option]) -> str:
    """Return the drop-in that labels a service's containers, or "" for other types of units.

    A unit that must not run twice also ends its containers whenever it stops. Otherwise `Restart=`
    would start a second container after the first one's client has died.
    """
    if not unit.name.endswith(".service"):
        return ""
    text = f"[Service]\nEnvironment={LABEL}=%n\n"
    attached = not (service.is_oneshot(options) or service.detaches_container(options))
    if attached and unit.requirements.cut_off is not CutOff.KEEP:
        text += _STOP_POST.format(engine="podman", marker="/run/crun")
        text += _STOP_POST.format(engine="docker", marker="/run/docker.pid")
    return text


class Containers:
    """The containers on this machine. Methods raise ContainerError."""

    def __init__(self, run: Path = Path("/run"), path: str = _PATH) -> None:
        self._run = run
        self._path = path
        self._list = Coalescer(self._list_for_all)
        self._known: Sequence[Container] = ()

    async def of(self, unit: Unit) -> list[Container]:
        """Return a unit's containers."""
        return _owned(unit, await self._list(None))

    async def stop(self, unit: Unit, *flags: str) -> None:
        """Stop a unit's containers, each within its own stop timeout, and verify the result."""
        containers = await self.of(unit)
        failure = ""
        for engine in {container.engine for container in containers}:
            ids = [container.id for container in containers if container.engine == engine]
            labeled = [c.id for c in containers if c.engine == engine and c.unit]
            try:
                if engine.program == "docker" and labeled:
                    # Docker Engine would otherwise start a stopped container again at boot.
                    update = "update", "--restart=no", *labeled
                    await self.call(engine, _LIST_TIMEOUT_S, *update, check=False)
                await self.call(engine, _STOP_TIMEOUT_S, "stop", *flags, *ids)
            except ContainerError as error:  # A container may have ended in the meantime.
                failure = f": {error.message}"
        if containers and (remaining := await self.of(unit)):
            raise ContainerError(f"container {remaining[0].name} is still running{failure}")

    def find_processes(self, unit: Unit) -> dict[int, str]:
        """Return the first process of each of a unit's containers, with its cgroup.

        This does not wait for a container engine. It searches /proc, and adds the containers that
        an engine has listed earlier.
        """
        monitored = {pid: _cgroup(pid) for pid in _monitored_processes(unit.name)}
        return monitored | self.listed_processes(unit)

    def listed_processes(self, unit: Unit) -> dict[int, str]:
        """Like `find_processes`, but without the search."""
        processes = {}
        for container in _owned(unit, self._known):
            cgroup = _cgroup(container.pid)
            if container.id in cgroup:  # Otherwise the process has ended since it was listed.
                processes[container.pid] = cgroup
        return processes

    def kill(self, unit: Unit) -> None:
        """Kill the containers of a unit now, without waiting for a container engine."""
        kill_processes(self.find_processes(unit))

    def _engines(self) -> Iterator[Engine]:
        """Yield the engines that may have running containers. This starts none of them."""
        # podman's runtimes, crun and runc, keep a directory under /run for each container.
        if any(self._run.glob("crun/*")) or any(self._run.glob("runc/*")):
            yield Engine("podman")
        rootless = self._run.glob("user/[1-9]*/crun/*")  # /run/user/UID/crun/CONTAINER
        for uid in {int(path.parent.parent.name) for path in rootless}:
            yield Engine("podman", uid)
        if (self._run / "docker.pid").exists():
            yield Engine("docker")

    async def _list_for_all(self, requests: Sequence[None]) -> Sequence[Sequence[Container]]:
        """List the containers once, and give the same answer to all callers that wait for it."""
        by_engine = await until_first_error(*map(self._list_engine, self._engines()))
        self._known = [container for containers in by_engine for container in containers]
        return [self._known] * len(requests)

    async def _list_engine(self, engine: Engine) -> list[Container]:
        try:
            if engine.program == "podman":
                rows = await self.call(engine, _LIST_TIMEOUT_S, "ps", "--all", "--format=json")
                return [
                    Container(engine, row["Id"], row["Names"][0], _label(row), row["Pid"])
                    for row in json.loads(rows)
                    if row["State"] in _PODMAN_ALIVE
                ]
            ids = (await self.call(engine, _LIST_TIMEOUT_S, "ps", "--quiet")).split()
            if not ids:
                return []
            # `inspect` fails if one container has gone, but it still prints the others.
            rows = await self.call(engine, _LIST_TIMEOUT_S, "inspect", *ids, check=False)
            return [
                _docker_container(engine, row)
                for row in json.loads(rows)
                if row["State"]["Running"]
            ]
        except (ValueError, LookupError, TypeError) as error:
            raise ContainerError(f"cannot read the output of {engine.program}: {error}") from error

    async def call(self, engine: Engine, timeout: float, *args: str, check: bool = True) -> str:
        """Run a command of a container engine, and return its output."""
        argv = [engine.program, *args]
        variables = {"PATH": self._path}
        if engine.uid:
            user = pwd.getpwuid(engine.uid)
            ids = f"--reuid={user.pw_uid}", f"--regid={user.pw_gid}", "--init-groups"
            argv = ["setpriv", *ids, *argv]
            variables |= {"HOME": user.pw_dir, "XDG_RUNTIME_DIR": f"{self._run}/user/{engine.uid}"}
        try:
            process = await run_process(argv, timeout=timeout, env=variables)
        except OSError as error:
            reason = error.strerror or "timed out"
            raise ContainerError(f"{engine.program} {args[0]} failed: {reason}") from error
        if check and process.returncode:
            reason = process.stderr.decode(errors="replace").strip().rpartition("\n")[2]
            raise ContainerError(f"{engine.program} {args[0]} failed: {reason}")
        return process.stdout.decode(errors="replace")


def kill_processes(processes: Mapping[int, str]) -> None:
    """Kill each process that is still in its cgroup, which shows that its PID was not reused."""
    for pid, cgroup in processes.items():
        if cgroup and _cgroup(pid) == cgroup:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)


def _cgroup(pid: int) -> str:
    try:
        return Path(f"/proc/{pid}/cgroup").read_text()
    except OSError:
        return ""


def _docker_container(engine: Engine, row: Mapping[str, Any]) -> Container:
    container_id = row["Id"]
    name = row["Name"][1:]  # Docker puts a slash before it.
    return Container(engine, container_id, name, _label(row["Config"]), row["State"]["Pid"])


def _label(fields: dict[str, dict[str, str] | None]) -> str:
    return (fields.get("Labels") or {}).get(LABEL, "")


def _owned(unit: Unit, containers: Sequence[Container]) -> list[Container]:
    if not containers:
        return []
    started = service.started_containers(units.parse(unit.contents))
    names = set(map(units.check_name(unit.name).expand, started))
    return [
        container
        for container in containers
        if container.unit == unit.name or container.name in names
    ]


def _monitored_processes(unit: str) -> Iterator[int]:
    """Yield the first process of each of a unit's podman containers.

    That is the child of conmon, podman's monitor, which has the unit's name in its environment.
    """
    variable = f"{LABEL}={unit}".encode()
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if (process / "comm").read_bytes() != b"conmon\n":
                continue
            if variable in (process / "environ").read_bytes().split(b"\0"):
                children = (process / "task" / process.name / "children").read_text()
                yield from map(int, children.split())
