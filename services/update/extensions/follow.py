"""The update agent's part: an update carries the extensions along, or does not happen.

Each release publishes its own *build* of an extension, and the store keeps the builds by release.
A published image that the owner has copied in by hand is *adopted*: the machine then keeps it up to
date. `ExtensionInventory.managed` says which extensions are *managed*.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress

from services.lib import trust
from services.lib.errors import StrakeError
from services.lib.release.version import Version
from services.update.extensions.fetch import Fetcher
from services.update.extensions.host import ExtensionError, ExtensionHost
from services.update.extensions.inventory import (
    ExtensionInventory,
    IncompatibleExtension,
    copied_extension,
)
from services.update.extensions.matching import os_release_of
from services.update.extensions.store import ExtensionStore

SELECT_UNIT = "strake-extensions-select.service"


class UpdateHeldBackError(ExtensionError):
    """A release is not installed, because an extension would stop loading."""


@contextmanager
def locked_inventory(host: ExtensionHost, *, adopt: bool) -> Iterator[ExtensionInventory]:
    """Lock the store and yield its inventory. With `adopt`, copied images are adopted first."""
    if adopt and ExtensionInventory.take(host).copies:
        # The unit runs `boot.prepare`, which adopts them. If it fails, they still count as enabled.
        with suppress(StrakeError):
            host.systemctl("restart", SELECT_UNIT)
    with ExtensionStore(host).locked():
        yield ExtensionInventory.take(host)


class ExtensionUpdate:
    """The extensions' side of one update attempt. The caller holds the store's lock."""

    def __init__(self, inventory: ExtensionInventory, session: trust.Session, channel: str) -> None:
        self._extensions = inventory
        self._store = ExtensionStore(inventory.host)
        self._fetcher = Fetcher(self._store, session, channel)

    @property
    def fetched(self) -> int:
        """The number of bytes downloaded so far."""
        return self._fetcher.fetched

    def obstacle(self, version: Version) -> UpdateHeldBackError | None:
        """Return the error that holds a release back, or None if it would load every extension."""
        dropped = [
            name
            for name in in_use(self._extensions)
            if not self._store.has(version, name) and name not in self._fetcher.published(version)
        ]
        return held_back(self._extensions, version, dropped, "it does not publish the extension")

    def size(self, version: Version) -> int:
        """Return the number of bytes that `download` would download."""
        return sum(self._fetcher.size(version, name) for name in self._to_download(version))

    def download(self, version: Version, progress: Callable[[float], None]) -> None:
        """Download a release's builds of the enabled extensions. Nothing is deleted."""
        for name in self._to_download(version):
            self._fetcher.fetch(version, name, progress)
        for name in self._extensions.managed:
            if not self._store.has(version, name):
                self._store.note(version, name, "absent")

    def hand_over(self, version: Version) -> None:
        """Let the release in the other slot find its extensions, before it is made bootable."""
        hand_over(self._extensions, version)

    def tidy(self, other: Version | None) -> None:
        """Keep only the builds for the two slots, and try to download those that are missing.

        An adopted build of the running release is replaced by the published one for the next boot.
        """
        with _logged("old extensions were not deleted"):
            self._store.retain_versions((self._extensions.running, other))
        for name in sorted(self._extensions.managed):
            for version in self._releases_lacking(name, other):
                self._try_to_download(version, name)
        if other is not None:
            with _logged(f"the extensions of {other} were not linked"):
                self.hand_over(other)

    def _releases_lacking(self, name: str, other: Version | None) -> list[Version]:
        running = self._extensions.running
        lacking = []
        if not self._store.has(running, name, "sha256"):  # only a downloaded build has this file
            lacking.append(running)
        if other is not None and not self._store.has(other, name):
            lacking.append(other)
        return lacking

    def _try_to_download(self, version: Version, name: str) -> None:
        if self._store.has(version, name, "absent"):  # the release does not publish it
            return
        with _logged(f"the extension {name} of {version} was not downloaded"):
            if name in self._fetcher.published(version):
                self._fetcher.fetch(version, name)

    def _to_download(self, version: Version) -> list[str]:
        store = self._store
        return [
            name
            for name in sorted(self._extensions.managed)
            if not (store.has(version, name) and store.has(version, name, "sha256"))
            and name in self._fetcher.published(version)
        ]


def held_back(
    inventory: ExtensionInventory, version: Version, lacking: Sequence[str], why: str
) -> UpdateHeldBackError | None:
    """Return the error that holds a release back, or None if it would load every extension.

    Args:
        lacking: the published extensions that it would lack. Each name follows the words `why`.
    """
    losses = _losses(inventory, version)
    reasons = [f"{why} {name}" for name in lacking]
    reasons += [_describe(loss) for loss in losses]
    advice = [f"give up {name} with `sudo strakectl extension disable {name}`" for name in lacking]
    advice += [
        f"add a build of {loss.image.name} with {loss.needs} beside it, or remove it"
        for loss in losses
    ]
    if not reasons:
        return None
    return UpdateHeldBackError(
        f"{version} is held back: {'; '.join(reasons)}",
        f"{'; '.join(advice)}; then update again",
        command="sudo strakectl update",
    )


def hand_over(inventory: ExtensionInventory, version: Version) -> None:
    """Let the release in the other slot find its extensions, before it is made bootable."""
    store = ExtensionStore(inventory.host)
    if inventory.managed:
        store.note_selects(inventory.running)
    store.link_fallbacks(inventory.managed, inventory.running, version)


def prepare_rollback(host: ExtensionHost, version: Version) -> list[str]:
    """Let the release in the other slot find its extensions, without the network.

    Return a warning for each of the owner's extensions that it will not load. Only a missing
    published build prevents the rollback, because one command can download that.

    Raises:
        UpdateHeldBackError: the release's build of an enabled extension is not on this machine.
    """
    try:
        with locked_inventory(host, adopt=True) as inventory:
            store = ExtensionStore(host)
            for name in in_use(inventory):
                if not store.has(version, name):
                    raise UpdateHeldBackError(
                        f"{version} would lack the extension {name}: its build is not downloaded",
                        f"download it with `sudo strakectl extension enable {name}`, or give it up",
                        command=f"sudo strakectl extension disable {name}",
                    )
            store.link_fallbacks(inventory.managed, inventory.running, version)
            return [_describe(loss) for loss in _losses(inventory, version)]
    except UpdateHeldBackError:
        raise
    except (StrakeError, OSError) as error:
        return [f"the extensions were not checked: {error}"]


@contextmanager
def _logged(what: str) -> Iterator[None]:
    """Log an error that must not fail the attempt. The next check tries again."""
    try:
        yield
    except (StrakeError, OSError) as error:
        print(f"{what}: {error}", flush=True)


def in_use(inventory: ExtensionInventory) -> list[str]:
    """Return the enabled extensions that the running release has, and could therefore lose."""
    host = inventory.host
    copied = {copied_extension(host, image) for image in inventory.copies}
    return [
        name
        for name in sorted(inventory.managed)
        if name in copied
        or ExtensionStore(host).has(inventory.running, name)
        or host.is_loaded(name)
    ]


def _losses(inventory: ExtensionInventory, version: Version) -> list[IncompatibleExtension]:
    return list(inventory.losses(inventory.system, os_release_of(version, inventory.system)))


def _describe(loss: IncompatibleExtension) -> str:
    return f"the extension {loss.image.name} ({loss.image.path}) would stop loading: {loss.why}"
