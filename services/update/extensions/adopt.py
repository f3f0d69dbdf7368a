"""Take over published builds that were copied into systemd's directories by hand.

Such an extension becomes enabled. Its image moves into the store, as the build of the running
release or of the release in the other slot. Between any two steps, a release that does not know
the store still finds the image that it had.

A *build* is a system extension's image for one release. The *store* keeps the builds by release.
A *fallback link* in /var/lib/extensions leads a release that does not know the store to its build.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress

from services.lib import files
from services.lib.release.version import Version
from services.update.extensions import lists
from services.update.extensions.images import Image
from services.update.extensions.inventory import ExtensionInventory, copied_extension
from services.update.extensions.store import ExtensionStore


def adopt(inventory: ExtensionInventory, other: Version | None) -> Iterator[str]:
    """Adopt the inventory's copies, and yield a message for each. Raises OSError.

    Args:
        other: the release in the other slot, if it is known.
    """
    host = inventory.host
    running = inventory.running
    store = ExtensionStore(host)
    for image in sorted(inventory.copies, key=_level, reverse=True):
        name = copied_extension(host, image)
        if name not in inventory.managed or store.owns(image.path):
            continue
        if name not in lists.load(host).enabled:
            lists.add(host, name, lists.ADOPTED)
        versions = _releases(_level(image), inventory, other)
        lacking = [version for version in versions if not store.has(version, name)]
        _keep(store, image, name, lacking)
        _replace(store, image, name, fallback=other if other in versions else None)
        yield f"adopted {image.path} as the extension {name} of {' and '.join(map(str, versions))}"
    if other is not None:
        store.link_fallbacks(inventory.managed, running, other)


def _releases(level: int, inventory: ExtensionInventory, other: Version | None) -> list[Version]:
    """Return the releases in the two slots that load a build with this SYSEXT_LEVEL.

    If neither does, return the first release of that level: 400.0.0 for the level 400.
    """
    releases = [other] if other is not None and other.build == level else []
    if str(level) == inventory.system.get("SYSEXT_LEVEL"):
        releases.append(inventory.running)
    return releases or [Version(level, 0, 0)]


def _keep(store: ExtensionStore, image: Image, name: str, versions: list[Version]) -> None:
    """Put an image into the store. The target of a link stays the owner's, so it is copied."""
    source = image.content
    copy = image.path.is_symlink()
    for version in versions:
        store.put(source, version, name, copy=copy)
        # Any further release takes the image from the store, without another copy.
        source = store.file(version, name)
        copy = False
        # The agent has no capabilities, and could not read the private file of another user.
        os.chown(source, os.geteuid(), os.getegid())
        source.chmod(0o644)


def _replace(store: ExtensionStore, image: Image, name: str, fallback: Version | None) -> None:
    """Remove the copy, and leave a fallback link to the build of `fallback` in its place."""
    link = store.fallback_link(name)
    path = image.path
    if fallback is not None:
        # The copy first takes the link's name, because systemd would merge an image with two names
        # twice. The rename fails for a copy in /etc, which is another file system.
        with suppress(OSError):
            if not os.path.lexists(link):
                path = path.rename(link)
        store.link_fallback(name, fallback)
    if not store.owns(path):
        path.unlink()
        files.sync_directory(path.parent)


def _level(image: Image) -> int:
    return int(image.release.fields["SYSEXT_LEVEL"]) if image.release else 0
