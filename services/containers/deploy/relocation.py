"""Refuse a plan in which a container would find less data at a path than there was before.

gear copies a volume to another host, but only the user copies data to another directory or volume.
That is needed after a move, an edit of the file, or a deployment from another checkout. The hosts
are asked what both places have, so shared storage and finished copies pass.
"""

from __future__ import annotations

import posixpath
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from services.containers.api.errors import Conflict
from services.containers.deploy.data import Data
from services.containers.deploy.plan import Action, Step
from services.containers.deploy.record import DataMount
from services.containers.deploy.request import DeployRequest
from services.containers.deploy.survey import SurveyedHost
from services.containers.host import paths
from services.containers.host.storage import Contents, is_system_path
from services.containers.model.container import Volume


class DataPlace(NamedTuple):
    """A volume or a directory on a machine."""

    machine: str
    source: str


def mounts_of(steps: Iterable[Step]) -> frozenset[DataMount]:
    """Return where the containers that stay keep their data."""
    return frozenset(
        DataMount(step.name, mount.path, step.machine.id, mount.source)
        for step in steps
        for mount in step.upcoming.placed_mounts
        if step.action is not Action.DELETE and not mount.read_only
    )


def updated_mounts(
    recorded: frozenset[DataMount], machines: Iterable[SurveyedHost]
) -> frozenset[DataMount]:
    """Return a record's mounts, with the places to which other commands have taken containers."""
    present = (
        DataMount(name, mount.path, machine.id, machine.resolved_path(mount.source))
        for machine in machines
        for name, installed in machine.containers.items()
        for mount in installed.container.placed_mounts
        if not mount.read_only
    )
    moved = {mount._replace(source=""): mount for mount in present if mount not in recorded}
    return frozenset(moved.get(mount._replace(source=""), mount) for mount in recorded)


@dataclass
class Relocations:
    """The checks of one plan. Only `ask` does I/O."""

    data: Data
    steps: Sequence[Step]
    order: DeployRequest
    ask: Callable[[SurveyedHost, str], Contents | None]

    def check(self) -> Iterator[str]:
        """Yield a warning for each copy that cannot be checked. Raises Conflict."""
        for step in self.steps:
            if step.action in (Action.KEEP, Action.DELETE):
                continue
            for mount in step.upcoming.mounts:
                if is_system_path(mount.source):
                    continue
                yield from self._check_loss(step, mount)
                for place in () if mount.read_only else self._earlier_places(step, mount):
                    yield from self._compare(step, mount, place)
                is_new = not step.before or mount not in step.before.container.mounts
                if is_new and not self.order.allow_empty:
                    self._check_first_use(step, mount)
                    self._check_read_only(step, mount)
                    self._check_return(step, mount)
                    yield from self._hidden_files(step, mount)
                if is_new or not (step.before and step.before.running):
                    yield from self._compare_with_docker(step, mount)

    def copies_for(self, step: Step) -> list[tuple[Volume, DataPlace]]:
        """Return the copies that must still be current when their originals' writers have ended."""
        if step.action is Action.KEEP or self.order.allow_empty or self.order.use_outdated:
            return []
        return [
            (mount, place)
            for mount in step.upcoming.mounts
            if not (mount.read_only or is_system_path(mount.source))
            for place in self._earlier_places(step, mount)
        ]

    def require_current(self, step: Step, mount: Volume, original: DataPlace) -> None:
        """Compare two places again, without the warnings. Raises Conflict."""
        list(self._compare(step, mount, original))

    def _hidden_files(self, step: Step, mount: Volume) -> Iterator[str]:
        """Warn if a new mount covers files of a directory that the container has had."""
        for had in step.before.container.mounts if step.before else ():
            if had.is_host_path and mount.path.startswith(f"{had.path}/"):
                covered = had.source + mount.path.removeprefix(had.path)
                found = self.ask(step.machine, covered)
                if found and found.files and covered != mount.source:
                    yield f"{mount.source} hides the files of {covered} from {step.name}"

    def _check_loss(self, step: Step, mount: Volume) -> Iterator[str]:
        """Refuse a directory that the host knows to be lost, also after a removal."""
        if loss := step.machine.losses.get(step.upcoming.place_of(mount.source)):
            has_run = self.data.record.current or self.data.record.origin
            # A removal leaves no record of a deployment that has only read.
            if (has_run or mount.read_only) and not self.order.allow_empty:
                raise _lost(step, mount, loss)
            yield f"{step.name} starts without the files that were there before: {loss}"

    def _check_return(self, step: Step, mount: Volume) -> None:
        """Refuse to make a directory again in which a removed container has kept its data."""
        if mount.is_host_path and (step.machine.id, mount.source) in self.data.record.homes:
            found = self.ask(step.machine, step.upcoming.place_of(mount.source))
            if found and found.loss:
                raise _lost(step, mount, found.loss)

    def _check_read_only(self, step: Step, mount: Volume) -> None:
        """Refuse an empty directory in place of one whose files a container has read."""
        holder = step.source or step.machine
        if not (mount.read_only and mount.is_host_path and step.name in holder.containers):
            return
        for had in holder.containers[step.name].container.mounts:
            if had.path == mount.path:
                new = self.ask(step.machine, mount.source)
                if new and not new.files:
                    self.require_current(step, mount, DataPlace(holder.id, had.source))

    def _compare_with_docker(self, step: Step, mount: Volume) -> Iterator[str]:
        """Check the copy of a volume of Docker Engine, unless the deployment has written later."""
        if mount.source not in step.machine.docker_volumes or step.transfers:
            return
        original = f"{paths.DOCKER}/volumes/{mount.source}/_data"
        if (step.machine.id, mount.source) in self.data.record.homes:
            old = self.ask(step.machine, original)
            new = self.ask(step.machine, mount.source)
            if old and new and new.modified > old.modified > 0:
                return
        yield from self._compare(step, mount, DataPlace(step.machine.id, original))

    def _earlier_places(self, step: Step, mount: Volume) -> list[DataPlace]:
        """Return where the data of a mount has been, unless it is in place or gear brings it."""
        holder = step.source or step.machine
        is_installed = step.name in holder.containers
        if is_installed:
            olds = [(holder, holder.containers[step.name].container)]
        else:
            olds = [
                (step.machine, step.container)
                for step in self.steps
                if step.action is Action.DELETE
            ]
        places = {
            self._place(machine.id, other_mount.source)
            for machine, old in olds
            for other_mount in old.placed_mounts
            if other_mount.path == mount.path and not other_mount.read_only
        }
        here = self._place(step.machine.id, mount.source)
        if here in places:
            places = {here}
        if not (is_installed and places and holder.containers[step.name].running):
            places |= self._recorded_places(step, mount)
        is_home = (step.machine.id, mount.source) in self.data.record.homes
        if mount.is_host_path and not places and not is_home:
            sources = (mount.source, self._in_last_checkout(mount.source))
            places = {self._place(*home) for home in self.data.record.homes if home[1] in sources}
        places.discard(here)
        if not is_installed:  # Another instance may go on with that data.
            places -= {DataPlace(mount.machine, mount.source) for mount in mounts_of(self.steps)}
        if not mount.is_host_path:
            # A running deployment from a JSON file may change its volumes, with a warning.
            is_strict = self.data.wanted.one_host or not self.data.record.current
            places = {
                place
                for place in places
                if place.source.startswith("/") or (is_strict and place.source != mount.source)
            }
        return sorted(places)

    def _recorded_places(self, step: Step, mount: Volume) -> set[DataPlace]:
        at_path = [
            other_mount for other_mount in self.data.record.mounts if other_mount.path == mount.path
        ]
        own = [mount for mount in at_path if mount.instance == step.name]
        if not (own or self.data.record.current):  # It may have been renamed since its removal.
            names = {instance.id for instance in self.data.wanted.instances}
            own = [mount for mount in at_path if mount.instance not in names]
        return {self._place(mount.machine, mount.source) for mount in own}

    def _place(self, machine_id: str, source: str) -> DataPlace:
        machine = self.data.machines.get(machine_id)
        return DataPlace(machine_id, machine.resolved_path(source) if machine else source)

    def _in_last_checkout(self, source: str) -> str:
        now, last = map(posixpath.dirname, (self.order.origin, self.data.record.origin))
        if not (now.startswith("/") and last.startswith("/")):
            return source
        return posixpath.normpath(posixpath.join(last, posixpath.relpath(source, now)))

    def _compare(self, step: Step, mount: Volume, place: DataPlace) -> Iterator[str]:
        machine = self.data.machines.get(place.machine)
        old = self.ask(machine, place.source) if machine else None
        if old and not old.files and (mount.read_only or not old.loss):
            return
        arriving = (
            transfer.source for transfer in step.transfers if transfer.volume == mount.source
        )
        new = self.ask(next(arriving, step.machine), step.upcoming.place_of(mount.source))
        if old and old.loss:
            if not (new and new.is_renamed(old)):
                yield self._unchecked_copy(step, mount, old.loss, new)
            return
        if old and new and old.identity == new.identity:
            return
        host = machine.host if machine else self.data.record.contacts[place.machine].locator
        here = f"{mount.source} on {step.host}"
        there = f"{place.source} on {host}"
        copy = "stop the containers, and copy the data with its owners and times"
        if new and (new.files < (old.files if old else 1) or (old and new.is_smaller(old))):
            state = "has fewer files or bytes" if new.files else "is empty"
            fact = f"{step.name} has its data in {there}, but {here} {state}"
            if not (self.order.allow_empty or (new.files and self.order.use_outdated)):
                raise Conflict(fact, f"{copy}; or pass --allow-empty to start without it")
            yield fact
        elif old and new and new.is_unrelated(old):
            fact = (
                f"{step.name} has its data in {there}, but {here} has none of its top-level names"
            )
            if not (self.order.allow_empty or self.order.use_outdated):
                raise Conflict(fact, f"{copy}; or pass --allow-empty to start without it")
            yield fact
        elif not (old and new and old.modified and new.modified):
            yield f"gear cannot check that {here} is a current copy of {there}"
        elif new.modified < old.modified:
            fact = f"{step.name} has its data in {there}, and {here} is older"
            if not self.order.use_outdated:
                raise Conflict(fact, f"{copy}; or pass --use-outdated to go on with the older data")
            yield fact

    def _unchecked_copy(self, step: Step, mount: Volume, loss: str, copy: Contents | None) -> str:
        """Return the warning for a place whose original is lost. Raises Conflict."""
        fact = f"{loss}, so gear cannot check that {mount.source} has the data of {step.name}"
        if not self.order.allow_empty:
            if copy and not copy.files:
                raise _lost(step, mount, loss)
            if not self.order.use_outdated:
                raise Conflict(
                    fact, "mount its disk; or pass --use-outdated to go on with that copy"
                )
        return fact

    def _check_first_use(self, step: Step, mount: Volume) -> None:
        """Refuse an empty place whose files are with the user or with Docker Engine."""
        if mount.source in self.data.wanted.components[step.component].filled_paths:
            original = "its files from this machine"
        elif mount.source in step.machine.docker_volumes and not step.transfers:
            original = f"Docker Engine's files from {paths.DOCKER}/volumes/{mount.source}/_data"
        else:
            return
        if (found := self.ask(step.machine, mount.source)) and not found.files:
            raise Conflict(
                f"{step.name} would start without the files of {mount.source} on {step.host}",
                f"copy {original}; or pass --allow-empty",
            )


def _lost(step: Step, mount: Volume, loss: str) -> Conflict:
    return Conflict(
        f"{step.name} would start without its data: {loss}",
        f"mount its disk, or put the data into {mount.source} on {step.host}; or pass"
        " --allow-empty",
    )
