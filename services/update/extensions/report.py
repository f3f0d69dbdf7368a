"""The state of the extensions, for `strakectl extension list` and `strakectl status`."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import asdict, dataclass

from services.lib import files
from services.lib.errors import StrakeError
from services.update.extensions import lists
from services.update.extensions.host import RUN, SYSEXT, ExtensionHost
from services.update.extensions.images import Image
from services.update.extensions.inventory import ExtensionInventory
from services.update.extensions.matching import mismatch
from services.update.extensions.store import ExtensionStore

_ERROR = f"{RUN}/error.json"


@dataclass(frozen=True, slots=True)
class Entry:
    """One extension. These are the keys of its JSON object.

    Attributes:
        source: `release` for a published extension, `local` for one of the owner's, and `image`
            for a name whose programs are part of the OS.
        versions: the releases whose builds are on this machine.
        problem: why an enabled extension is not loaded.
    """

    name: str
    kind: str
    source: str
    enabled: bool
    loaded: bool
    versions: tuple[str, ...] = ()
    path: str | None = None
    problem: str | None = None
    hint: str | None = None

    @property
    def state(self) -> str:
        """The state in words."""
        if self.loaded:
            return "loaded"
        return "not loaded" if self.enabled else "disabled"


@dataclass(frozen=True, slots=True)
class Report:
    """All extensions that the machine knows. `notes` are warnings about the lists."""

    entries: tuple[Entry, ...] = ()
    notes: tuple[str, ...] = ()

    def as_json(self) -> list[dict[str, object]]:
        """Return an object for each extension."""
        return [{**asdict(entry), "state": entry.state} for entry in self.entries]

    def lines(self) -> Iterator[tuple[str, str]]:
        """Yield the labels and texts for `strakectl status`."""
        if loaded := [entry.name for entry in self.entries if entry.loaded]:
            yield "extensions", ", ".join(loaded)
        yield from self.problems()

    def problems(self) -> Iterator[tuple[str, str]]:
        """Yield an error and a hint for each extension that should be loaded and is not."""
        for entry in self.entries:
            if entry.problem:
                yield "error", f"the extension {entry.name} is not loaded: {entry.problem}"
            if entry.hint:
                yield "hint", entry.hint


def read(host: ExtensionHost | None = None, *, scan: bool = False) -> Report:
    """Describe the machine's extensions. A file that cannot be read becomes a note."""
    host = host or ExtensionHost()
    try:
        inventory = ExtensionInventory.take(host, scan=scan)
        names = lists.published(host) | inventory.managed | inventory.lists.enabled.keys()
        overridden = {image.name for image in inventory.own if image.kind is SYSEXT}
        entries = [_published(inventory, name) for name in sorted(names - overridden)]
        entries += [_own(inventory, image) for image in inventory.own]
    except (StrakeError, OSError) as error:
        return Report(notes=(f"the extensions cannot be listed: {error}",))
    notes = [
        f"{image.path} takes the place of the enabled extension {image.name}"
        for image in inventory.own
        if image.kind is SYSEXT and image.name in inventory.lists.enabled
    ]
    return Report(tuple(entries), (*inventory.lists.notes, *notes))


def record_error(host: ExtensionHost, error: StrakeError | None) -> None:
    """Keep the reason why the last download failed until the next boot, or clear it."""
    path = host.path(_ERROR)
    if error is None:
        path.unlink(missing_ok=True)
        return
    path.parent.mkdir(parents=True, exist_ok=True)
    files.write(path, json.dumps([error.message, error.hint]).encode(), mode=0o644)


def last_error(host: ExtensionHost) -> StrakeError | None:
    """Return the error that `record_error` kept."""
    text = host.text(_ERROR)
    return StrakeError(*json.loads(text)) if text else None


def _published(inventory: ExtensionInventory, name: str) -> Entry:
    host = inventory.host
    store = ExtensionStore(inventory.host)
    if name in lists.BUILT_IN - lists.published(host):
        return Entry(name, SYSEXT.name, "image", enabled=True, loaded=True)
    enabled = name in inventory.managed
    # `is_loaded` is also true for an image with another file name, which counts only if enabled.
    loaded = host.is_loaded(name) and (enabled or name in host.merged())
    problem, hint = _why_not_loaded(inventory, name) if enabled and not loaded else (None, None)
    versions = tuple(map(str, store.versions(name)))
    path = str(store.file(inventory.running, name)) if store.has(inventory.running, name) else None
    return Entry(
        name, SYSEXT.name, "release", enabled, loaded, versions, path, problem, hint or None
    )


def _why_not_loaded(inventory: ExtensionInventory, name: str) -> tuple[str, str]:
    store = ExtensionStore(inventory.host)
    running = inventory.running
    enable = f"sudo strakectl extension enable {name}"
    if store.has(running, name):
        return (
            inventory.why_not_merged(),
            f"see `journalctl -b -u systemd-sysext`, or run: {enable}",
        )
    if store.has(running, name, "absent"):
        where = inventory.lists.enabled.get(name, lists.OWN)
        return f"{running} does not publish it", f"remove it from {where}"
    if error := last_error(inventory.host):
        return error.message, error.hint
    return f"its build for {running} is not downloaded yet", f"download it now: {enable}"


def _own(inventory: ExtensionInventory, image: Image) -> Entry:
    host = inventory.host
    kind = image.kind
    loaded = image.name in host.merged(kind)
    # An empty directory only masks an image of the same name.
    is_mask = image.is_directory and not any(image.content.glob("*"))
    enabled = loaded or (host.merges_at_boot(kind) and not is_mask)
    problem = hint = None
    if enabled and not loaded and not _has_loaded_sibling(inventory, image):
        problem = mismatch(image.release.fields, inventory.system, kind) if image.release else ""
        if not problem:
            problem = "systemd has not merged it"
            hint = f"merge it, or see why that fails: sudo systemd-{kind.name} refresh"
    path = str(image.path)
    return Entry(image.name, kind.name, "local", enabled, loaded, (), path, problem, hint)


def _has_loaded_sibling(inventory: ExtensionInventory, image: Image) -> bool:
    """Return whether the image is the build of a loaded extension for another release."""
    merged = inventory.host.merged(image.kind)
    return any(other.name in merged and other.family == image.family for other in inventory.own)
