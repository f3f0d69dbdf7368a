"""Work out a deployment's record for the time during a run, after it, and after its undo.

The record says where the data is, so that no later run starts a container without it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, replace

from services.containers.api.messages import Progress
from services.containers.client import Client
from services.containers.deploy import record as records
from services.containers.deploy.data import Data
from services.containers.deploy.description import Description
from services.containers.deploy.image_plan import ImagePlan
from services.containers.deploy.plan import Action, Step
from services.containers.deploy.record import DataMount, Record, Revision
from services.containers.deploy.relocation import mounts_of
from services.containers.deploy.request import DeployRequest
from services.containers.deploy.scope import Scope
from services.containers.deploy.survey import each, volumes_of
from services.containers.model.data_rules import Override
from services.containers.model.names import volume_owner


@dataclass(frozen=True)
class RecordUpdates:
    client: Client
    request: DeployRequest
    scope: Scope
    wanted: Description
    data: Data
    images: ImagePlan
    warned: Collection[str]
    """The checksums of this run's once-only warnings."""
    say: Progress

    def pending(
        self,
        steps: Sequence[Step],
        new_claims: set[tuple[str, str]],
        arriving_volumes: set[tuple[str, str]],
    ) -> Record:
        """Return the record for the time in which the steps run.

        `new_claims` are the containers that the steps will create, and `arriving_volumes` are the
        volumes that they will copy to another host. Both are pairs of a machine ID and a name. An
        arriving volume is listed in `copies` until it is complete.
        """
        stored = self.scope.stored
        request = self.request
        settled = self.data.settled()
        description = request.description
        own_volumes = (stored.own_volumes | description.own_volumes) - description.external_volumes
        pending = replace(
            settled,
            claims=stored.claims | new_claims,
            copies=settled.copies | arriving_volumes,
            own_volumes=own_volumes,
        )
        deploys_file = description.components and not (request.rollback or request.remove)
        if deploys_file:  # Remember the warnings about the file, so that later runs omit them.
            pending = replace(pending, warned=frozenset(self.warned) or stored.warned)
        # Suppose that this run changes db-1 from /srv/a to /srv/b, and is killed after db-1 has
        # written to /srv/b. The next run must compare both places, so /srv/b is recorded now,
        # beside /srv/a. In a first deployment, or with a flag such as `--allow-empty`, the new
        # places are recorded only at the end, by `finished`.
        was_deployed_before = bool(stored.origin)
        gives_up_data = request.overrides & {Override.ALLOW_EMPTY, Override.USE_OUTDATED}
        if was_deployed_before and not gives_up_data:
            pending = replace(pending, mounts=pending.mounts | mounts_of(steps))
        return pending

    def with_new_volumes(self, record: Record, steps: Sequence[Step]) -> Record:
        """Return a record whose `current_hosts` also has the volumes that the steps have created.

        A new volume on a host belongs to a step if the step's container mounts it writable, or if
        gear has named it after that container. An incomplete copy is not added.
        """
        started = [step for step in steps if step.action not in (Action.KEEP, Action.DELETE)]
        # The hosts are asked for their volumes, because only they can see which ones a new image
        # declares. A step that only changes variables creates none.
        started = [step for step in started if step.reasons != ["variables"]]
        machines = list(dict.fromkeys(step.machine for step in started))
        volumes_now = each(self.client, machines, lambda machine: volumes_of(self.client, machine))
        current_hosts = set(record.current_hosts)
        for machine, volumes in zip(machines, volumes_now, strict=True):
            for step in (step for step in started if step.machine is machine):
                current_hosts |= _created_by(step, volumes - machine.volumes) - record.copies
        return replace(record, current_hosts=frozenset(current_hosts))

    def undone(self, record: Record, steps: Sequence[Step]) -> Record:
        """Return the record for when a run has been undone.

        A run may find a record by the names of its components. If the first run of a deployment is
        undone, the record has no version, and so no components. Their names are then kept in the
        field `former`, so that the next run with this file still finds the record and its volumes.
        """
        after = self.with_new_volumes(record, steps)
        for machine_id, volume in sorted(after.current_hosts - record.current_hosts):
            host = self.scope.survey.machines[machine_id].host
            self.say(f"undo: the new volume {volume} stays on {host}")
        names = (
            frozenset() if after.current else after.former | records.component_names(self.wanted)
        )
        return replace(after, claims=self.scope.stored.claims, former=names)

    def finished(self, steps: Sequence[Step], record: Record) -> Record:
        """Return the record for when only the deletions are left."""
        staying = [step for step in steps if step.action is not Action.DELETE]
        claims = frozenset(
            (step.machine.id, step.name) for step in steps if step.action is Action.DELETE
        )
        record = replace(
            record,
            claims=claims,
            current_hosts=_with_directories(record, staying),
            mounts=_with_mounts(record, steps),
            former_places=record.former_places - places_of(mounts_of(steps)),
            rejected_images=self.images.rejected_images(steps, is_undone=False),
            due_jobs=frozenset(),
        )
        if self.request.remove:
            former = record.former | records.component_names(record.deployed)
            return replace(record, current=None, previous=None, former=former)
        ids = {step.name: step.container.image_id for step in staying}
        record = replace(record, former=frozenset(), origin=self._origin(record))
        links = {step.name: step.container.links for step in staying if self.wanted.is_project}
        return record.advanced(Revision(self.wanted, tuple(self.scope.sites), ids, links))

    def _origin(self, record: Record) -> str:
        """Return the path or URL that the record stores as the deployment's file.

        That is normally the file of this run. But two kinds of run only repeat an earlier
        deployment, and leave the stored path as it is. One is a rollback. The other is a run from a
        *result file*, which an earlier run has written, and which lists the instances.
        """
        repeats = self.request.rollback or self.request.description.instances
        return record.origin if repeats and record.origin else self.request.origin


def _created_by(step: Step, new_volumes: Iterable[str]) -> set[tuple[str, str]]:
    written = {mount.source for mount in step.container.mounts if not mount.read_only}
    return {
        (step.machine.id, volume)
        for volume in new_volumes
        if volume in written or volume_owner(volume) == step.name
    }


def _with_directories(record: Record, staying: Sequence[Step]) -> frozenset[tuple[str, str]]:
    """Return the record's `current_hosts`, with the directories that the steps write to."""
    directories = {
        (step.machine.id, mount.source)
        for step in staying
        for mount in step.container.volumes
        if mount.is_host_path and not mount.read_only
    }
    # gear does not copy directories. If db-1 has moved to host2 with /srv/db, the user has
    # copied that directory, or has chosen to start without it. Either way, host2's /srv/db is
    # now the current one, and the entries for /srv/db on other hosts are dropped.
    paths = {path for _, path in directories}
    return frozenset(
        directories
        | {
            (machine_id, source)
            for machine_id, source in record.current_hosts
            if source not in paths
        }
    )


def _with_mounts(record: Record, steps: Sequence[Step]) -> frozenset[DataMount]:
    """Return the mounts of the steps, and those of the record that they do not replace."""
    mounts = mounts_of(steps)
    replaced = {(mount.instance, mount.path) for mount in mounts}
    return mounts | {
        mount for mount in record.mounts if (mount.instance, mount.path) not in replaced
    }


def places_of(mounts: Iterable[DataMount]) -> set[tuple[str, str]]:
    return {(mount.machine, mount.source) for mount in mounts}
