"""Deploy to hosts: find the record, plan, check everything, and only then make the changes.

The *record* is what the hosts store about a deployment: its current and previous version, and where
its containers and volumes are. Its *claims* are further containers that belong to it, such as those
of a run that was killed. A run has these stages:

1. Ask the hosts what they have, and give each instance a host and ports.
2. List the steps, and let the hosts check them. A dry run ends here.
3. Take the *lease*, which keeps other commands from changing the deployment.
4. Build, copy and pull the images.
5. Carry out the steps, and save the new record.

For example, a file changes the images of db-1 and web-1. If web's image does not exist, stage 4
fails, and db-1 has not been touched. If the new web-1 exits, both get their old versions back. But
if the new db-1 can write data and is only late, it keeps running, and the error is `Slow`.

In this module, `order` is the user's request, and a `key` is a machine ID. A machine's `level` is
the version of its gear's API. A *place* is a volume or a directory on a machine. The record says
where the data is, so that no later run starts a container without it:

- `current_hosts`: the places with the current data.
- `copies`: the volumes that are outdated or incomplete, and may be overwritten.
- `mounts`: the place that each instance has used for each of its paths.
- `former_places`: the places that the data has moved away from.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

from services.containers.api.errors import ApiError, Conflict, Slow
from services.containers.api.interrupts import uninterrupted
from services.containers.api.messages import Progress
from services.containers.api.routes import MAX_DEPLOYMENT_BYTES, MAX_JSON_BYTES
from services.containers.client import Client, Host
from services.containers.deploy import (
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
from services.containers.deploy import record as records
from services.containers.deploy.data import Data
from services.containers.deploy.description import Description, Instance
from services.containers.deploy.images import ImageSource
from services.containers.deploy.network import link_address
from services.containers.deploy.plan import Action, Step
from services.containers.deploy.record import Contact, DataMount, Record, Revision
from services.containers.deploy.record_store import RecordStore
from services.containers.deploy.relocation import Relocations, mounts_of, updated_mounts
from services.containers.deploy.request import DeployRequest, Report, explain_rollback, explain_slow
from services.containers.deploy.rollout import Rollout
from services.containers.deploy.scope import Scope, find_scope
from services.containers.deploy.survey import SurveyedHost, contents_of, each, volumes_of
from services.containers.host import storage
from services.containers.model.link import is_ipv4
from services.containers.model.names import volume_owner
from services.lib.errors import StrakeError
from services.lib.systemd import machine_id

_Supplies = dict[tuple[str, str], ImageSource]
"""By machine and image name."""
_SPARE_BYTES = 32 << 10
"""Capacity in a record for the claims and volumes that a run adds."""


def deploy(client: Client, order: DeployRequest, say: Progress) -> Report:
    """Carry out an order. On any error but `Slow`, the hosts run what they ran before."""
    scope = find_scope(client, order)
    if not (former := notices.former_project(order, scope)):
        return _Deployment(client, order, scope, say).run()
    advice = f"if this is the project {former.name} under a new name, pass --name {former.name}"
    warning = f"{scope.stored.name} is a new project; {advice}"
    order = replace(order, warnings=[*order.warnings, warning])
    # `former` may be this project under an earlier name. If it has been removed, and was deployed
    # from the same path, that is taken as certain. The new project then inherits its mounts, and
    # must not start without their data. In any other case, the user only gets the advice.
    is_successor = not former.current and former.origin == order.origin
    inherited = [mount for mount in former.mounts if mount.machine in scope.survey.machines]
    try:
        return _Deployment(client, order, scope, say, inherited if is_successor else ()).run()
    except Conflict as error:
        error.hint = f"{advice}; or {error.hint}" if is_successor and error.hint else advice
        raise


class _Deployment:
    """One run. The constructor is stage 1, and `run` does the others.

    `inherited` are the mounts of this project under an earlier name; see `deploy`.

    These fields of the `scope` are used throughout:

    - `stored`: the record as it was read from the hosts. `self._record` is the working version,
      which also has the existing containers that the deployment takes over.
    - `sites`: the machines on which instances may run. `self._machines` has all that were asked,
      including those that the deployment is leaving.
    - `wanted`: the deployment to run. `self._wanted` is the same, after its instances have got
      their hosts and ports. Its `one_host` is true for a Compose project.
    """

    def __init__(
        self,
        client: Client,
        order: DeployRequest,
        scope: Scope,
        say: Progress,
        inherited: Sequence[DataMount] = (),
    ) -> None:
        self._client, self._order, self._scope, self._say = client, order, scope, say
        self._inherited = inherited
        self._machines = scope.survey.machines
        self._record = scope.record
        self._warned: set[str] = set()
        """The keys of this run's once-only warnings, whether or not an earlier run gave them."""
        self._said = self._warn_once(order.warnings)
        self._inspect()
        self._wanted = self._with_files(_placed(scope, self._record, order))
        self._check_levels()
        self._data = Data(self._wanted, self._record, self._machines, order.overrides)
        self._transfers = {
            instance.id: self._data.transfers(instance) for instance in self._wanted.instances
        }

    def run(self) -> Report:
        supplies = {
            (instance.on, self._image_name(instance)): self._supply(instance)
            for instance in self._wanted.instances
        }
        steps = self._steps(supplies)
        self._check_size()
        warnings = list(dict.fromkeys(self._warnings(steps)))
        each(self._client, self._machines.values(), lambda machine: self._check(machine, steps))
        volumes = {name for step in steps for name in step.container.named_volumes}
        was_ever_saved = bool(self._record.serial)
        is_new = not was_ever_saved and not any(map(self._data.hosts_with, volumes))
        if volumes and is_new and self._order.hosts:
            self._say(
                f"{self._record.name} is new on these hosts, so its volumes start empty; to move it"
                " here, name its present host too"
            )
        for warning in warnings:
            self._say(f"warning: {warning}")
        warnings[:0] = self._said + self._warn_once(notices.about_project(self._wanted, steps))
        for step in steps:
            if step.keeps_image:
                self._say(f"{step.name} keeps its image; to try the newer one again, pass --pull")
        volumes_to_remove = []
        if self._order.remove_volumes:
            volumes_to_remove = removal.choose_volumes(
                self._order, self._record, self._machines, self._say
            )
        if self._order.dry_run:
            return self._report(steps, [*warnings, *self._unknown_images(supplies)])
        # Each save raises a record's serial number. A host refuses the lease if its number is no
        # longer the one that was read, because the plan would then be out of date.
        serials = {
            machine.host: copy.serial if (copy := machine.record(self._record.name)) else 0
            for _, machine in sorted(self._machines.items())
        }
        with lease.held(self._client, self._record.name, serials):
            supplies |= self._build()
            delivered = images.deliver(
                self._client, list(supplies.values()), self._say, exact=self._order.rollback
            )
            # Only now are all image IDs known, and they decide which containers change.
            steps = self._steps(dict(zip(supplies, delivered, strict=True)))
            store = RecordStore(self._client, self._machines, self._scope.stored)
            warnings += self._roll_out(steps, store)
            if volumes_to_remove:
                removal.remove_volumes(store, volumes_to_remove, self._say)
        return self._report(steps, warnings)

    def _warn_once(self, warnings: Iterable[str]) -> list[str]:
        """Give the warnings that no earlier run has given, and return them. A dry run gives all."""
        given = []
        for warning in warnings:
            self._warned.add(key := notices.key_of(warning))
            if self._order.dry_run or key not in self._record.warned:
                self._say(f"warning: {warning}")
                given.append(warning)
        return given

    def _with_files(self, wanted: Description) -> Description:
        """Give a project on another host copies of the files that it mounts from this one."""
        if not any(component.mounted_files for component in wanted.components.values()):
            return wanted
        hosts = (self._machines[instance.on] for instance in wanted.instances)
        is_remote = any(not host.host.is_local and host.id != machine_id.find() for host in hosts)
        deployed = self._record.deployed.components
        components = {}
        for name, component in wanted.components.items():
            with file_format.located(f"service {name}"):
                components[name] = local_files.with_copies(
                    component, deployed.get(name), is_remote=is_remote
                )
        return replace(wanted, components=components)

    def _check_levels(self) -> None:
        """Refuse before any change if a host could not obey or store the deployment.

        Each host stores the whole record. So it must understand the fields of the new version, and
        also those of the current and the previous one.
        """
        versions = [] if self._order.remove else [self._wanted, *self._record.descriptions]
        by_level = {
            2: [name for version in versions for name in file_format.newer_fields(version)],
            3: [name for version in versions for name in file_format.level_3_fields(version)],
        }
        if self._order.pull:
            by_level[2].append("--pull")
        for machine in self._machines.values():
            for level, needed in by_level.items():
                if needed and machine.level < level:
                    # The user has not written the field OneHost. Every Compose project has it.
                    what = "Compose files" if needed[0] == "OneHost" else needed[0]
                    message = f"gear on {machine.host} is too old for {what}"
                    raise Conflict(message, "update that host first")

    def _check_size(self) -> None:
        """Refuse a version whose record the hosts could not store, now or at its next update.

        A record has two versions. Now they are the deployed and the new one. At the next update,
        they are the new one and its successor, which is assumed to be as large. The image IDs are
        not known yet, so placeholders of the same length are measured.
        """
        if self._order.remove:
            return
        image_ids = {instance.id: "0" * 64 for instance in self._wanted.instances}
        new = Revision(self._wanted, tuple(self._scope.sites), image_ids)
        size = _SPARE_BYTES + max(
            len(json.dumps(records.to_json(replace(self._record, current=new, previous=other))))
            for other in (self._record.current, new)
        )
        for machine in self._machines.values():
            limit = MAX_DEPLOYMENT_BYTES if machine.level >= 3 else MAX_JSON_BYTES
            if size > limit:
                raise Conflict(
                    f"two versions of {self._record.name} take {size} bytes, but gear on"
                    f" {machine.host} accepts {limit}",
                    "put large files and variables into a volume, or split the deployment",
                )

    def _image_name(self, instance: Instance) -> str:
        """Return the image of an instance. A rollback goes by ID, because tags move."""
        if self._order.rollback:
            return self._record.rollback_target().image_ids[instance.id]
        return self._wanted.components[instance.component].template.image

    def _supply(self, instance: Instance) -> ImageSource:
        name, components = self._image_name(instance), self._wanted.components.values()
        pull = self._order.pull or any(
            component.pull and component.template.image == name for component in components
        )
        machine = self._machines[instance.on]
        return images.supply(
            machine, name, self._machines.values(), pull and not self._order.rollback
        )

    def _build(self) -> _Supplies:
        """Build the deployment's images, and return where each machine gets them.

        An image is built once for each architecture that runs it. If an instance moves from host1
        to host2, its image is built on host1 and then copied. host1's build cache gives unchanged
        sources the same image ID as before, so the move does not also become an update.
        """
        was_on = {instance.id: instance.on for instance in self._record.deployed.instances}
        built: dict[tuple[str, str], tuple[SurveyedHost, str]] = {}
        for instance in self._wanted.instances:
            component = self._wanted.components[instance.component]
            target = self._machines[instance.on]
            name = component.template.image
            if component.build and (name, target.architecture) not in built:
                from services.containers.deploy import builds  # tarfile is slow to load.

                old = self._machines.get(was_on.get(instance.id, ""), target)
                machine = old if old.architecture == target.architecture else target
                built[name, target.architecture] = (
                    machine,
                    builds.run(self._client, machine.host, name, component.build, self._say),
                )
        found = {}
        for instance in self._wanted.instances:
            name, target = self._image_name(instance), self._machines[instance.on]
            if (name, target.architecture) in built:
                machine, image_id = built[name, target.architecture]
                source = None if machine is target else machine.host
                found[target.id, name] = ImageSource(target, name, image_id, source, built=True)
        return found

    def _unknown_images(self, supplies: _Supplies) -> Iterator[str]:
        """Yield a warning for each image whose result a dry run cannot know."""
        components = self._wanted.components.values()
        built = {
            component.template.image: component.build.context
            for component in components
            if component.build
        }
        for name, context in built.items():
            yield f"{name} would be built from {context}, which may change more containers"
        not_built = {
            supply.name: supply for supply in supplies.values() if supply.name not in built
        }
        for name, supply in not_built.items():
            if not supply.id:
                yield f"no host has the image {name}, so it must be pulled"
            elif supply.fresh:
                yield f"{name} would be pulled again, which may change more containers"

    def _inspect(self) -> None:
        """Fetch the details for the plan, and decide at which address each machine is reached."""
        old_contacts = self._record.contacts
        old_addresses = {
            key: old_contacts[key].address if key in old_contacts else "" for key in self._machines
        }
        host_names = {
            *old_addresses.values(),
            *(machine.host.name for machine in self._machines.values()),
        }
        # A link from a container on host1 to one on host2 needs an address of host2 that works on
        # host1. So each machine is asked to resolve the hosts' names. A deployment on a single
        # machine has no such links.
        host_names = {
            name for name in host_names if name and not is_ipv4(name) and len(old_addresses) > 1
        }
        containers = (name for _, name in self._record.containers)
        image_names = {
            component.template.image for component in self._scope.wanted.components.values()
        }
        if self._order.rollback:
            image_names = set(self._record.rollback_target().image_ids.values())
        paths = {
            mount.source
            for component in self._scope.wanted.components.values()
            for mount in storage.directories(component.template)
        }
        self._scope.survey.inspect(
            containers, sorted(image_names), sorted(host_names), sorted(paths)
        )
        owned = self._record.containers
        contacts = dict(old_contacts)
        # Any SSH user of the hosts will do. `max` prefers a name to the local host's "".
        user = max(machine.host.user for machine in self._machines.values())
        for key, machine in self._machines.items():
            # Each machine was asked for all of the deployment's names. But if web-1 is deployed on
            # host1, a web-1 on host2 belongs to someone else, and is dropped here.
            machine.containers = {
                container_name: installed
                for container_name, installed in machine.containers.items()
                if (key, container_name) in owned
            }
            peers = [self._machines[other] for other in self._scope.sites if other != key]
            address = link_address(machine, peers, old_addresses[key])
            locator = str(machine.host)
            # The locator is the name by which gear connects to a machine, such as core@host1. The
            # record is also read on other machines, where `localhost` would be wrong. So the local
            # machine keeps its stored locator, or else gets one such as core@192.0.2.1.
            if machine.host.is_local:
                own = Host(address, user) if address else machine.host
                locator = old_contacts[key].locator if key in old_contacts else str(own)
            contacts[key] = Contact(locator, address)
        # The data on the machines that `--abandon` has named is forgotten.
        current_hosts = frozenset(
            (key, source)
            for key, source in self._record.current_hosts
            if key not in self._scope.lost
        )
        mounts = frozenset(
            mount for mount in self._record.mounts if mount.machine not in self._scope.lost
        )
        mounts = updated_mounts(mounts, self._machines.values())
        self._record = replace(
            self._record, contacts=contacts, current_hosts=current_hosts, mounts=mounts
        )

    def _steps(self, supplies: _Supplies) -> list[Step]:
        ids = {
            instance.id: supplies[instance.on, self._image_name(instance)].id
            for instance in self._wanted.instances
        }
        kept = self._kept_images(ids)
        steps = plan.steps(
            self._wanted,
            self._record,
            self._machines,
            ids | kept,
            self._transfers,
            runs_jobs=not self._order.rollback,
        )
        overrides = self._order.overrides
        return [replace(step, overrides=overrides, keeps_image=step.name in kept) for step in steps]

    def _kept_images(self, ids: dict[str, str]) -> dict[str, str]:
        """Return the present image ID of each instance whose tag names a rejected image.

        For example, `--pull` has fetched a new app:latest, which failed and was undone. The record
        then lists that image as *rejected*, but the tag on the host still names it. A plain `gear
        deploy` must not try it again, so the instance keeps the image that it runs.

        This does not apply if the user asks for the image: with `--pull`, with the component's own
        `pull`, by building it, or by changing its name in the file. `ids` has the ID that each
        instance's tag names now.
        """
        current = self._record.current
        if not current or self._order.pull or self._order.rollback:
            return {}
        placed = {(instance.id, instance.on) for instance in current.description.instances}
        kept = {}
        for instance in self._wanted.instances:
            if (
                ids[instance.id] in self._record.rejected_images
                and (instance.id, instance.on) in placed
            ):
                component = self._wanted.components[instance.component]
                old = current.description.components.get(instance.component)
                image = self._machines[instance.on].images.get(component.template.image)
                is_asked_for = component.pull or component.build or (image and image.built)
                if old and old.template.image == component.template.image and not is_asked_for:
                    kept[instance.id] = current.image_ids[instance.id]
        return kept

    def _rejected_images(self, steps: Sequence[Step], *, is_undone: bool) -> frozenset[str]:
        """Return the record's rejected images for the time after this run. See `_kept_images`.

        - If a run with `--pull` is undone, the new images that it has tried become rejected.
        - After a rollback from image B to image A, B is rejected, unless it was built locally
          (`localhost/`).
        - An image that a successful run uses is no longer rejected.
        """
        rejected, current = self._record.rejected_images, self._record.current
        old = set(current.image_ids.values()) if current else set()
        new = {step.container.image_id for step in steps if step.action is not Action.DELETE}
        if is_undone:
            return rejected | (new - old) if self._order.pull else rejected
        if not self._order.rollback:
            return rejected - new
        pulled = {
            step.before.container.image_id
            for step in steps
            if step.before and not step.before.container.image.startswith("localhost/")
        }
        return (rejected | pulled) - new

    def _warnings(self, steps: Sequence[Step]) -> Iterator[str]:
        """Yield the warnings about a plan. Raises Conflict if it would lose data."""
        yield from self._scope.warnings
        requested = set(self._order.moves)
        # A Compose project moves as a whole, so any `--move` asks for all of its containers.
        if self._wanted.one_host and requested:
            requested = {step.name for step in steps}
        yield from plan.check_moves(steps, requested)
        yield from self._relocations(steps).check()
        yield from self._data.warnings()
        yield from notices.about_changes(self._order, self._record, self._wanted, steps)

    def _relocations(self, steps: Sequence[Step]) -> Relocations:
        return Relocations(
            self._data, steps, self._order, partial(contents_of, self._client), self._inherited
        )

    def _check(self, machine: SurveyedHost, steps: Sequence[Step]) -> None:
        """Let a host refuse the containers that could not start there."""
        bodies = [
            replace(step, variables={}).body(exact=False)
            for step in steps
            if step.machine is machine and step.action not in (Action.KEEP, Action.DELETE)
        ]
        if bodies:
            # `Peers` are the deployment's own containers, whose ports and data may be taken over.
            peers = {"Peers": sorted(machine.containers)} if machine.level >= 3 else {}
            self._client.request(
                machine.host, "POST", "/deployments/check", {"Containers": bodies, **peers}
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
            is_rollback=self._order.rollback,
            relocations=self._relocations(steps),
            timeout=self._order.timeout,
        )
        installed = {(step.machine.id, step.name) for step in steps if not step.is_job}
        new_claims = installed - stored.containers
        arriving_volumes = {
            (step.machine.id, transfer.volume)
            for step in steps
            for transfer in step.transfers
            if transfer.is_tracked
        }
        pending = self._pending(steps, new_claims, arriving_volumes)
        # The deployment's data has been in these places, but the new version does not mount them.
        left_places = _places(pending.mounts | stored.mounts) - _places(mounts_of(steps))
        pending = replace(pending, former_places=stored.former_places | left_places)
        store.record = pending
        try:
            if new_claims or arriving_volumes or pending.mounts != stored.mounts:
                store.save(pending)
            warnings = rollout.apply()
            after = self._finished(steps, self._with_new_volumes(store.record, steps))
            store.save(after)
        except Slow as error:
            # The slow container keeps running, so the new version is saved as the current one.
            # `--rollback` then returns to the version from before this run.
            with uninterrupted():
                after = self._finished(steps, self._with_new_volumes(store.record, steps))
                store.save(replace(after, due_jobs=rollout.due_jobs))
            has_changed = any(step.action not in (Action.KEEP, Action.START) for step in steps)
            raise explain_slow(error, self._order, after, has_changed=has_changed) from None
        except BaseException as error:
            with uninterrupted():
                # Suppose that db-1 was changed from /srv/a to /srv/b. If the new db-1 has served
                # clients before the failure, /srv/a lacks their writes, and stays among the
                # `former_places`. If it has never served, /srv/a is still current.
                unserved = rollout.never_served
                kept = _places(mount for mount in stored.mounts if mount.instance in unserved)
                store.record = replace(
                    store.record,
                    current=stored.current,
                    previous=stored.previous,
                    claims=pending.claims,
                    mounts=pending.mounts,
                    former_places=stored.former_places | (left_places - kept),
                    origin=stored.origin,
                    due_jobs=stored.due_jobs,
                    rejected_images=self._rejected_images(steps, is_undone=True),
                )
                failures = rollout.undo()
                with suppress(StrakeError):
                    store.save(store.record if failures else self._undone(store.record, steps))
            if rollout.has_begun:
                explain_rollback(error, failures)
            raise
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
        return warnings

    def _pending(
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
        stored, order, settled = self._scope.stored, self._order, self._data.settled()
        description = order.description
        own_volumes = (stored.own_volumes | description.own_volumes) - description.external_volumes
        pending = replace(
            settled,
            claims=stored.claims | new_claims,
            copies=settled.copies | arriving_volumes,
            own_volumes=own_volumes,
        )
        deploys_file = description.components and not (order.rollback or order.remove)
        if deploys_file:  # Remember the warnings about the file, so that later runs omit them.
            pending = replace(pending, warned=frozenset(self._warned) or stored.warned)
        # Suppose that this run changes db-1 from /srv/a to /srv/b, and is killed after db-1 has
        # written to /srv/b. The next run must compare both places, so /srv/b is recorded now,
        # beside /srv/a. In a first deployment, or with a flag such as `--allow-empty`, the new
        # places are recorded only at the end, by `_finished`.
        was_deployed_before = bool(stored.origin)
        if was_deployed_before and not order.overrides:
            pending = replace(pending, mounts=pending.mounts | mounts_of(steps))
        return pending

    def _with_new_volumes(self, record: Record, steps: Sequence[Step]) -> Record:
        """Return a record whose `current_hosts` also has the volumes that the steps have created.

        A new volume on a host belongs to a step if the step's container mounts it writable, or if
        gear has named it after that container. An incomplete copy is not added.
        """
        started = [step for step in steps if step.action not in (Action.KEEP, Action.DELETE)]
        # The hosts are asked for their volumes, because only they can see which ones a new image
        # declares. A step that only changes variables creates none.
        started = [step for step in started if step.reasons != ["variables"]]
        machines = list(dict.fromkeys(step.machine for step in started))
        found = each(self._client, machines, lambda machine: volumes_of(self._client, machine))
        current_hosts = set(record.current_hosts)
        for machine, volumes in zip(machines, found, strict=True):
            for step in (step for step in started if step.machine is machine):
                written = {mount.source for mount in step.container.mounts if not mount.read_only}
                new = volumes - machine.volumes
                current_hosts |= {
                    (machine.id, volume)
                    for volume in new
                    if (volume in written or volume_owner(volume) == step.name)
                    and (machine.id, volume) not in record.copies
                }
        return replace(record, current_hosts=frozenset(current_hosts))

    def _undone(self, record: Record, steps: Sequence[Step]) -> Record:
        """Return the record for when a run has been undone.

        A run may find a record by the names of its components. If the first run of a deployment is
        undone, the record has no version, and so no components. Their names are then kept in the
        field `former`, so that the next run with this file still finds the record and its volumes.
        """
        after = self._with_new_volumes(record, steps)
        for key, volume in sorted(after.current_hosts - record.current_hosts):
            self._say(f"undo: the new volume {volume} stays on {self._machines[key].host}")
        names = (
            frozenset() if after.current else after.former | records.component_names(self._wanted)
        )
        return replace(after, claims=self._scope.stored.claims, former=names)

    def _finished(self, steps: Sequence[Step], record: Record) -> Record:
        """Return the record for when only the deletions are left."""
        staying = [step for step in steps if step.action is not Action.DELETE]
        claims = frozenset(
            (step.machine.id, step.name) for step in steps if step.action is Action.DELETE
        )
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
        current_hosts = frozenset(
            directories
            | {(key, source) for key, source in record.current_hosts if source not in paths}
        )
        mounts = mounts_of(steps)
        replaced = {(mount.instance, mount.path) for mount in mounts}
        mounts |= {mount for mount in record.mounts if (mount.instance, mount.path) not in replaced}
        record = replace(
            record,
            claims=claims,
            current_hosts=current_hosts,
            mounts=mounts,
            former_places=record.former_places - _places(mounts_of(steps)),
            rejected_images=self._rejected_images(steps, is_undone=False),
            due_jobs=frozenset(),
        )
        if self._order.remove:
            former = record.former | records.component_names(record.deployed)
            return replace(record, current=None, previous=None, former=former)
        ids = {step.name: step.container.image_id for step in staying}
        record = replace(record, former=frozenset(), origin=self._origin(record))
        return record.advanced(Revision(self._wanted, tuple(self._scope.sites), ids))

    def _origin(self, record: Record) -> str:
        """Return the path or URL that the record stores as the deployment's file.

        That is normally the file of this run. But two kinds of run only repeat an earlier
        deployment, and leave the stored path as it is. One is a rollback. The other is a run from a
        *result file*, which an earlier run has written, and which lists the instances.
        """
        repeats = self._order.rollback or self._order.description.instances
        return record.origin if repeats and record.origin else self._order.origin

    def _report(self, steps: Sequence[Step], warnings: Sequence[str]) -> Report:
        # A move also has a DELETE step on the host that it leaves, which is not reported.
        moved = {(step.source, step.name) for step in steps}
        summaries = [step.summary() for step in steps if (step.machine, step.name) not in moved]
        instances = (
            replace(instance, on=str(self._machines[instance.on].host))
            for instance in self._wanted.instances
        )
        return Report(replace(self._wanted, instances=tuple(instances)), summaries, warnings)


def _places(mounts: Iterable[DataMount]) -> set[tuple[str, str]]:
    return {(mount.machine, mount.source) for mount in mounts}


def _placed(scope: Scope, record: Record, order: DeployRequest) -> Description:
    """Return the wanted description, with a host, ports and link addresses for each instance."""
    machines = scope.survey.machines
    sites = {
        key: placement.Site(str(machines[key].host), machines[key].ports) for key in scope.sites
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
    if order.rollback:  # Only the previous version's own instances have an image to return to.
        existing = [
            instance for instance in existing if instance.id in record.rollback_target().image_ids
        ]
    wanted = placement.choose_instances(scope.wanted, existing, sites)
    moves = dict(scope.moves)
    if wanted.one_host:
        # For a Compose project, `--move shop=host2` and `--move db=host2` work too. Each name is
        # replaced by one instance, and the rest of the project moves with that instance.
        aliases = {wanted.name: wanted.instances[0].id} if wanted.instances else {}
        aliases |= {instance.component: instance.id for instance in wanted.instances}
        moves = {aliases.get(name, name): key for name, key in moves.items()}
    groups = Data(wanted, record, machines, order.overrides).groups(sites, moves)
    wanted = placement.assign_hosts(wanted, sites, moves, groups, deployed.instances)
    leaving = record.containers - {(instance.on, instance.id) for instance in wanted.instances}
    return wiring.assign_addresses(placement.assign_ports(wanted, sites, leaving))
