"""Find what an interrupted change or a manual edit has left, and put it right.

The records are the truth. Removing what nothing uses is always safe. A repair may stop or restart a
container, so it must be asked for. Neither removes a volume.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from importlib import import_module
from pathlib import PurePosixPath
from typing import NamedTuple

from services.containers import units
from services.containers.api.messages import Progress
from services.containers.host import local_images, paths, supervisor, systemd
from services.containers.lifecycle import holds, inventory, one_off, operations, store
from services.containers.lifecycle.change import is_quadlet, is_unfinished
from services.containers.lifecycle.store import Record
from services.containers.lifecycle.transaction import BACKUP_SUFFIX, Transaction, read
from services.containers.model.container import Container
from services.containers.units import sockets
from services.lib.errors import StrakeError

CLEAN_HOOKS: Sequence[tuple[str, str]] = (
    ("services.containers.build.routes", "findings"),
    ("services.containers.repositories.routes", "findings"),
    ("services.containers.ssh.routes", "findings"),
)
"""More modules and functions that return findings. They take no arguments and change nothing."""


class Finding(NamedTuple):
    problem: str
    fix: Callable[[], object] | None = None
    """None if only the owner can decide what to do."""
    needs_repair: bool = False
    """Whether the fix is made only with `--repair`."""


def clean(progress: Progress, *, dry_run: bool, repair: bool) -> list[dict[str, str]]:
    """Return each problem with its outcome: fixed, fixable, needs-repair, manual or failed."""
    results = []
    with store.locked(progress):
        for problem, fix, needs_repair in _findings(progress):
            result = {"Problem": problem, "Outcome": "fixed"}
            if not fix:
                result["Outcome"] = "manual"
            elif needs_repair and not repair:
                result["Outcome"] = "needs-repair"
            elif dry_run:
                result["Outcome"] = "fixable"
            else:
                try:
                    fix()
                except (StrakeError, OSError) as error:
                    result |= {"Outcome": "failed", "Reason": getattr(error, "message", str(error))}
            results.append(result)
        if not dry_run:
            holds.update(progress)
    return results


def _findings(progress: Progress) -> Iterator[Finding]:
    yield from _temporary_files()
    for name in one_off.abandoned():
        problem = f"the container {name} is left from a `gear run` that was killed"
        yield Finding(problem, partial(one_off.remove_abandoned, name), needs_repair=True)
    names = store.names()
    derived = inventory.files_by_owner()
    for name, files in derived.items():
        if name not in names:
            problem = f"the container {name} has files but no record"
            yield Finding(problem, partial(inventory.remove, name, files), needs_repair=True)
    pinned = local_images.pinned_images()
    for name in names:
        try:
            yield from _check(store.get(name), derived.get(name, []), pinned, progress)
        except StrakeError as error:
            yield Finding(f"{error.message}; {error.hint}")
    for name in supervisor.abandoned():
        problem = f"an unfinished change has kept the former container of {name}"
        yield Finding(problem, partial(supervisor.settle, [name]), needs_repair=True)
    yield from _unused_images_and_volumes(names, pinned)
    for module, function in CLEAN_HOOKS:
        yield from getattr(import_module(module), function)()


def _unused_images_and_volumes(names: Sequence[str], pinned: set[str]) -> Iterator[Finding]:
    records = store.records()
    are_all_readable = len(records) == len(names)
    if are_all_readable:  # Otherwise, a damaged record may need any of the images.
        for image_id in sorted(pinned - holds.needed_images()):
            problem = f"the image {image_id[:12]} is pinned, but no container needs it"
            yield Finding(problem, partial(local_images.unpin, [image_id]))
    mounted = {mount.source for record in records for mount in record.container.mounts}
    for name, volumes in inventory.volumes_by_owner().items():
        if name not in names and not mounted.intersection(volumes):
            yield Finding(
                f"the deleted container {name} has left volumes; "
                f"to remove their data: gear delete --volumes {name}"
            )


def _temporary_files() -> Iterator[Finding]:
    patterns = dict.fromkeys((*inventory.UNIT_DIRECTORIES, inventory.ENABLED_SOCKETS), ".ctr-*")
    patterns |= dict.fromkeys((paths.RECORDS, paths.ENVIRONMENTS, paths.VARIABLE_FILES), ".*")
    for directory, pattern in patterns.items():
        for path in inventory.listed(directory, pattern):
            # An atomic write goes through a temporary file whose suffix has 12 random hex digits.
            if path.suffix == BACKUP_SUFFIX or re.fullmatch(r"\.[0-9a-f]{12}", path.suffix):
                yield Finding(f"{path} is left from an unfinished change", paths.real(path).unlink)


def _check(
    record: Record, present: list[PurePosixPath], pinned: set[str], progress: Progress
) -> Iterator[Finding]:
    container = record.container
    name = container.name
    image_id = container.image_id
    if image_id not in pinned:
        if not local_images.find_image(image_id):
            yield Finding(f"the image of {name}, {container.image}, is gone; install {name} again")
            return
        yield Finding(f"the image of {name} is not pinned", partial(local_images.pin, image_id))
    used = record.used_volumes & container.named_volumes
    if used:
        for volume in sorted(used.difference(inventory.all_volumes())):
            yield Finding(f"the volume {volume} of {name} is gone; bring it back with gear restore")
    # `docker stop` disables the unit, so its files then differ from the record on purpose.
    if inventory.is_stopped_by_owner(container):
        return
    variables = store.find_variables(container.environment_id) or {}
    files = units.derive(container, variables)
    if is_quadlet(name):
        differs = is_unfinished(container, variables)
    else:
        differs = {path: read(path) for path in present} != files
    if differs:
        rewrite = partial(_rewrite, container, present, files, progress)
        yield Finding(f"the files of {name} differ from its record", rewrite, needs_repair=True)
        return
    expected = sockets.socket_names(container) or [container.service]
    restarts = container.settings.restart == "always" or container.socket_activated
    if container.started and restarts and systemd.running(expected) != expected:
        start = partial(_start, name, progress)
        yield Finding(f"{name} should run, but does not", start, needs_repair=True)


def _rewrite(
    container: Container, present: list[PurePosixPath], files: units.Files, progress: Progress
) -> None:
    supervisor.provide()
    with Transaction() as transaction:
        transaction.replace(present, files)
    systemd.stop([*inventory.unit_names(present), container.service])
    if container.started:
        _start(container.name, progress)
    else:
        systemd.reload()
        supervisor.create([container.name])


def _start(name: str, progress: Progress) -> None:
    systemd.reload()
    operations.start(name, progress)
