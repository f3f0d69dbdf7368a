"""Install, update, roll back, start, stop and delete the containers of this host.

Each operation takes the host's lock itself, and reads the container's *record*: the file with its
current and previous settings. It works out the new settings, and refuses them if the host cannot
obey them, or if the container would start without its data. `Change` then writes the units,
restarts the container, and undoes that if it fails.

For example, `gear install nginx:1.27 web` replaces a web that runs nginx:1.26. `install` pulls the
image, and `_completed` adds what gear chooses, such as ports and addresses. When the new version is
healthy, the record has 1.27 as current and 1.26 as previous. `roll_back` exchanges the two.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import replace
from importlib import import_module
from itertools import filterfalse
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from services.containers import units
from services.containers.api.errors import ApiError, Conflict, Invalid, NotFound, Slow
from services.containers.api.interrupts import uninterrupted
from services.containers.api.messages import Progress
from services.containers.host import (
    disks,
    local_images,
    mount_sources,
    network,
    network_support,
    paths,
    storage,
    supervisor,
    systemd,
)
from services.containers.host.files import HOST_FILES, has_unit, provide
from services.containers.host.mounts import can_map_ids
from services.containers.lifecycle import (
    addressing,
    allocation,
    data,
    environments,
    guards,
    health,
    holds,
    inventory,
    one_off,
    store,
)
from services.containers.lifecycle.change import Change, definition, is_quadlet, needs_reload
from services.containers.lifecycle.store import Record
from services.containers.lifecycle.transaction import Transaction, read
from services.containers.links import runtime as link_runtime
from services.containers.model.container import Container, Port, checked_volumes, normal_path
from services.containers.model.data_rules import Override
from services.containers.model.documents import InstallRequest
from services.containers.model.environment import Variables
from services.containers.model.link import Link
from services.containers.model.names import canary_name, podman_name, volume_owner
from services.containers.units import service, sockets, syntax, updates
from services.lib.errors import StrakeError
from services.lib.files import sync_directory
from services.lib.machine import podman

DELETE_HOOKS: Sequence[tuple[str, str]] = (
    ("services.containers.accounts.access", "revoke_container"),
)
"""The modules and functions that are called with the name of each deleted container."""
_CONTROLLERS = PurePosixPath("/sys/fs/cgroup/cgroup.controllers")
_RUNTIME_MOUNTS = ("/dev", "/proc", "/sys")
"""The paths that the container runtime mounts in every container."""


class Result(NamedTuple):
    """The container after an operation, and what the operation did."""

    container: Container
    changed: bool
    """Whether anything was written or started."""
    started: bool
    """Whether the container or its sockets were started or restarted."""


def install(request: InstallRequest, progress: Progress, *, watch: bool = False) -> Result:
    """Install a container or replace it. One that was started stays started.

    Returns when the container is healthy. On a failure, the host is left as it was. The exception
    is `Slow`: the new version can write data and is not healthy yet, so it keeps running.

    A container that replaces another counts as healthy only after it has kept running for a moment.
    With `watch`, that also applies to a container's first start.
    """
    wanted = request.container
    check_host(wanted, request.create_paths, overrides=request.overrides)
    variables = environments.requested(request.environment, progress)
    image = _image_for(request, progress)
    if wanted.settings.auto_update and local_images.is_built(wanted.image):
        raise Invalid(f"{wanted.image} was built here, so it has no tag in a registry to follow")
    for host in link_runtime.unknown_hosts(wanted.links):
        progress(f"warning: the name {host} cannot be resolved, so its link is down until it can")
    # A `simple` request without ports publishes all that the image exposes.
    if request.simple and not wanted.ports:
        wanted = replace(wanted, ports=tuple(map(Port, image.exposed_ports)))
    with _changing(progress):
        mount_sources.create(wanted, request.create_paths)
        if before := store.find(wanted.name):
            links = before.container.links if request.keep_links else wanted.links
            started = wanted.started or inventory.is_started(before.container)
            wanted = replace(wanted, links=links, started=started)
        request = request._replace(container=wanted)
        result = _install(before, request, image, variables, progress, watch=watch)
        _store_login(wanted, request.login)
        return result


def prepare(requests: Sequence[InstallRequest], progress: Progress) -> None:
    """Create new containers together, with one reload of systemd, and leave them stopped.

    This only saves time. `install` then finds each container and its files as it wants them. It
    also reports why a container could not be prepared.
    """
    with store.locked(progress):
        known = [record.container for record in store.records()]
        names = []
        with_current_tag = []
        with Transaction() as transaction:
            for request in requests:
                name = request.container.name
                if store.find(name) or inventory.files_of(name):
                    continue
                with suppress(StrakeError):
                    image = _image_for(request, progress)
                    new = _completed(request.container, image, None, known)
                    storage.create_volumes(new)
                    variables = request.environment.variables or {}
                    transaction.replace((), units.derive(replace(new, started=False), variables))
                    known.append(new)
                    names.append(name)
                    if not request.container.image_id:
                        with_current_tag.append(name)
        provide("slices")
        supervisor.provide()
        network_support.provide()
        with systemd.reloading():
            supervisor.create(names, with_current_tag=with_current_tag)


def change_over(progress: Progress) -> None:
    """Give each container that has a Quadlet file, and is not running, the units of this gear.

    The last base that wrote Quadlet files is 2027-01-04.
    """
    with store.locked(progress):
        supervisor.provide()
        for container, *_ in store.records():
            if is_quadlet(container.name) and not network.process_of(container.name):
                try:
                    variables = store.find_variables(container.environment_id) or {}
                    with Transaction() as transaction:
                        transaction.replace(
                            inventory.files_of(container.name), units.derive(container, variables)
                        )
                except (StrakeError, OSError) as error:
                    progress(f"warning: {container.name} keeps its Quadlet file: {error}")
        systemd.reload()
        # This boot's start jobs were queued for the Quadlet units, which do not pull in the target.
        systemd.begin_restart(supervisor.TARGET)


def _is_prepared(name: str) -> bool:
    """Return whether the files of a container without a record are those that `prepare` leaves."""
    files = inventory.files_of(name)
    is_enabled = any(path.parent.suffix == ".wants" for path in files)
    return service.path(name) in files and not (is_enabled or network.process_of(name))


def run(request: InstallRequest, progress: Progress) -> None:
    """Run a container's command once as a release step, without installing the container."""
    wanted = request.container
    check_host(wanted, request.create_paths, overrides=request.overrides)
    variables = environments.requested(request.environment, progress) or {}
    image = _image_for(request, progress)
    with store.locked(progress):
        mount_sources.create(wanted, request.create_paths)
        others = [record.container for record in store.records()]
        new = _completed(replace(wanted, ports=()), image, None, others)
        # A release step is meant to work on other containers' data, so it may share with all.
        data.admit(new, request.overrides, peers=[other.name for other in others])
        data.prepare(new)
        storage.create_volumes(new)
        try:
            # What the image declares as a volume goes away with the container.
            one_off.release(
                replace(new, image_volumes=()), variables, new.settings.command, progress
            )
        except one_off.Failed as error:
            error.message = f"{new.name} has failed: {error.message}"
            raise


def update(name: str, progress: Progress, *, scheduled: bool = False, login: str = "") -> Result:
    """Give a container the image that its tag has in the registry now. Its settings stay.

    A `scheduled` update leaves a stopped container alone, and does not bring back an image that has
    failed or was rolled back.
    """
    container = store.get(name).container
    # A name with a digest, a local build and an image ID have no tag that could move.
    if re.search(r"@|^localhost/|^(sha256:)?[0-9a-f]{12,64}$", container.image):
        raise Invalid(f"{name} runs {container.image}, which is not a tag in a registry")
    if scheduled and not inventory.is_started(container):
        return Result(container, changed=False, started=False)
    if local_images.is_built(container.image):
        raise Invalid(f"{name} runs {container.image}, which was built here", "install it again")
    image = local_images.obtain_image(
        container.image, progress, pull=True, login=login or _stored_login(name)
    )
    _store_login(container, login)
    with _changing(progress):
        before = store.get(name)
        rejected_file = paths.rejected_image(name)
        if before.container.image != container.image:
            raise Conflict(f"another command has just changed {name}", "run this one again")
        has_failed = image.id == read(rejected_file)
        # A rollback makes the image that it leaves the previous one.
        was_rolled_back = before.previous and image.id == before.previous.image_id
        is_unwanted = scheduled and (has_failed or was_rolled_back)
        if image.id == before.container.image_id or is_unwanted:
            return Result(before.container, changed=False, started=False)
        wanted = data.follow_links(before.container, before.container, progress)
        wanted = replace(wanted, started=inventory.is_started(before.container))
        try:
            return _install(before, InstallRequest(wanted), image, None, progress)
        except (health.Unhealthy, one_off.Failed):
            paths.real(rejected_file).write_text(image.id)
            raise


def replace_image(name: str, image: str, progress: Progress, *, watch: bool = False) -> Result:
    """Give a container another image and start it. Its other settings stay."""
    new_image = local_images.obtain_image(image, progress)
    with _changing(progress):
        before = store.get(name)
        wanted = replace(before.container, image=image, started=True)
        wanted = data.follow_links(before.container, wanted, progress)
        return _install(before, InstallRequest(wanted), new_image, None, progress, watch=watch)


def roll_back(name: str, progress: Progress) -> Result:
    """Exchange a container with its previous version. Its links stay."""
    with _changing(progress):
        before = store.get(name)
        # The variables are those of the previous version, or None if they have not changed.
        current, previous, variables, _ = before
        if not previous:
            raise Conflict(f"{name} has no previous version")
        if not (image := local_images.find_image(previous.image_id)):
            raise NotFound(f"the previous image of {name}, {previous.image}, has been removed")
        wanted = replace(previous, links=current.links, started=inventory.is_started(current))
        wanted = data.follow_links(current, wanted, progress, is_rollback=True)
        check_host(wanted)
        identifier = wanted.environment_id
        users = {
            container.name
            for container, *_ in store.records()
            if container.environment_id == identifier
        }
        # If other containers share these variables, they may need one that was added after the
        # previous version. So the old values come back, but no variable is removed.
        if variables is not None and users - {name}:
            variables = {**(store.find_variables(identifier) or {}), **variables}
        request = InstallRequest(wanted, skip_release=True)
        result = _install(before, request, image, variables, progress, is_rollback=True)
        _move_latest(current, wanted)
        return result


def start(
    name: str,
    progress: Progress,
    *,
    restart: bool = False,
    overrides: Collection[Override] = (),
) -> Result:
    """Start a container, or its sockets, now and after every reboot.

    A container that runs already is left alone, unless `restart` is set or its files are outdated.
    """
    with _changing(progress):
        before = store.get(name)
        old = before.container
        new = replace(old, started=True, has_finished=False)
        is_running = bool(network.process_of(name))
        launches = restart or not is_running
        if launches:
            new = data.follow_links(old, new, progress, overrides)
        data.require_disks(new, overrides)
        if new.named_volumes and not is_running:
            _warn_of_volumes(before, new, progress)
        if not old.started and not local_images.find_image(new.image_id):
            raise NotFound(f"the image of {name}, {new.image}, is gone", f"install {name} again")
        if Override.ALLOW_SHARED in overrides or not is_running:
            new = data.admit(new, overrides)
        elif restart:
            # The unit makes this check at each start too. But by then, the running container
            # would have been stopped for nothing.
            data.require_startable(new)
        # Give the container its addresses, unless this only restarts one that has them already.
        if launches and not (is_running and old.has_stable_address):
            new = addressing.attached(new, old, _others(name))
        variables = store.find_variables(new.environment_id) or {}
        # The user may start web before the db that it needs, so a start does not wait for health.
        # The exception is the restart of a socket-activated container. Its connections are diverted
        # meanwhile, and must not come back before it is healthy.
        check_health = restart and new.socket_activated
        record = _with_volumes(before._replace(container=new), before.used_volumes)
        # After a crash, systemd waits a while before it starts the unit again. `Change` takes such
        # a unit as running, so it must be told to restart it now.
        is_down = not (is_running or new.socket_activated)
        has_stale_mounts = data.prepare(new)  # For example, a mounted directory was replaced.
        restart = has_stale_mounts or restart or is_down
        change = Change(
            old, record, variables, progress, restart=restart, check_health=check_health
        )
        started = change.apply()
        return Result(new, changed=started or old != new, started=started)


def _warn_of_volumes(before: Record, new: Container, progress: Progress) -> None:
    existing = inventory.all_volumes()
    removed = guards.removed_volumes(before, new, existing)
    for warning in (*removed, *guards.outdated_volumes(new, existing)):
        progress(f"warning: {warning}")


def stop(name: str, progress: Progress, *, wait: bool = True) -> Container:
    """Stop a container and its sockets, and keep them stopped after a reboot."""
    with _changing(progress), uninterrupted():
        before = store.get(name)
        old = before.container
        new = replace(before.container, started=False)
        running = _running_units(old)
        if network.process_of(canary_name(name)):
            inventory.remove_leftovers([canary_name(name)])
        existing = inventory.all_volumes() if old.named_volumes else []
        # The record of a stopped container must list its used volumes; see `_with_volumes`.
        used = before.used_volumes | old.named_volumes.intersection(existing)
        try:
            _save_without_restart(before._replace(volumes=frozenset(used)), new)
        except OSError as error:
            # Stopping a container may be the way to free a full disk.
            systemd.stop(running, wait=wait)
            message = f"{name} is stopped, but will start at the next boot: {error.strerror}"
            raise ApiError(message, "make room, and stop it again") from error
        with guards.stopping(old, progress):
            systemd.stop(running, wait=wait)
        return new


def mark_finished(name: str, progress: Progress) -> None:
    """Record that a container has done its work, so that a reboot does not run it again."""
    with _changing(progress), uninterrupted():
        before = store.get(name)
        new = replace(before.container, started=False, has_finished=True)
        _save_without_restart(before._replace(volumes=frozenset(before.used_volumes)), new)


def interrupt(name: str, progress: Progress) -> Container:
    """Stop a container and its sockets, but let them start again at the next boot."""
    with store.locked(progress), uninterrupted():
        container = store.get(name).container
        with guards.stopping(container, progress):
            systemd.stop(_running_units(container))
        return container


def _running_units(container: Container) -> list[str]:
    """Return the units to stop with a container: its sockets, proxies, timers and service."""
    return [*sockets.texts(container), *updates.timer_names(container), container.service]


def set_links(name: str, links: tuple[Link, ...], progress: Progress) -> Container:
    """Replace a container's links, without restarting it."""
    with store.locked(progress), uninterrupted():
        before = store.get(name)
        new = replace(before.container, links=links)
        if links and new.settings.network_mode:
            raise Invalid(f"{name} has no network of its own, so it cannot have links")
        if links:
            link_runtime.prepare()
        _save_without_restart(before, new)
        try:
            link_runtime.attach(new.podman_name, links)
        except StrakeError:
            _save_without_restart(before._replace(container=new), before.container)
            raise
        return new


def delete(name: str, progress: Progress, *, volumes: bool = False) -> bool:
    """Stop and remove a container, and return whether it existed. Its record may be damaged.

    The set of variables that is named after the container is deleted too, unless another container
    uses it. With `volumes`, so are the volumes that gear has named after the container. Volumes
    that the user has named always stay. Deleting works even on a full disk.
    """
    with store.locked(progress), uninterrupted():
        path = paths.real(store.record_path(name))
        records = {record.container.name: record for record in store.records()}
        record = records.pop(name, None)
        others = [other.container for other in records.values()]
        files = inventory.files_of(name)
        inventory.remove_leftovers([canary_name(name)])
        with holds.maintained(progress, keeps=[record.container.image_id] if record else ()):
            existed = path.exists() or bool(files)
            if existed:
                with guards.stopping(record.container, progress) if record else nullcontext():
                    inventory.remove(name, files)
                _forget(name, path)
        if record:
            _delete_own_variables(record.container, others)
        if volumes and record:
            for volume in sorted(filterfalse(volume_owner, record.container.named_volumes)):
                progress(f"The named volume {volume} stays")
        if volumes:
            _delete_own_volumes(name, others, progress)
        return existed


def _forget(name: str, record_file: Path) -> None:
    """Call the `DELETE_HOOKS`, and remove the container's record."""
    for module, function in DELETE_HOOKS:
        getattr(import_module(module), function)(name)
    if record_file.exists():
        record_file.unlink()
        sync_directory(record_file.parent)


def _delete_own_variables(container: Container, others: Sequence[Container]) -> None:
    in_use = {other.environment_id for other in others}
    if container.environment_id == container.name and container.name not in in_use:
        paths.real(store.environment_path(container.name)).unlink(missing_ok=True)


def _delete_own_volumes(name: str, others: Sequence[Container], progress: Progress) -> None:
    own = set(inventory.volumes_by_owner().get(name, ()))
    if not own:
        return
    for other in others:
        for volume in sorted(own & other.named_volumes):
            progress(f"warning: the volume {volume} stays, because {other.name} uses it")
            own.remove(volume)
    if own:
        holds.update(progress, without=own)
        podman.run("volume", "rm", *sorted(own))


@contextmanager
def _changing(progress: Progress) -> Iterator[None]:
    """Take the host's lock for a block, and bring the holds up to date afterwards."""
    with store.locked(progress), holds.maintained(progress):
        yield


def _install(
    before: Record | None,
    request: InstallRequest,
    image: local_images.Image,
    variables: Variables | None,
    progress: Progress,
    *,
    watch: bool = False,
    is_rollback: bool = False,
) -> Result:
    """Complete a definition and apply it. If `variables` is None, the stored ones stay."""
    old = before.container if before else None
    name = request.container.name
    if not old and not _is_prepared(name):
        inventory.remove_leftovers([name])
    others = _others(name)
    new = _admitted(before, request, image, others)
    stored = _stored_variables(new, required=variables is None)
    variables = stored if variables is None else variables
    existing = inventory.all_volumes() if new.named_volumes or (old and old.named_volumes) else []
    warnings = [*guards.check_variables(new, stored, variables, others)]
    warnings += _storage_warnings(before, new, existing)
    if not is_rollback:
        warnings += guards.surprises(before, new, image)
    if before and request.container.image_id != new.image_id:  # It is not asked for by its ID.
        warnings += guards.image_left_by_rollback(before, new)
    for warning in warnings:
        progress(f"warning: {warning}")
    is_new_version = not _is_same_definition(old, new) or variables != stored
    record = before._replace(container=new) if before else Record(new)
    if old and is_new_version:
        # The old version becomes the record's previous one, with its variables.
        overwrites = old.environment_id == new.environment_id and variables != stored
        record = Record(new, old, stored if overwrites else None)
    # Suppose that a deployment has replaced version 2 with version 3, and is now undone. The lines
    # above would make the failed version 3 the target of `gear rollback`. So the request of an undo
    # has a `history`, which makes version 1 the previous version again.
    if request.history is not None:
        record = store.with_history(record, request.history)
    record = _with_volumes(record, before.used_volumes if before else ())
    with (
        _cleaning_up(before, new, existing),
        local_images.pinning(image, progress),
        supervisor.undoable(name) if old else nullcontext(),
    ):
        storage.create_volumes(new)
        if request.recreate:
            supervisor.expire(name)
        started = Change(
            old,
            record,
            variables,
            progress,
            restart=data.prepare(new) or request.recreate,
            watch=watch,
            release=is_new_version and bool(new.settings.release) and not request.skip_release,
            no_wait=request.no_wait,
            in_background=request.no_wait,
            timeout=request.timeout,
        ).apply()
    inventory.remove_leftovers([canary_name(name)])
    if request.history:  # The install that is undone may have released the previous image.
        _pin_previous_image(record)
    return Result(new, changed=started or record != before, started=started)


def _stored_variables(container: Container, *, required: bool) -> Variables:
    """Return a container's stored variables. Its own set may be missing even if `required`."""
    stored = store.find_variables(container.environment_id)
    if required and stored is None and container.environment_id != container.name:
        raise environments.unknown(container.environment_id)
    return stored or {}


def _is_same_definition(old: Container | None, new: Container) -> bool:
    """Compare the definitions of two versions. New addresses alone are no difference."""
    old_definition = definition(replace(old, attachments=new.attachments)) if old else None
    return old_definition == definition(new)


def _pin_previous_image(record: Record) -> None:
    if record.previous and local_images.find_image(record.previous.image_id):
        local_images.pin(record.previous.image_id)


def _admitted(
    before: Record | None,
    request: InstallRequest,
    image: local_images.Image,
    others: Sequence[Container],
) -> Container:
    """Return the complete container. Raises Conflict if it may not start on its data."""
    new = _completed(request.container, image, before.container if before else None, others)
    # A request has a `history` only when a failed deployment restores this container.
    is_undo = before and request.history is not None
    if before and is_undo and before.container.settings.networks != new.settings.networks:
        # The container gets back the addresses of the version before the failed one. The other
        # containers that the deployment has not reached still use those addresses.
        new = addressing.attached(new, before.previous or before.container, others)
    data.require_disks(new, request.overrides)
    runs_release_step = bool(new.settings.release) and not request.skip_release
    if new.started or runs_release_step or Override.ALLOW_SHARED in request.overrides:
        return data.admit(new, request.overrides)
    return new


def _storage_warnings(
    before: Record | None, new: Container, existing: Collection[str]
) -> Iterator[str]:
    for source in new.unmapped_sources:
        yield f"{source} cannot be ID-mapped, so its files belong to nobody inside"
    yield from guards.outdated_volumes(new, existing)
    if before:
        filled = filter(storage.has_files, storage.data_directories(before.container))
        yield from guards.dropped_volumes(before.container, new, {*existing, *filled})
    if before and new.started:
        yield from guards.removed_volumes(before, new, existing)


@contextmanager
def _cleaning_up(
    before: Record | None, new: Container, existing: Collection[str]
) -> Iterator[None]:
    """Remove what an install has added, if it is undone."""
    try:
        yield
    except Slow:  # The new version keeps running, so nothing is undone.
        raise
    except BaseException:
        with uninterrupted():
            # A failed version may have left half-initialized data in its new volumes, which would
            # disturb the next attempt. So the new volumes are removed, but only those that gear
            # has named, and only if the record is still the one from before the install.
            created = set(filter(volume_owner, new.named_volumes)).difference(existing)
            if created and store.find(new.name) == before:
                podman.run("volume", "rm", *created, check=False)
            local_images.unpin({new.image_id} - holds.needed_images())
        raise


def _store_login(container: Container, login: str) -> None:
    """Keep a login for a container's scheduled updates, which have no caller who could pass it."""
    if login and container.settings.auto_update:
        with Transaction() as transaction:
            transaction.write(paths.LOGINS / container.name, login)


def _stored_login(name: str) -> str:
    return str(read(paths.LOGINS / name) or "")


def _others(name: str) -> list[Container]:
    return [container for container, *_ in store.records() if container.name != name]


def _with_volumes(record: Record, used: Collection[str]) -> Record:
    """Return a record that remembers the `used` volumes, if one of its two versions mounts them.

    The volumes of a started container count as used anyway, unless it is socket-activated and so
    may never have run. The field `volumes` lists only the others, such as a volume that only the
    previous version mounts.
    """
    mounted = record.container.named_volumes | (record.previous or record.container).named_volumes
    implied = record._replace(volumes=frozenset()).used_volumes
    return record._replace(volumes=frozenset(mounted.intersection(used) - implied))


def _move_latest(old: Container, new: Container) -> None:
    """After a rollback, move the tag `latest` of a local repository back to the image that runs.

    For example, a push has built localhost/app:3f2a9c1b7d4e, tagged it as `latest` too, and
    deployed it. After the rollback, `latest` must not go on naming that image. A tag of 12 hex
    digits marks a version from a push. `old` is the version that the rollback has left, and `new`
    runs now.
    """
    repository = old.image.rpartition(":")[0]
    if repository.startswith("localhost/") and new.image.startswith(f"{repository}:"):
        latest = local_images.find_image(f"{repository}:latest")
        is_pushed = any(re.search(r":[0-9a-f]{12}$", version.image) for version in (old, new))
        if is_pushed and latest and latest.id == old.image_id:
            podman.run("tag", new.image_id, f"{repository}:latest")


def _image_for(request: InstallRequest, progress: Progress) -> local_images.Image:
    """Return the image that a request asks for, and pull it if necessary.

    A request may ask by ID for the container's current or previous image, as an undo does. That
    image has passed the host's signature policy before, so it is not checked again.
    """
    wanted = request.container
    record = store.find(wanted.name)
    known = record.image_ids if record else ()
    if wanted.image_id in known and (own := local_images.find_image(wanted.image_id)):
        return own
    return local_images.obtain_image(
        wanted.image_id or wanted.image, progress, pull=request.pull, login=request.login
    )


def _completed(
    wanted: Container, image: local_images.Image, old: Container | None, others: Sequence[Container]
) -> Container:
    """Return a container with what its image declares, and with its UIDs, ports and addresses."""
    process = wanted.settings
    in_memory = {option.partition(":")[0] for option in process.tmpfs}
    new = replace(
        wanted,
        image_id=image.id,
        image_volumes=tuple(path for path in image.volumes if path not in in_memory),
        image_check=() if process.no_health_check else image.check,
        image_has_check=image.has_check and not process.no_health_check,
        has_controllers=bool(process.memory or process.cpus) and _has_controllers(),
        runtime_directories=storage.runtime_directories(wanted),
        shared_sources=old.shared_sources if old else (),
        peer_names=_peer_names(wanted, others),
        has_finished=wanted.has_finished and not wanted.started,
    )
    checked_volumes(new.mounts)
    new = replace(new, lacks_working_directory=_lacks_working_directory(new))
    new = replace(new, unmapped_sources=_unmapped_sources(new))
    # /etc/subuid and /etc/subgid list the IDs of the host's users, which `assign_uids` must avoid.
    subordinate = "".join(str(read(PurePosixPath(path))) for path in ("/etc/subuid", "/etc/subgid"))
    new = allocation.assign_uids(new, old, others, subordinate)
    new = allocation.assign_ports(new, old, others, network.port_probe(new))
    return addressing.attached(new, old, others)


def _peer_names(container: Container, others: Sequence[Container]) -> tuple[tuple[str, str], ...]:
    """Return (name, `container_name`) for each of a container's peers that has such a name."""
    return tuple(
        (other.name, other.container_name)
        for other in others
        if other.container_name and other.name in container.peers
    )


def _unmapped_sources(container: Container) -> tuple[str, ...]:
    """Return the host's paths that an isolated container mounts, and that cannot be ID-mapped."""
    if not container.isolate:
        return ()
    sources = [volume.source for volume in container.volumes if volume.source.startswith("/")]
    return tuple(filterfalse(can_map_ids, sources))


def _lacks_working_directory(container: Container) -> bool:
    """Return whether neither the image nor a mount has the container's working directory.

    The unit must then provide the directory. A mount provides it if the directory is inside the
    mount, or is one of its parents: a volume at /app/data provides both /app/data/tmp and /app.
    """
    if not container.settings.working_directory:
        return False
    directory = PurePosixPath(normal_path(container.settings.working_directory))
    mounted = [
        *_RUNTIME_MOUNTS,
        *(mount.path for mount in container.mounts),
        *(option.partition(":")[0] for option in container.settings.tmpfs),
    ]
    if any(
        directory.is_relative_to(path) or directory in PurePosixPath(path).parents
        for path in mounted
    ):
        return False
    if ":" in str(directory):  # The unit would use podman's `--volume`, which splits at a colon.
        return False
    return local_images.lacks_path(container.image_id, str(directory))


def _has_controllers() -> bool:
    return {"cpu", "memory"} <= set(str(read(_CONTROLLERS)).split())


def check_host(
    container: Container,
    created: Collection[str] = (),
    peers: Collection[str] = (),
    *,
    overrides: Collection[Override] = (),
) -> None:
    """Check that the host has what a container names, and that its unit is gear's to write.

    Args:
        created: the host's directories that may be missing.
        peers: the containers whose addresses it may take over.
    """
    for port in container.ports:
        if port.address and not network.has_address(port.address):
            raise Invalid(f"this host does not have the address {port.address}")
    guards.check_networks(container)
    installed = store.find(container.name)
    addressing.check(
        container, installed.container if installed else None, _others(container.name), peers
    )
    guards.check_container_name(container, _others(container.name), peers)
    data.require_disks(container, overrides)
    storage.check_volume_options(container)
    for device in (mapping.partition(":")[0] for mapping in container.settings.devices):
        if not paths.real(PurePosixPath(device)).exists():
            raise Invalid(f"the device {device} does not exist on the host")
    _check_slice(container)
    _check_mount_sources(container, created)
    _check_unit_files_are_ours(container)


def _check_slice(container: Container) -> None:
    builtin = [PurePosixPath(file.path).stem for file in HOST_FILES["slices"]]
    if container.slice not in builtin and not has_unit(f"{container.slice}.slice"):
        hint = f"use {', '.join(builtin)}, or write {paths.UNITS}/{container.slice}.slice"
        raise Invalid(f"there is no slice {container.slice}", hint)


def _check_mount_sources(container: Container, created: Collection[str]) -> None:
    for volume in container.volumes:
        place = container.place_of(volume.source)
        is_missing = volume.is_host_path and not paths.real(PurePosixPath(place)).exists()
        if is_missing and storage.has_broken_link(volume.source):
            message = f"{volume.source} has a symbolic link that leads nowhere"
            raise Invalid(message, "mount its disk, or create the link's target")
        if is_missing and volume.source not in created and not disks.was_directory(place):
            hint = "copy it to the host with its files; create it only if it should start empty"
            if storage.is_system_path(volume.source):
                hint = "this system has no such path; remove the mount"
            raise Invalid(f"the volume {volume.source} does not exist on the host", hint)


def _check_unit_files_are_ours(container: Container) -> None:
    own = [paths.UNITS / unit for unit in (container.service, *sockets.texts(container))]
    for path in (*own, paths.QUADLETS / f"{podman_name(container.name)}.container"):
        if (text := read(path)) is not None and syntax.owner_of(str(text)) != container.name:
            raise Conflict(f"{path} exists and is not gear's", "remove it, or choose another name")


def _save_without_restart(before: Record, new: Container) -> None:
    """Write the files and the record for `new`, without starting or stopping anything."""
    variables = store.find_variables(new.environment_id) or {}
    files = units.derive(new, variables)
    if inventory.is_stopped_by_owner(new):  # `docker stop` has disabled the unit, and it stays so.
        files = {
            path: content for path, content in files.items() if path not in service.boot_links(new)
        }
    provided = supervisor.provide()
    with Transaction() as transaction:
        changed = transaction.replace(inventory.files_of(new.name), files)
        record = before._replace(container=new)
        transaction.write(store.record_path(new.name), store.record_text(record))
        if provided or needs_reload(changed):
            systemd.reload()
