"""The work of the boot that needs Python: after a change of the lists, and after an update."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator
from contextlib import suppress

from services.lib.errors import StrakeError
from services.lib.release.version import Version
from services.update.extensions.adopt import adopt
from services.update.extensions.host import RUN, SYSEXT, ExtensionHost
from services.update.extensions.inventory import ExtensionInventory
from services.update.extensions.matching import os_release_of
from services.update.extensions.store import ExtensionStore
from services.update.machine import status


def prepare(host: ExtensionHost) -> frozenset[str]:
    """Adopt copied images, delete disabled builds, and return the extensions to select.

    In the trial boot of a newer release, also note which of the owner's extensions it does not
    load. The agent that installed it may not have checked that.

    Raises:
        StrakeError: a list cannot be read. Nothing was changed.
    """
    store = ExtensionStore(host)
    run = host.path(RUN)
    run.mkdir(parents=True, exist_ok=True)
    inventory = ExtensionInventory.take(host)
    other = _other_release(host, inventory.running)
    try:
        with store.locked():
            inventory = ExtensionInventory.take(host)  # it may have changed before the lock
            store.note_selects(inventory.running)
            if inventory.copies:
                for message in adopt(inventory, other):
                    print(message, file=sys.stderr)
                    (run / "adopted").touch()  # It makes select-extensions start the download unit.
            store.retain_names(inventory.managed)
    except OSError as error:
        # For the journal, <3> marks an error and <4> a warning.
        print(f"<3>the extensions cannot be rearranged: {error}", file=sys.stderr)
    for note in inventory.lists.notes:
        print(f"<4>{note}", file=sys.stderr)
    lost: Iterable[str] = ()
    if other and other < inventory.running and host.is_boot_counted():
        lost = _lost(inventory, other)
    # check-extensions fails the health check if this file is not empty.
    (run / "lost").write_text("".join(f"{line}\n" for line in lost))
    return inventory.managed


def _lost(inventory: ExtensionInventory, previous: Version) -> Iterator[str]:
    """Describe each of the owner's extensions that loaded under `previous` but not now.

    If `previous` did not load its extensions from the store, unreadable images are reported too,
    because one of them may be its Docker Engine.
    """
    for loss in inventory.losses(os_release_of(previous, inventory.system), inventory.system):
        yield f"Extension {loss.image.path} does not load under this release: {loss.why}"
    for image in inventory.own:
        if (
            image.release is None
            and image.kind is SYSEXT
            and not ExtensionStore(inventory.host).selects(previous)
        ):
            yield f"Extension {image.path} cannot be read: repair or remove it"


def _other_release(host: ExtensionHost, running: Version) -> Version | None:
    """Return the release in the other slot according to the history. /boot is not mounted yet."""
    with suppress(StrakeError):
        if history := status.load(host.path(str(status.STATE))).history:
            last = history[-1]
            if running in (last.version, last.previous):
                return last.previous if last.version == running else last.version
    return None
