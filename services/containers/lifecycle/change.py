"""Take a container from one definition to another, or leave it as it was.

A change writes the container's unit files, restarts it if something differs, and waits until it is
healthy. Only then does it save the record. After a power cut, units that differ from the record
therefore show an unfinished change.

For example, web goes from nginx:1.26 to nginx:1.27. If the new version exits, the old files come
back, and 1.26 runs again. The same happens if it is not healthy in time, unless it can write data.
It may then be migrating a database, so it keeps running, its record is saved, and the error is
`Slow`.
"""

from __future__ import annotations

import time
from collections.abc import Collection
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from pathlib import PurePosixPath

from services.containers import units
from services.containers.api.interrupts import uninterrupted
from services.containers.api.messages import Progress
from services.containers.host import (
    local_images,
    network,
    network_support,
    paths,
    storage,
    supervisor,
    systemd,
)
from services.containers.host.files import provide
from services.containers.lifecycle import (
    allocation,
    guards,
    handover,
    health,
    inventory,
    one_off,
    store,
)
from services.containers.lifecycle.store import Record
from services.containers.lifecycle.transaction import Transaction, read
from services.containers.links import runtime as links
from services.containers.model.container import Container, Health
from services.containers.model.environment import Variables
from services.containers.model.names import podman_name
from services.containers.model.settings import DEFAULT
from services.containers.units import definition as definition_file
from services.containers.units import service, sockets
from services.lib.errors import StrakeError


def definition(container: Container) -> Container:
    """Return a container without the settings that can change while it runs.

    Two versions with equal results need no restart. `image` is cleared too, because it is only the
    name that the user has typed, and `image_id` says what runs.
    """
    return replace(
        container,
        image="",
        image_check=(),
        links=(),
        started=False,
        after=(),
        has_stable_address=False,
        shared_sources=(),
        data_places=(),
        runtime_directories=(),
        has_finished=False,
    )


@dataclass
class Change:
    """One change of one container. The caller holds the lock."""

    old: Container | None
    record: Record
    """The record to save when the change has succeeded."""
    variables: Variables
    progress: Progress
    restart: bool = False
    """Whether to restart a running container even if nothing differs."""
    check_health: bool = True
    """Whether to wait until the container is healthy.

    It is False for `gear start`, and for `gear restart` unless the container is socket-activated.
    """
    watch: bool = False
    """Whether a first start is awaited even if the container has no health check.

    The container must then listen on a port, or keep running for `health.SETTLE_S`.
    """
    release: bool = False
    """Whether the release step runs first."""
    no_wait: bool = False
    """Whether the caller checks the container later, so that it may exit at first."""
    in_background: bool = False
    """Whether a first start is only queued with systemd, so that others can start meanwhile."""
    timeout: float = 0
    """The seconds to wait for the health check. With 0, the container's settings decide."""

    _files: Transaction = field(default_factory=Transaction, init=False)
    _was_up: Collection[str] = field(default=(), init=False)
    """The old version's service and sockets, as far as they were running."""
    _old_ports: Collection[int] = field(default=(), init=False)
    """The published ports on which the old version listened."""
    _reloaded: bool = field(default=False, init=False)
    _launched: bool = field(default=False, init=False)
    """Whether the service was started or stopped, so that an undo must run the old one again."""
    _wait_ended_by: health.TimedOut | KeyboardInterrupt | None = field(default=None, init=False)
    """Set if the new version is not healthy yet, and has been left running."""

    @property
    def new(self) -> Container:
        return self.record.container

    def apply(self) -> bool:
        """Make the change, and return whether the container or its sockets were started.

        If the new version can write data, neither the timeout nor Ctrl-C stops it while it starts.
        Slow or KeyboardInterrupt is then raised without an undo.
        """
        old = self.old
        new = self.new
        self._was_up = systemd.running([old.service, *sockets.socket_names(old)]) if old else ()
        if old and new.started and not self._was_up:
            # Another program may have taken a port while the container was stopped.
            for port in new.ports:
                allocation.require_free(port, network.port_probe(new))
        if old and (pid := network.process_of(old.name)):
            self._old_ports = old.tcp_ports & network.listening_ports(pid)
        replaces = bool(old and self._was_up and (self.restart or self._is_outdated(old)))
        try:
            started = self._switch_or_restore(replaces=replaces)
        except (health.Unhealthy, one_off.Failed) as error:
            error.message = f"{new.name} {self._outcome_of_failure()}: {error.message}"
            raise
        if cause := self._wait_ended_by:
            # The error says how to give up on the new version. It suggests `gear rollback`
            # only if that would bring back the version that has just been replaced.
            verb = "rollback" if old and self.record.previous == old else "stop"
            raise health.left_running(new.name, cause, f"gear {verb} {new.name}", self.progress)
        return started

    def _switch_or_restore(self, *, replaces: bool) -> bool:
        with ExitStack() as diversion:
            try:
                started = self._switch(diversion, replaces=replaces)
                with uninterrupted():
                    self._save()
            except BaseException:
                with uninterrupted():
                    self._restore()
                raise
        return started

    def _outcome_of_failure(self) -> str:
        if not self.old:
            return "was not installed"
        return "keeps its previous version" if self.check_health else "is not running"

    def _is_outdated(self, old: Container) -> bool:
        """Return whether the running container differs from what it should be."""
        wanted = units.variable_files(self.new, self.variables)
        variable_paths = {*wanted, *inventory.variable_files(old.name)}
        return (
            definition_file.text(definition(old)) != definition_file.text(definition(self.new))
            or service.text(definition(old)) != service.text(definition(self.new))
            or sockets.texts(old) != sockets.texts(self.new)
            # The symbolic links of a data directory may lead to another place now.
            or any(
                storage.resolved(self.new.place_of(source)) != place
                for source, place in old.data_places
            )
            # An interrupted change may have started another version.
            or is_unfinished(old, self.variables)
            or is_quadlet(old.name)
            or any(read(path) != wanted.get(path) for path in variable_paths)
            or (self.check_health and has_newer_variables(old.name))
        )

    def _switch(self, diversion: ExitStack, *, replaces: bool) -> bool:
        """Write the units and start what has to run. Return whether anything was started.

        Args:
            diversion: keeps connections away from the container until the caller closes it.
            replaces: whether a running version must be restarted.
        """
        old = self.old
        new = self.new
        required_ports = self._required_ports() if replaces else set()
        settle_s = health.SETTLE_S if replaces or self.watch else 0
        self._prepare_network()
        if self.release:
            replaces = self._release() or replaces
        if old and replaces and self._keeps_sockets(old):
            self._hand_over(old, required_ports, diversion)
            # A new version that listens on its ports is not watched for `SETTLE_S` as well. Without
            # a canary, that would keep clients waiting. With one, the canary has already shown that
            # the new version keeps running.
            if required_ports:
                settle_s = 0
        else:
            self._write_units()
        self._start_service(required_ports, settle_s, replaces=replaces)
        listeners = sockets.socket_names(new) if new.started else []
        if listeners:
            systemd.start(*listeners)
        return self._launched or any(unit not in self._was_up for unit in listeners)

    def _prepare_network(self) -> None:
        if self.new.links:
            links.prepare()
        if self.new.attachments and network_support.provide():
            systemd.reload()

    def _start_service(self, ports: Collection[int], settle_s: float, *, replaces: bool) -> None:
        """Start or restart the service if that is needed. Otherwise, only update its links.

        A socket-activated container normally starts at its first connection. It is started here
        only if it replaces a running version, or if its health must be checked.
        """
        old = self.old
        new = self.new
        checks_first_start = self.check_health and (new.has_health_check or self.watch)
        awaits_connection = new.socket_activated and not checks_first_start
        makes_first_start = new.started and not self._was_up and not awaits_connection
        if makes_first_start and self.in_background:
            self._launched = True
            self._mark_checked()
            systemd.begin_restart(new.service)
        elif replaces or makes_first_start:
            self._launched = True
            self._mark_checked()
            with guards.stopping(old or new, self.progress):  # Warns if the stop needed SIGKILL.
                health.launch(new, may_exit=self.no_wait)
            must_be_healthy = checks_first_start or (replaces and self.check_health)
            if must_be_healthy and not self.no_wait:
                self.progress(f"Waiting for {new.name} to become healthy")
                self._await_health(ports, settle_s)
        elif new.service not in self._was_up:
            supervisor.create([new.name])  # `docker start` must not find an older version.
        elif old and old.links != new.links:
            links.attach(new.podman_name, new.links)

    def _mark_checked(self) -> None:
        # Only a start with `check_health` installs a version, and has just looked its image up.
        image = local_images.find_image(self.new.image) if self.check_health else None
        is_tag_current = bool(image and image.id == self.new.image_id)
        supervisor.mark_checked(self.new.name, is_tag_current=is_tag_current)

    def _await_health(self, ports: Collection[int], settle: float) -> None:
        """Wait for the new version. If it is late and can write data, note that and do not raise.

        `apply` then saves the record as usual, and raises the noted error afterwards.
        """
        try:
            health.wait(self.new, ports, settle, timeout=self.timeout)
        except (health.TimedOut, KeyboardInterrupt) as error:
            if not health.can_write_data(self.new):
                raise
            self._wait_ended_by = error

    def _release(self) -> bool:
        """Run the release step, and return whether the old version was stopped for it.

        The old version is stopped if both versions can write to the same mount, because it must not
        write during a migration.
        """
        old = self.old
        new = self.new
        old_mounts = old.mounts if old and self._was_up else ()
        shares = any(
            mount.shares_writes(other_mount) for mount in new.mounts for other_mount in old_mounts
        )
        if old and shares:
            self.progress(f"Stopping {old.name}, because its release step can write to its volumes")
            self._launched = True
            with guards.stopping(old, self.progress):
                systemd.stop([*sockets.texts(old), old.service])
        self.progress(f"Running the release step of {new.name}")
        one_off.release(new, self.variables, new.settings.release, self.progress)
        return shares

    def _hand_over(self, old: Container, ports: Collection[int], diversion: ExitStack) -> None:
        """Write the units, and keep connections away from the container until `diversion` ends.

        If the old version runs and the new one has no writable mount, a canary serves the
        connections. Otherwise, `address` stays empty, and the connections wait.
        """
        new = self.new
        address = ""
        if network.process_of(old.name) and all(mount.read_only for mount in new.mounts):
            self.progress(f"Checking the new {new.name} beside the running one")
            canary = handover.canary(new, self.variables, ports, self.timeout, self.progress)
            address = diversion.enter_context(canary)
        self._write_units()
        diversion.enter_context(handover.diverted(old, new, address))

    def _required_ports(self) -> set[int]:
        """Return the ports on which a replacement must listen.

        Those are the published ports on which the old version has listened. A socket-activated
        container with a single port must always listen on it, because that is where its proxy
        connects.
        """
        published = self.new.tcp_ports
        if self.new.socket_activated and len(published) == 1:
            return published
        return published.intersection(self._old_ports)

    def _keeps_sockets(self, old: Container) -> bool:
        """Return whether a socket unit runs and stays the same, so that clients can wait in it."""
        new_units = sockets.texts(self.new)
        return any(
            unit in self._was_up and new_units.get(unit) == text
            for unit, text in sockets.texts(old).items()
        )

    def _write_units(self) -> None:
        """Write the container's files. If units change, stop outdated ones and reload systemd."""
        new = self.new
        present = inventory.files_of(new.name)
        files = units.derive(new, self.variables)
        outdated = [path for path in present if read(path) != files.get(path)]
        provided = provide("slices") | supervisor.provide()  # Unlike `or`, `|` runs both.
        changed = self._files.replace(present, files)
        if provided or needs_reload(changed):
            self._reloaded = True
            systemd.stop(inventory.unit_names(outdated))
            systemd.reload()

    def _save(self) -> None:
        new = self.new
        stored = store.find_variables(new.environment_id)
        # An *environment* is a named set of variables. By default, a container has one with its own
        # name, and that one needs no file until it has had a variable.
        needs_file = self.variables or stored or new.environment_id != new.name
        if needs_file and self.variables != stored:
            save_variables(self._files, new.environment_id, self.variables, besides=new.name)
        self._files.write(store.record_path(new.name), store.record_text(self.record))
        self._files.keep()

    def _restore(self) -> None:
        """Bring back the old files, and run what ran before."""
        old = self.old
        new = self.new
        try:
            if self._reloaded or self._launched:
                self._stop_added_units()
            if not old:
                supervisor.remove(new.name)
        finally:
            self._files.undo()
        if self._reloaded:
            systemd.reload()
        if old and self._launched and not self._was_up and not is_quadlet(old.name):
            supervisor.create([old.name])  # `docker start` must not find the failed version.
        if old and self._was_up:
            self._try_to_run_again(old)

    def _stop_added_units(self) -> None:
        old = self.old
        new = self.new
        # The socket and proxy units that both versions share keep running, so that clients stay
        # queued. The service is stopped here only if nothing ran before. Otherwise, `_run_again`
        # restarts it.
        kept = sockets.texts(old).items() if old and self._was_up else ()
        new_units = sockets.texts(new).items()
        added = [unit for unit, text in new_units if (unit, text) not in kept]
        systemd.stop(added if self._was_up else [*added, new.service])

    def _try_to_run_again(self, old: Container) -> None:
        try:
            self._run_again(old)
        except StrakeError as error:
            # Without `check_health`, this change was only a start or a restart of the same version.
            # Its own error already says that the container is not running.
            if self.check_health:
                self.progress(f"warning: {old.name} also fails as it was: {error.message}")

    def _run_again(self, old: Container) -> None:
        if self._launched:
            health.launch(old)
            # Diverted connections must not reach the old version before it listens again. So this
            # waits for its ports, but not for its health checks.
            unchecked = replace(old, health=Health(), image_has_check=False, settings=DEFAULT)
            health.wait(unchecked, self._old_ports)
        elif old.links != self.new.links:
            links.attach(old.podman_name, old.links)
        if listeners := [unit for unit in self._was_up if unit != old.service]:
            systemd.start(*listeners)


def save_variables(
    transaction: Transaction, identifier: str, variables: Variables, besides: str = ""
) -> None:
    """Store an environment, and give its containers the variables for their next start.

    The container `besides` is skipped, because the caller writes its files.
    """
    try:
        stored = store.find_variables(identifier) or {}
    except store.Damaged:
        stored = {}
    transaction.write(store.environment_path(identifier), store.environment_text(variables))
    for container, *_ in store.records():
        if container.environment_id == identifier and container.name != besides:
            before = inventory.variable_files(container.name)
            files = units.variable_files(container, variables)
            # A variable whose value has a line break is named in the definition, so that file is
            # written too. But rewriting it must not hide that the last change is unfinished.
            if not (is_quadlet(container.name) or is_unfinished(container, stored)):
                files[definition_file.path(container.name)] = definition_file.text(
                    container, variables
                )
            own_changes = transaction.replace(before, files)
            env_file = definition_file.variable_path(container.name)
            # `has_newer_variables` detects a change by the times of the files. A file that was
            # removed has no time, so the main file of variables is touched in its place.
            if own_changes and env_file not in own_changes:
                paths.real(env_file).touch()


def needs_reload(changed: Collection[PurePosixPath]) -> bool:
    """Return whether systemd must read one of these files.

    It never reads a container's settings or variables, and needs the symbolic links that enable
    services only at boot.
    """
    at_boot = paths.UNITS / "multi-user.target.wants"
    return any(
        path.parent not in (at_boot, paths.DEFINITIONS, paths.VARIABLE_FILES) for path in changed
    )


def is_quadlet(name: str) -> bool:
    """Return whether a container still has the unit that base 2027-01-04 or an earlier one wrote.

    Such a unit removes its container at each stop. Any start by gear replaces the unit.
    """
    return paths.real(paths.QUADLETS / f"{podman_name(name)}.container").exists()


def is_unfinished(container: Container, variables: Variables) -> bool:
    """Return whether a container's files are not those of its record, as after a power cut."""
    name = container.name
    if is_quadlet(name):
        text = str(read(paths.QUADLETS / f"{podman_name(name)}.container"))
        return f"Image=sha256:{container.image_id}\n" not in text
    on_disk = read(definition_file.path(name)), read(service.path(name))
    return on_disk != (definition_file.text(container, variables), service.text(container))


def has_newer_variables(name: str) -> bool:
    """Return whether a running container's variables have changed since it started."""
    if not paths.real(paths.pid_file(name)).exists():
        return False
    # The unit touches this file when it has compared the container with its variables.
    compared = paths.real(paths.pid_file(name) if is_quadlet(name) else paths.CREATED / name)
    try:
        started = compared.stat().st_mtime
    except FileNotFoundError:
        return False
    files = map(paths.real, inventory.variable_files(name))
    # A time in the future means that the clock was set back, and says nothing.
    return any(file.exists() and started < file.stat().st_mtime <= time.time() for file in files)
