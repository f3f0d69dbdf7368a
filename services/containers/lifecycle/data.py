"""Checks a container's data on this host before the container starts.

This module collects the facts, and `model.data_rules` judges them. A start is refused in these
cases, unless the user overrides it:

- The disk of one of its directories is not mounted (`--allow-empty`).
- A *second server* writes to its data: another copy of the same program, such as a PostgreSQL that
  Docker Compose still runs on the same directory (`--allow-shared`).
- A symbolic link now leads to an empty directory (`--allow-empty`), or to an outdated copy.

A *place* is the directory to which a mounted path leads through symbolic links. A deployment's
container mounts the place that gear has last checked. For example, the user changes the link
/srv/db from /mnt/a to /mnt/b. A reboot still mounts /mnt/a. `gear restart` compares both places,
and moves to /mnt/b unless that would lose the data.

A *server directory* is a mount that the image declares as a volume, or a known database's path.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from pathlib import PurePosixPath
from typing import Any

from services.containers.api.messages import Progress
from services.containers.host import disks, paths, storage, writers
from services.containers.host.writers import Writer
from services.containers.lifecycle import deployments, store
from services.containers.model import data_rules
from services.containers.model.container import Container, Volume
from services.containers.model.data_rules import Contents, Facts, Override, Verdict
from services.containers.model.names import PREFIX

_TEMPORARY = ("gear-run-", "gear-release-")
"""The prefixes of the temporary containers of `gear run` and of release steps."""


def require_disks(
    container: Container, overrides: Collection[Override] = (), *, command: str = ""
) -> None:
    """Raise Conflict if the disk of one of a container's directories is not mounted."""
    for facts in _disk_facts(container):
        data_rules.enforce(facts, overrides, command=command)


def require_startable(container: Container) -> None:
    """Raise Conflict if an installed container must wait. Its unit asks this at each start."""
    for facts in _start_facts(container):
        data_rules.enforce(facts, command=f"gear start {container.name}")


def admit(
    new: Container, overrides: Collection[Override], peers: Collection[str] = ()
) -> Container:
    """Check that no second server writes to a container's data. Raises Conflict.

    With `--allow-shared`, second servers are accepted. They are added to the returned
    container's `shared_sources`, so that later starts need no flag.

    Args:
        peers: containers with which it may share data, besides those of its deployment.
    """
    installed = {container.podman_name: container for container, *_ in store.records()}
    old = next((other for other in installed.values() if other.name == new.name), None)
    new = replace(new, shared_sources=old.shared_sources if old else ())
    mounts_in_use = old.mounts if old and old.started else ()
    related = {new.name, *peers, *deployments.peers_of(new.name)}
    allowed = set(new.shared_sources)
    related_podman_names = {name for name, other in installed.items() if other.name in related}
    for mount, writer in _second_servers(new, with_stopped=True):
        if writer.name in related_podman_names:
            continue
        other = installed.get(writer.name)
        if other and _may_share(new, other, mount, mounts_in_use):
            continue
        name = other.name if other else writer.name
        data_rules.enforce(_writer_facts(new, mount, writer, name), overrides)
        allowed.add(_allowance(mount, writer))
    return replace(new, shared_sources=tuple(sorted(allowed)))


def _may_share(
    new: Container, other: Container, mount: Volume, mounts_in_use: Collection[Volume]
) -> bool:
    """Return whether a container needs no flag to write where another of gear's containers does.

    That is so in three cases:

    - The user has started the other container with --allow-shared beside this one.
    - This container is started with the same mount already, so nothing gets worse.
    - The mount is no server directory. Two replicas may well share their uploads.
    """
    is_allowed_by_other = f"{mount.source}:{new.podman_name}" in other.shared_sources
    return is_allowed_by_other or mount in mounts_in_use or not new.is_server_directory(mount)


def prepare(container: Container) -> bool:
    """Make a container's deleted directories again, as Docker does, and remember their disks.

    Returns whether a running container needs a restart to see the right files. That is so if a
    mounted path has been replaced, as by `git pull`, if this function has made it again, or if its
    disk is not mounted any more.
    """
    has_changed = bool(storage.replaced(container))
    for mount in storage.directories(container):
        has_changed |= disks.is_unmounted(mount.source)
        place = PurePosixPath(storage.real_path(mount.source))
        if not paths.real(place).exists() and disks.was_directory(mount.source):
            paths.make_directory(place)
            has_changed = True
        disks.remember(mount.source)
    return has_changed


def follow_links(
    old: Container,
    new: Container,
    progress: Progress,
    overrides: Collection[Override] = (),
    *,
    is_rollback: bool = False,
) -> Container:
    """Return `new` with the places to which its paths lead now. Raises Conflict.

    If a writable mount gets another place than in `old`, the two places are compared, and an empty
    or outdated one is refused. In a rollback, the new place is always treated as one that the data
    has moved away from, so it is refused if it is older.

    Only the containers of a deployment have stored places. Any other container mounts its paths as
    they are.
    """
    if not (new.volumes and deployments.peers_of(new.name)):
        return replace(new, data_places=())
    places = {source: storage.resolved(source) for source in storage.data_directories(new)}
    new = replace(new, data_places=tuple(places.items()))
    # `resolved_mounts` are the mounts with each source replaced by its place.
    old_places = {mount.path: mount.source for mount in old.resolved_mounts}
    for path, place, read_only in new.resolved_mounts:
        if not read_only and old_places.get(path, place) != place:
            facts = Facts(
                container=new.name,
                place=place,
                contents=storage.contents(place),
                earlier_place=old_places[path],
                earlier_contents=storage.contents(old_places[path]),
                is_left_behind=is_rollback or deployments.is_left_behind(place),
            )
            for warning in data_rules.enforce(facts, overrides, command="gear deploy"):
                progress(f"warning: {warning}")
    return new


def warnings(container: Container) -> Iterator[str]:
    """Say what would keep a container from starting, also at boot, and which mounts are stale."""
    name = container.name
    for verdict, reason in map(data_rules.judge, _start_facts(container)):
        if verdict is not Verdict.FINE:
            flag = data_rules.OVERRIDES[verdict].flag
            yield f"{reason}; that also holds at boot, unless you use `gear start {name} {flag}`"
    for source in storage.replaced(container):
        yield f"{source} has been replaced, but {name} has the old one until it is restarted"
    for source, place in storage.relinked(container).items():
        yield f"{source} leads elsewhere now, but {name} uses {place} until it is deployed again"


def describe(container: Container) -> dict[str, Any]:
    """Return where each of a container's mounts leads, and who else writes there, by source."""
    relinked = storage.relinked(container)
    shared = _other_writers(container)
    by_source: dict[str, Any] = {source: {"SharedWith": names} for source, names in shared.items()}
    for mount, placed in zip(container.mounts, container.resolved_mounts, strict=True):
        if placed in storage.directories(container):
            by_source.setdefault(mount.source, {}).update(
                Place=storage.real_path(placed.source),
                IsRelinked=mount.source in relinked,
                IsUnmounted=disks.is_unmounted(placed.source),
                Loss=storage.loss(placed.source),
            )
    return by_source


def _other_writers(container: Container) -> dict[str, list[str]]:
    """Return the containers outside a container's deployment that write to its data, by source."""
    related = {container.name, *deployments.peers_of(container.name)}
    installed = {other.podman_name: other for other, *_ in store.records()}
    places = _places(container, container.mounts)
    all_writers = [
        writer
        for writer in writers.find(places, with_stopped=True)
        if writer.is_container and not _is_gears(writer, installed)
    ]
    for other in installed.values():
        if other.name not in related:
            all_writers += _overlapping_writes(other, places)
    shared: dict[str, set[str]] = {}
    for writer in all_writers:
        mount = places[writer.directory]
        # A container such as a backup tool may mount all of /var. It is not listed as a writer of
        # each volume and server directory below that.
        is_volume_or_server_data = not mount.is_host_path or container.is_server_directory(mount)
        if not (writer.is_above and is_volume_or_server_data):
            shared.setdefault(mount.source, set()).add(writer.name)
    return {source: sorted(names) for source, names in shared.items()}


def _overlapping_writes(other: Container, places: Mapping[str, Volume]) -> Iterator[Writer]:
    for source, mount in _places(other, other.mounts).items():
        if not mount.read_only:
            yield from writers.overlapping(places, source, Writer("", other.name))


def _disk_facts(container: Container) -> Iterator[Facts]:
    for mount in storage.directories(container):
        contents = Contents(is_unmounted=disks.is_unmounted(mount.source))
        yield Facts(container=container.name, place=mount.source, contents=contents)


def _start_facts(container: Container) -> Iterator[Facts]:
    """Yield the facts that are checked at every start.

    gear's own containers do not count as second servers here, because `admit` has judged them.
    """
    yield from _disk_facts(container)
    for mount, writer in _second_servers(container, with_stopped=False):
        if not _is_gears(writer, {other.podman_name for other, *_ in store.records()}):
            yield _writer_facts(container, mount, writer, writer.name)


def _is_gears(writer: Writer, installed: Collection[str]) -> bool:
    """Return whether a writer is one of gear's containers, including the temporary ones.

    `installed` has the podman names of those with a record. A container that is being installed has
    no record yet, and is recognized by its unit file.
    """
    has_unit = paths.real(paths.DEFINITIONS / f"{writer.name}.sh").exists()
    is_new = writer.name.startswith(PREFIX) and has_unit
    return is_new or writer.name in installed or writer.name.startswith(_TEMPORARY)


def _second_servers(container: Container, *, with_stopped: bool) -> Iterator[tuple[Volume, Writer]]:
    """Yield each second server that is not allowed yet, with the mount that it writes to.

    `with_stopped` includes the stopped containers that Docker or podman starts at the next boot.
    """
    places = _places(container, [mount for mount in container.mounts if not mount.read_only])
    for writer in writers.find(places, with_stopped=with_stopped):
        mount = places[writer.directory]
        # `servers_of` gives the kinds of server that an image may be. For example, the images
        # postgres and postgis have a kind in common, because they use the same files.
        ours = data_rules.servers_of(container.image, mount.path)
        theirs = data_rules.servers_of(writer.image or writer.program, writer.path)
        # `is_exact` means that the writer mounts this very directory. One that mounts a parent or a
        # subdirectory is a second server only if the mount is a server directory.
        is_same_data = writer.is_exact or container.is_server_directory(mount)
        # Earlier releases stored some allowed writers by their image, as `SOURCE:image NAME`.
        allowances = {
            _allowance(mount, writer),
            *(f"{mount.source}:image {name}" for name in theirs),
        }
        is_allowed = not allowances.isdisjoint(container.shared_sources)
        is_same_server = bool(ours & theirs)
        is_one_off = writer.name.startswith(_TEMPORARY)
        if is_same_server and is_same_data and not (is_allowed or is_one_off):
            yield mount, writer


def _places(container: Container, mounts: Collection[Volume]) -> Mapping[str, Volume]:
    """Return mounts by the directory of the host that has their files, if there is one."""
    return {
        str(path): mount
        for mount in mounts
        if (path := storage.locate(container.place_of(mount.source)))
    }


def _allowance(mount: Volume, writer: Writer) -> str:
    """Return the entry of `shared_sources` for an allowed writer, such as `/srv/db:shop-db-1`.

    A process gets a new ID at each run. So `the process 412 (postgres)` is stored as `(postgres)`.
    """
    return f"{mount.source}:{re.sub('^the process [0-9]+ ', '', writer.name)}"


def _writer_facts(container: Container, mount: Volume, writer: Writer, name: str) -> Facts:
    verb = "also writes" if writer.is_running else "starts at the next boot, and then writes"
    return Facts(container=container.name, place=mount.source, second_server=f"{name} {verb}")
