"""Deploy to hosts: find the record, plan, check everything, and only then make the changes.

A run has these stages:

1. Ask the hosts what they have, and give each instance a host and ports.
2. List the steps, and let the hosts check them. A dry run ends here.
3. Take the *lease*, which keeps other commands from changing the deployment.
4. Build, copy and pull the images.
5. Carry out the steps, and save the new record.

For example, a file changes the images of db-1 and web-1. If web's image does not exist, stage 4
fails, and db-1 has not been touched. If the new web-1 exits, both get their old versions back. But
if the new db-1 can write data and is only late, it keeps running, and the error is `Slow`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

from services.containers.api.errors import ApiError, Conflict, Slow
from services.containers.api.interrupts import uninterrupted
from services.containers.api.messages import Progress
from services.containers.client import Client
from services.containers.deploy import (
    checks,
    file_format,
    images,
    lease,
    local_files,
    notices,
    placement,
    plan,
    removal,
    wiring,
)
from services.containers.deploy.data import Data
from services.containers.deploy.description import Description
from services.containers.deploy.image_plan import ImagePlan, Supplies
from services.containers.deploy.inspection import inspect_hosts
from services.containers.deploy.plan import Action, Step
from services.containers.deploy.record import DataMount, Record
from services.containers.deploy.record_store import RecordStore
from services.containers.deploy.record_updates import RecordUpdates, places_of
from services.containers.deploy.relocation import Relocations, mounts_of
from services.containers.deploy.request import DeployRequest, Report, explain_rollback, explain_slow
from services.containers.deploy.rollout import Rollout
from services.containers.deploy.scope import Scope, find_scope
from services.containers.deploy.survey import SurveyedHost, contents_of, each
from services.containers.model.link import Link
from services.lib.errors import StrakeError
from services.lib.systemd import machine_id as own_machine_id


def deploy(client: Client, request: DeployRequest, say: Progress) -> Report:
    """Carry out a request. On any error but `Slow`, the hosts run what they ran before."""
    scope = find_scope(client, request)
    if not (former := notices.former_project(request, scope)):
        return _Deployment(client, request, scope, say).run()
    advice = f"if this is the project {former.name} under a new name, pass --name {former.name}"
    warning = f"{scope.stored.name} is a new project; {advice}"
    request = replace(request, warnings=[*request.warnings, warning])
    # `former` may be this project under an earlier name. If it has been removed, and was deployed
    # from the same path, that is taken as certain. The new project then inherits its mounts, and
    # must not start without their data. In any other case, the user only gets the advice.
    is_successor = not former.current and former.origin == request.origin
    inherited = [mount for mount in former.mounts if mount.machine in scope.survey.machines]
    try:
        return _Deployment(client, request, scope, say, inherited if is_successor else ()).run()
    except Conflict as error:
        error.hint = f"{advice}; or {error.hint}" if is_successor and error.hint else advice
        raise


class _Deployment:
    """One run. The constructor is stage 1, and `run` does the others.

    `inherited` are the mounts of this project under an earlier name; see `deploy`.
    """

    def __init__(
        self,
        client: Client,
        request: DeployRequest,
        scope: Scope,
        say: Progress,
        inherited: Sequence[DataMount] = (),
    ) -> None:
        self._client = client
        self._request = request
        self._scope = scope
        self._say = say
        self._inherited = inherited
        self._machines = scope.survey.machines
        self._missing_paths: dict[SurveyedHost, list[str]] = {}
        self._warned: set[str] = set()
        """The keys of this run's once-only warnings, whether or not an earlier run gave them."""
        self._record = inspect_hosts(scope, request)
        self._said = self._warn_once(request.warnings)
        """The warnings about the file that have been printed, and that the report lists too."""
        self._wanted = self._with_files(_placed(scope, self._record, request))
        self._data = Data(self._wanted, self._record, self._machines, request.overrides)
        self._images = ImagePlan(client, request, self._wanted, self._record, self._machines, say)
        self._updates = RecordUpdates(
            client, request, scope, self._wanted, self._data, self._images, self._warned, say
        )
        self._transfers = {
            instance.id: self._data.transfers(instance) for instance in self._wanted.instances
        }

    def run(self) -> Report:
        supplies = self._images.supplies()
        steps = self._steps(supplies)
        if not self._request.remove:
            checks.check_size(self._wanted, self._record, self._scope.sites)
        warnings = list(dict.fromkeys(self._warnings(steps)))
        machines = list(self._machines.values())
        missing = each(
            self._client, machines, lambda machine: checks.check_host(self._client, machine, steps)
        )
        self._missing_paths = dict(zip(machines, missing, strict=True))
        self._say_if_volumes_are_new(steps)
        for warning in warnings:
            self._say(f"warning: {warning}")
        warnings = self._said + self._warn_once(notices.about_project(steps)) + warnings
        self._say_kept_images(steps)
        volumes_to_remove = []
        if self._request.remove_volumes:
            volumes_to_remove = removal.choose_volumes(
                self._request, self._record, self._machines, self._say
            )
        if self._request.dry_run:
            return self._report(steps, [*warnings, *self._images.unknown_images(supplies)])
        # Each save raises a record's serial number. A host refuses the lease if its number is no
        # longer the one that was read, because the plan would then be out of date.
        serials = {
            machine.host: copy.serial if (copy := machine.record(self._record.name)) else 0
            for _, machine in sorted(self._machines.items())
        }
        with lease.held(self._client, self._record.name, serials):
            supplies |= self._images.build()
            delivered = images.deliver(
                self._client, list(supplies.values()), self._say, exact=self._request.rollback
            )
            # Only now are all image IDs known, and they decide which containers change.
            steps = self._steps(dict(zip(supplies, delivered, strict=True)))
            store = RecordStore(self._client, self._machines, self._scope.stored)
            warnings += self._roll_out(steps, store)
            if volumes_to_remove:
                removal.remove_volumes(store, volumes_to_remove, self._say)
        return self._report(steps, warnings)

    def _say_if_volumes_are_new(self, steps: Sequence[Step]) -> None:
        volumes = {name for step in steps for name in step.container.named_volumes}
        was_ever_saved = bool(self._record.serial)
        is_new = not was_ever_saved and not any(map(self._data.hosts_with, volumes))
        if volumes and is_new and self._request.hosts:
            self._say(
                f"{self._record.name} is new on these hosts, so its volumes start empty; to move it"
                " here, name its present host too"
            )

    def _say_kept_images(self, steps: Sequence[Step]) -> None:
        for step in steps:
            if step.keeps_image and not self._request.amends:
                self._say(f"{step.name} keeps its image; to try the newer one again, pass --pull")

    def _warn_once(self, warnings: Iterable[str]) -> list[str]:
        """Give the warnings that no earlier run has given, and return them. A dry run gives all."""
        given = []
        for warning in warnings:
            key = notices.key_of(warning)
            self._warned.add(key)
            if self._request.dry_run or key not in self._record.warned:
                self._say(f"warning: {warning}")
                given.append(warning)
        return given

    def _with_files(self, wanted: Description) -> Description:
        """Give a project on another host copies of the files that it mounts from this one."""
        if not any(component.mounted_files for component in wanted.components.values()):
            return wanted
        machines = (self._machines[instance.on] for instance in wanted.instances)
        is_remote = any(
            not machine.host.is_local and machine.id != own_machine_id.find()
            for machine in machines
        )
        deployed = self._record.deployed.components
        components = {}
        for name, component in wanted.components.items():
            with file_format.located(f"service {name}"):
                components[name] = local_files.with_copies(
                    component, deployed.get(name), is_remote=is_remote
                )
        return replace(wanted, components=components)

    def _steps(self, supplies: Supplies) -> list[Step]:
        ids = {
            instance.id: supplies[instance.on, self._images.image_name(instance)].id
            for instance in self._wanted.instances
        }
        kept = self._images.kept_images(ids)
        steps = plan.steps(
            self._wanted,
            self._record,
            self._machines,
            ids | kept,
            self._transfers,
            runs_jobs=not self._request.rollback,
            links=self._links(),
            recreated=self._request.recreated,
        )
        overrides = self._request.overrides
        return [replace(step, overrides=overrides, keeps_image=step.name in kept) for step in steps]

    def _links(self) -> Mapping[str, tuple[Link, ...]]:
        """Return the links that replace those which instances of a project have now."""
        if not self._request.rollback:
            return self._request.links
        current = self._record.current
        previous = self._record.rollback_target()
        # An instance that had no links in the previous version loses them by an empty entry.
        cleared: dict[str, tuple[Link, ...]] = dict.fromkeys(current.links, ()) if current else {}
        return cleared | dict(previous.links)

    def _warnings(self, steps: Sequence[Step]) -> Iterator[str]:
        """Yield the warnings about a plan. Raises Conflict if it would lose data."""
        yield from self._scope.warnings
        requested = set(self._request.moves)
        # A Compose project moves as a whole, so any `--move` asks for all of its containers.
        if self._wanted.is_project and requested:
            requested = {step.name for step in steps}
        yield from plan.check_moves(steps, requested)
        yield from self._relocations(steps).check()
        yield from self._data.warnings()
        yield from notices.about_changes(self._request, self._record, self._wanted, steps)

    def _relocations(self, steps: Sequence[Step]) -> Relocations:
        return Relocations(
            self._data, steps, self._request, partial(contents_of, self._client), self._inherited
        )

    def _roll_out(self, steps: Sequence[Step], store: RecordStore) -> list[str]:
        """Carry out the steps, or undo them, and keep the record true. Return warnings.

        The record is saved before the first change, when the new version runs, and after the
        deletions. So whenever the command is killed, the next one knows all containers and data.
        """
        stored = self._scope.stored
        rollout = Rollout(
            self._client,
            store,
            stored.deployed,
            self._wanted,
            steps,
            self._say,
            is_rollback=self._request.rollback,
            relocations=self._relocations(steps),
            timeout=self._request.timeout,
            missing_paths=self._missing_paths,
        )
        installed = {(step.machine.id, step.name) for step in steps if not step.is_job}
        new_claims = installed - stored.containers
        arriving_volumes = {
            (step.machine.id, transfer.volume)
            for step in steps
            for transfer in step.transfers
            if transfer.is_written
        }
        pending = self._updates.pending(steps, new_claims, arriving_volumes)
        # The deployment's data has been in these places, but the new version does not mount them.
        left_places = places_of(pending.mounts | stored.mounts) - places_of(mounts_of(steps))
        pending = replace(pending, former_places=stored.former_places | left_places)
        store.record = pending
        try:
            if new_claims or arriving_volumes or pending.mounts != stored.mounts:
                store.save(pending)
            warnings = rollout.apply()
            after = self._finished(steps, store.record)
            store.save(after)
        except Slow as error:
            # The slow container keeps running, so the new version is saved as the current one.
            # `--rollback` then returns to the version from before this run.
            with uninterrupted():
                after = self._finished(steps, store.record)
                store.save(replace(after, due_jobs=rollout.due_jobs))
            has_changed = any(step.action not in (Action.KEEP, Action.START) for step in steps)
            raise explain_slow(error, self._request, after, has_changed=has_changed) from None
        except BaseException as error:
            with uninterrupted():
                # Suppose that db-1 was changed from /srv/a to /srv/b. If the new db-1 has served
                # clients before the failure, /srv/a lacks their writes, and stays among the
                # `former_places`. If it has never served, /srv/a is still current.
                unserved = rollout.never_served
                kept = places_of(mount for mount in stored.mounts if mount.instance in unserved)
                # The store may hold `after` already, so the old versions are put back. What
                # the rollout has recorded about moved volumes stays, for the undo to correct.
                store.record = replace(
                    store.record,
                    current=stored.current,
                    previous=stored.previous,
                    claims=pending.claims,
                    mounts=pending.mounts,
                    former_places=stored.former_places | (left_places - kept),
                    origin=stored.origin,
                    due_jobs=stored.due_jobs,
                    rejected_images=self._images.rejected_images(steps, is_undone=True),
                )
                failures = rollout.undo()
                with suppress(StrakeError):
                    store.save(
                        store.record if failures else self._updates.undone(store.record, steps)
                    )
            if rollout.has_begun:
                explain_rollback(error, failures)
            raise
        self._clean_up(rollout, store, after)
        return warnings

    def _finished(self, steps: Sequence[Step], record: Record) -> Record:
        return self._updates.finished(steps, self._updates.with_new_volumes(record, steps))

    def _clean_up(self, rollout: Rollout, store: RecordStore, after: Record) -> None:
        """Delete the unwanted containers, and then drop their claims from the record `after`."""
        undeleted = rollout.delete_leftovers()
        if undeleted:
            step, failure = undeleted[0]
            message = (
                f"{step.name} could not be deleted, but the rest is deployed: {failure.message}"
            )
            raise ApiError(message, "run the command again")
        # If the deployment has moved from host1 to host2, `store.save` deletes the record on host1,
        # unless host1 still has volumes or an image for a rollback. After `--remove`, which leaves
        # no current version, no host is a former host: the record must still locate the volumes.
        former_hosts = self._machines.keys() - self._scope.sites if after.current else set()
        if after.claims or former_hosts:
            store.save(replace(after, claims=frozenset()), former_hosts)

    def _report(self, steps: Sequence[Step], warnings: Sequence[str]) -> Report:
        # A move also has a DELETE step on the host that it leaves, which is not reported.
        moved = {(step.source, step.name) for step in steps}
        summaries = [step.summary() for step in steps if (step.machine, step.name) not in moved]
        instances = (
            replace(instance, on=str(self._machines[instance.on].host))
            for instance in self._wanted.instances
        )
        return Report(replace(self._wanted, instances=tuple(instances)), summaries, warnings)


def _placed(scope: Scope, record: Record, request: DeployRequest) -> Description:
    """Return the wanted description, with a host, ports and link addresses for each instance."""
    machines = scope.survey.machines
    sites = {
        machine_id: placement.Site(str(machines[machine_id].host), machines[machine_id].ports)
        for machine_id in scope.sites
    }
    deployed = record.deployed
    # `existing` are the instances that keep their hosts. If the user has deleted a container by
    # hand, its instance is left out, and is placed like a new one. But a missing container changes
    # nothing if the instance has volumes, or is a job (which never has a container). An instance on
    # a host that was not asked stays there too.
    existing = [
        instance
        for instance in deployed.instances
        if instance.on not in machines
        or instance.id in machines[instance.on].names
        or deployed.components[instance.component].template.volumes
        or deployed.components[instance.component].is_job
    ]
    if request.rollback:  # Only the previous version's own instances have an image to return to.
        existing = [
            instance for instance in existing if instance.id in record.rollback_target().image_ids
        ]
    wanted = placement.choose_instances(scope.wanted, existing, sites)
    moves = dict(scope.moves)
    if wanted.is_project:
        # For a Compose project, `--move shop=host2` and `--move db=host2` work too. Each name is
        # replaced by one instance, and the rest of the project moves with that instance.
        aliases = {wanted.name: wanted.instances[0].id} if wanted.instances else {}
        aliases |= {instance.component: instance.id for instance in wanted.instances}
        moves = {aliases.get(name, name): machine_id for name, machine_id in moves.items()}
    groups = Data(wanted, record, machines, request.overrides).groups(sites, moves)
    wanted = placement.assign_hosts(wanted, sites, moves, groups, deployed.instances)
    leaving = record.containers - {(instance.on, instance.id) for instance in wanted.instances}
    return wiring.assign_addresses(placement.assign_ports(wanted, sites, leaving))
