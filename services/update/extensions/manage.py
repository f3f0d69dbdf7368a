"""Enable and disable extensions, and download the enabled ones outside of an update.

An extension is a systemd-sysext image, of which each release publishes its own *build*. A machine
has two slots for releases: one runs, and the other is *staged* if it boots next.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack
from dataclasses import dataclass

from services.lib import trust
from services.lib.errors import StrakeError
from services.lib.release.version import Version
from services.update.errors import NotOfferedError
from services.update.extensions import lists
from services.update.extensions.activate import activate
from services.update.extensions.fetch import Fetcher
from services.update.extensions.follow import locked_inventory
from services.update.extensions.host import SYSEXT, ExtensionError, ExtensionHost
from services.update.extensions.inventory import ExtensionInventory, copied_extension
from services.update.extensions.store import ExtensionStore

Connect = Callable[[], AbstractContextManager[tuple[trust.Session, str]]]
"""Opens a session with the machine's repository, and yields it with the followed channel."""


@dataclass(frozen=True, slots=True)
class Change:
    """The result of `enable` or `disable`. `notes` are warnings for the user."""

    name: str
    changed: bool
    fetched: int = 0
    notes: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class OtherSlot:
    """The release in the other slot, if there is one, and whether it boots next."""

    version: Version | None = None
    staged: bool = False


def enable(
    host: ExtensionHost,
    name: str,
    connect: Connect,
    other_slot: Callable[[], OtherSlot],
    progress: Callable[[float], None] = lambda _: None,
) -> Change:
    """Download an extension for the releases in both slots, enable it and load it.

    Raises:
        StrakeError: it is not available for the running or the staged release, and nothing was
            enabled. Or it is enabled, but systemd did not load it.
    """
    name = lists.canonical(name)
    store = ExtensionStore(host)
    if name in lists.BUILT_IN - lists.published(host):
        return Change(
            name, changed=False, notes=(f"{name} is part of the OS, and needs no extension",)
        )
    notes = []
    fetched = 0
    replaced = False
    with locked_inventory(host, adopt=True) as inventory, ExitStack() as stack:
        _refuse_own(inventory, name, "remove it first")
        changed = name not in inventory.managed or not host.is_loaded(name)
        other = other_slot()
        running = inventory.running
        try:
            fetcher = Fetcher(store, *stack.enter_context(connect()))
            _require_published(fetcher, running, name)
            if other.version is not None and other.staged:
                _require_published(fetcher, other.version, name, staged=True)
            replaced = fetcher.fetch(running, name, progress)
            notes += _fetch_other(fetcher, other, name, progress)
            fetched = fetcher.fetched
        except StrakeError as error:
            # An extension that is enabled and downloaded already is loaded in spite of the error.
            if name not in inventory.managed or not store.has(running, name):
                raise
            notes.append(f"using the build that is on this machine: {error.message}")
        lists.add(host, name)
        if other.version is not None:
            store.link_fallbacks({name}, running, other.version)
    activate(host, replaced=replaced)
    if _lacks_modules(host, name):
        notes.append("not all kernel modules can be loaded; see why: strakectl health")
    return Change(name, changed or replaced, fetched, tuple(notes))


def _lacks_modules(host: ExtensionHost, name: str) -> bool:
    """Return whether an extension has kernel modules, and some module was not loaded.

    /usr/lib/strake/load-kernel-modules, which only some images have, records failures as files.
    """
    if not host.path(f"/usr/lib/strake/kernel-modules/extension-{name}").exists():
        return False
    results = host.path("/run/strake/kernel-modules")
    return not results.exists() or any(path.is_file() for path in results.rglob("*"))


def disable(host: ExtensionHost, name: str) -> Change:
    """Disable an extension, unload it and delete its builds. Its data stays.

    Raises:
        StrakeError: there is no such published extension, or systemd did not unload it.
    """
    name = lists.canonical(name)
    with locked_inventory(host, adopt=True) as inventory:
        changed = name in inventory.managed or name in inventory.lists.enabled
        if not changed:
            _refuse_own(
                inventory, name, "remove it, and run `sudo systemctl restart systemd-sysext`"
            )
            if name not in lists.published(host) | inventory.lists.disabled:
                raise ExtensionError(
                    f"there is no extension {name}",
                    "see the names",
                    command="strakectl extension list",
                )
        lists.remove(host, name)
    activate(host)
    if name in inventory.managed and host.is_loaded(name):
        raise ExtensionError(
            f"the extension {name} is disabled, but systemd did not unload it",
            "reboot, or check the log",
            command="journalctl -b -u systemd-sysext",
        )
    return Change(name, changed)


def sync(host: ExtensionHost, connect: Connect) -> None:
    """Download the running release's builds of the enabled extensions, and load what is there.

    Raises:
        StrakeError: an enabled extension is not loaded.
    """
    store = ExtensionStore(host)
    replaced = False
    errors = []
    with locked_inventory(host, adopt=True) as inventory, ExitStack() as stack:
        running = inventory.running
        fetcher = None
        for name in sorted(inventory.managed):
            # The store notes "sha256" for a build that matches the signed metadata, and "absent"
            # for an extension that the release does not publish.
            verified = store.has(running, name) and store.has(running, name, "sha256")
            if verified or store.has(running, name, "absent"):
                continue
            try:
                fetcher = fetcher or Fetcher(store, *stack.enter_context(connect()))
                # That the release lacks the extension is only noted, unless the machine has a
                # build of it for some release. Then `_require_published` makes it an error.
                if name not in fetcher.published(running) and not store.versions(name):
                    store.note(running, name, "absent")
                    continue
                _require_published(fetcher, running, name)
                replaced |= fetcher.fetch(running, name)
            except StrakeError as error:
                errors.append((name, error))
    activate(host, replaced=replaced)
    for name, failure in errors:  # a failed download does not matter if a local build has loaded
        if not host.is_loaded(name):
            raise failure


def _refuse_own(inventory: ExtensionInventory, name: str, advice: str) -> None:
    """Raise ExtensionError if one of the owner's images has this name and is no published build."""
    for image in inventory.own:
        has_name = image.kind is SYSEXT and image.name == name
        if has_name and copied_extension(inventory.host, image) != name:
            raise ExtensionError(f"{image.path} is not a published extension", advice)


def _require_published(
    fetcher: Fetcher, version: Version, name: str, *, staged: bool = False
) -> None:
    published = fetcher.published(version)
    if name not in published and staged:
        raise NotOfferedError(
            f"{version} boots next, and does not publish the extension {name}",
            "cancel that first",
            command="sudo update_engine_client -reset_status",
        )
    if name not in published:
        raise NotOfferedError(
            f"{version} does not publish an extension {name}",
            f"it publishes: {', '.join(sorted(published)) or 'none'}",
        )


def _fetch_other(
    fetcher: Fetcher, other: OtherSlot, name: str, progress: Callable[[float], None]
) -> list[str]:
    """Download the build for the other slot. Unless it is staged, a failure is only a warning."""
    try:
        if other.version is not None:
            _require_published(fetcher, other.version, name)
            fetcher.fetch(other.version, name, progress)
    except StrakeError as error:
        if other.staged:
            raise
        return [f"a rollback to {other.version} would lack {name}: {error.message}"]
    return []
