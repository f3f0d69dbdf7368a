"""The workloads of the machine that this runs on: the system's, and those of lingering users.

A *workload* is a unit, a container, or the *probe*, which tests that podman can start a container.
A *manager* is an instance of systemd, and an *engine* is podman or Docker. A user *lingers* if
their manager runs without a login. A line that starts with `<4>` is a warning in the journal.
"""

from __future__ import annotations

import os
import pwd
import shutil
import time
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from fnmatch import fnmatchcase
from pathlib import Path

from services.health import docker, user_units
from services.health.service_manager import ServiceManager
from services.health.workloads import containers, probe, units
from services.health.workloads.containers import EngineView
from services.health.workloads.judge import Observation, Phase
from services.lib import proc
from services.lib.errors import StrakeError
from services.lib.machine import podman
from services.lib.machine.workloads import Kind, Workload
from services.lib.release import development, running_version
from services.lib.systemd import systemctl
from services.lib.text import textfile

IGNORE_FILE = Path("/etc/strake/health.ignore")

_ROOT = Path("/")
_TIMEOUT_S = 60
_LINES = 10
_PROBE_PAUSE_S = 30
_STARTERS = {Kind.PODMAN: "podman-restart.service", Kind.DOCKER: "docker-restart.service"}
_BOOT_COUNT = ("sys/firmware/efi/efivars/LoaderBootCountPath-*", "run/strake/boot-count")
"""One of these exists while the boot loader counts this boot as an attempt: UEFI's, or BIOS's."""
_UNREADABLE = (StrakeError, ValueError, LookupError)
_NOT_EXPECTED = Observation(Phase.NOT_EXPECTED)


class ThisMachine:
    """The real `WorkloadHost`. It needs root."""

    def __init__(self) -> None:
        self.version = running_version.running()
        self.is_development_image = development.modification() == development.IMAGE
        self.is_boot_counted = any(any(_ROOT.glob(pattern)) for pattern in _BOOT_COUNT)
        self._probe_error: str | None = None  # None until the probe has run.
        self._next_probe = 0.0
        self._visited_managers: set[str] = set()
        self._boot_time = time.time() - self.now()

    def now(self) -> float:
        return time.monotonic()

    def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    def survey(self, known: Collection[Workload]) -> Mapping[Workload, Observation]:
        """Observe all workloads. Where they cannot be listed, observe the `known` ones."""
        workloads: list[Workload] = []
        for kind, user in _runners():
            try:
                if kind is Kind.UNIT:
                    workloads += units.listed(_manager(user))
                else:
                    starts_at_boot = _starter_property(kind, user, "UnitFileState") == "enabled"
                    workloads += self._engine(kind, user).listed(starts_at_boot=starts_at_boot)
            except _UNREADABLE as error:
                print(f"<4>{_describe(kind, user)}: {error}", flush=True)
                workloads += (
                    workload for workload in known if (workload.kind, workload.user) == (kind, user)
                )
        return self.observe(workloads)

    def observe(self, workloads: Collection[Workload]) -> Mapping[Workload, Observation]:
        """Observe workloads. Those of a manager or an engine that does not answer are down."""
        observations = dict.fromkeys(workloads, _NOT_EXPECTED)
        for (kind, user), group in _groups(workloads).items():
            try:
                observations |= self._observe_group(kind, user, group)
            except _UNREADABLE as error:
                cause = f"cannot be checked, because {_describe(kind, user)} cannot be listed"
                print(f"<4>{_describe(kind, user)}: {error}", flush=True)
                unreadable = Observation(Phase.DOWN, cause, is_unreadable=True)
                observations |= dict.fromkeys(group, unreadable)
        return observations

    def start_socket_daemons(self, workloads: Collection[Workload]) -> None:
        """Do what a first client would do, once for each manager."""
        for (kind, user), group in _groups(workloads).items():
            if kind is not Kind.UNIT or user in self._visited_managers:
                continue
            with suppress(*_UNREADABLE):  # `observe` reports a manager that does not respond.
                manager = _manager(user)
                if manager.state("sockets.target") != "active":
                    continue  # Its sockets may not listen yet. A later call tries again.
                for daemon in units.waiting_for_client(group, manager):
                    argv = (*_systemctl(user), "start", "--no-block", "--", daemon.name)
                    proc.run(argv, check=False, timeout=_TIMEOUT_S)
                self._visited_managers.add(user)

    def last_lines(self, workload: Workload) -> str:
        """Return the end of a workload's log."""
        if workload.kind is Kind.PROBE:
            return self._probe_error or ""
        if workload.kind is Kind.UNIT:
            option = "--user-unit" if workload.user else "--unit"
            argv = ["journalctl", "--boot", "--quiet", f"--lines={_LINES}", option, workload.name]
            if workload.user:
                argv = [*_as_user(workload.user), *argv]
            return _output(argv)
        engine = _engine_command(workload.kind, workload.user)
        log = _output([*engine, "logs", f"--tail={_LINES}", "--", workload.name])
        # A container that cannot be started logs nothing.
        show_error = ("container", "inspect", "--format={{.State.Error}}", "--", workload.name)
        return log + _output([*engine, *show_error])

    def _observe_group(
        self, kind: Kind, user: str, workloads: Collection[Workload]
    ) -> Mapping[Workload, Observation]:
        if kind is Kind.PROBE:
            return dict.fromkeys(workloads, self._observe_probe())
        if user and _is_manager_starting(user):
            return dict.fromkeys(workloads, Observation(Phase.STARTING))
        if kind is not Kind.UNIT:
            engine = self._engine(kind, user)
            return {workload: engine.observe(workload, self.now()) for workload in workloads}
        return self._observe_units(user, workloads)

    def _observe_units(
        self, user: str, workloads: Collection[Workload]
    ) -> Mapping[Workload, Observation]:
        """Observe units. One is not expected to run if the owner has stopped its container."""
        uid = pwd.getpwnam(user).pw_uid if user else None
        observations = units.observe(workloads, _manager(user), uid)
        exited = [key for key, seen in observations.items() if seen.cause == "has exited"]
        if exited and (Kind.PODMAN, user) in _runners():
            stopped = self._engine(Kind.PODMAN, user).units_stopped_by_owner()
            observations |= {key: _NOT_EXPECTED for key in exited if key.name in stopped}
        return observations

    def _observe_probe(self) -> Observation:
        if not shutil.which("podman"):  # A brand may leave it out.
            return _NOT_EXPECTED
        has_succeeded = self._probe_error == ""
        if not has_succeeded and self.now() >= self._next_probe:
            self._probe_error = probe.run()
            self._next_probe = self.now() + _PROBE_PAUSE_S
        if self._probe_error:
            return Observation(Phase.DOWN, "cannot start a container")
        return Observation(Phase.RUNNING)

    def _engine(self, kind: Kind, user: str) -> EngineView:
        def run(*words: str, check: bool = True) -> str:
            argv = (*_engine_command(kind, user), *words)
            environment = podman.system_environment()
            return proc.run(argv, base=environment, check=check, timeout=_TIMEOUT_S).text

        inspections = containers.inspect_all(run)
        is_starting = bool(_starter_property(kind, user, "Job"))
        return EngineView(kind, user, containers.by_name(inspections), self._boot_time, is_starting)


def _groups(workloads: Collection[Workload]) -> dict[tuple[Kind, str], list[Workload]]:
    """Group workloads by what runs them, without those that the owner has left out."""
    patterns = _ignored()
    users = ("", *user_units.lingering(_ROOT))
    groups: dict[tuple[Kind, str], list[Workload]] = {}
    for workload in workloads:
        is_ignored = any(fnmatchcase(workload.name, pattern) for pattern in patterns)
        if workload.user in users and not is_ignored:
            groups.setdefault((workload.kind, workload.user), []).append(workload)
    return groups


def _output(argv: list[str]) -> str:
    lines: list[str] = []
    with suppress(proc.ProgramError):
        proc.run(argv, on_line=lines.append, timeout=_TIMEOUT_S, check=False)
    return "".join(f"{line}\n" for line in lines if line)


def _runners() -> Iterator[tuple[Kind, str]]:
    """Yield the managers and the engines that may have workloads, with their users.

    The user is "" for those of the system.
    """
    yield Kind.UNIT, ""
    if os.path.isdir("/run/libpod"):
        yield Kind.PODMAN, ""
    if docker.is_needed(_ROOT):
        yield Kind.DOCKER, ""
    for user in user_units.lingering(_ROOT):
        with suppress(KeyError):  # `userdel` leaves the linger file behind.
            uid = pwd.getpwnam(user).pw_uid
            yield Kind.UNIT, user
            if os.path.isdir(f"/run/user/{uid}/libpod"):
                yield Kind.PODMAN, user


def _describe(kind: Kind, user: str) -> str:
    what = "the units" if kind is Kind.UNIT else f"{kind}'s containers"
    return f"{what} of {user}" if user else what


def _manager(user: str, *properties: str) -> ServiceManager:
    def ask(*words: str) -> str:
        return proc.run((*_systemctl(user), *words), timeout=_TIMEOUT_S).text

    return ServiceManager(ask, user, (*units.PROPERTIES, *properties))


def _systemctl(user: str) -> tuple[str, ...]:
    return (*_as_user(user), "systemctl", "--user") if user else ("systemctl",)


def _as_user(user: str) -> tuple[str, ...]:
    return user_units.as_user(pwd.getpwnam(user))


def _engine_command(kind: Kind, user: str) -> list[str]:
    if not user:
        return [str(kind)]
    # podman may leave a process behind, which must belong to the user's systemd.
    return [*_as_user(user), "systemd-run", "--user", "--quiet", "--pipe", "--collect", str(kind)]


def _is_manager_starting(user: str) -> bool:
    """Return whether a user's systemd is starting. At a shutdown it has a job, but is active."""
    unit = f"user@{pwd.getpwnam(user).pw_uid}.service"
    return bool(systemctl.value(unit, "Job")) and not systemctl.is_active(unit)


def _starter_property(kind: Kind, user: str, name: str) -> str:
    """Return a property of the unit that starts containers by their restart policy."""
    return _manager(user, name)[_STARTERS[kind]].get(name, "")


def _ignored() -> list[str]:
    """Return the owner's patterns of names. A file that cannot be read ignores nothing."""
    try:
        text = textfile.read(IGNORE_FILE) if IGNORE_FILE.exists() else ""
    except StrakeError as error:
        print(f"<4>{error.message}", flush=True)
        return []
    names = [name for line in text.splitlines() for name in line.partition("#")[0].split()]
    return [*names, *(f"{name}.service" for name in names)]
