"""Install a release that is on this machine already, without a repository.

The release was verified against signed metadata when it was downloaded, and it ran here. It is
checked again against the digests from that time and against its dm-verity root hash before the
inactive slot is touched, so the age of the metadata does not matter.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO
from uuid import UUID

from services.lib import files, trust
from services.lib.errors import StrakeError
from services.lib.release.version import Version
from services.update.delta import hashtree, uki
from services.update.delta.hashtree import VerityParams
from services.update.errors import IntegrityError, NoSpaceError, NotOfferedError
from services.update.extensions import follow
from services.update.extensions.inventory import ExtensionInventory
from services.update.extensions.store import ExtensionStore
from services.update.history import catalog, contents, inventory, rebuild
from services.update.history.inventory import LocalRelease, Place
from services.update.history.keep import Keeper
from services.update.history.rebuild import KeptRelease
from services.update.history.store import EXTENSION, KERNEL, ROOT, UnusableReleaseError
from services.update.install import attempt
from services.update.install.bootable import require_bootable
from services.update.install.preview import Preview, describe
from services.update.install.request import Outcome, UpdateRequest
from services.update.machine import slots
from services.update.machine.disk import version_of
from services.update.machine.space import require_space
from services.update.machine.status import Operation

Look = Callable[[Version], trust.Channel | StrakeError]
"""A callback that returns the channel with a version's entry, or why it cannot be read."""


def plan(keeper: Keeper, request: UpdateRequest, look: Look) -> Restoration | None:
    """Return how to serve a request locally, or None if it needs an ordinary update.

    The repository is asked briefly, because it may have withdrawn the release.

    Raises:
        NotOfferedError: the release was withdrawn.
    """
    machine = keeper.machine
    pin = request.state.pin
    # A pin asks for nothing if its version is running, is staged, or has failed.
    settled = (machine.version, machine.next_boot_version, *request.state.failed)
    version = request.version or (None if pin in settled else pin)
    if version is None:
        return None
    releases = inventory.take(machine, keeper.store)
    local = next((release for release in releases if release.version == version), None)
    if local is None:
        return None
    has_run = local.place is Place.RUNNING or request.state.has_run(version)
    if request.settings.rebuilder_policy.applies and not has_run:
        return None  # It was only staged, perhaps before the owner required rebuilders.
    channel = look(version)
    if isinstance(channel, StrakeError):
        known = catalog.load(keeper.store)
        unchecked = channel.message
    else:
        known = keeper.saw(channel)
        unchecked = ""
        if _repository_decides(keeper, local, channel):
            return None
    if version in known.withdrawn and local.place is not Place.RUNNING:
        raise NotOfferedError(f"{version} was withdrawn: {known.withdrawn[version]}")
    return Restoration(keeper, request, local, unchecked)


def _repository_decides(keeper: Keeper, local: LocalRelease, channel: trust.Channel) -> bool:
    """Return whether to leave a local release to an ordinary update.

    If the channel offers the release, only a kept copy that is intact, has the published digests
    and has all its extensions is restored. An ordinary update reuses a release in a slot anyway.

    A release that the channel does not offer is restored, unless it is running or was withdrawn.
    An ordinary update then has nothing to install, or refuses it.
    """
    offer = channel.offer(local.version)
    if offer is None:
        return local.place is Place.RUNNING or any(
            withdrawal.version == local.version for withdrawal in channel.withdrawn
        )
    if local.place is not Place.KEPT or local.problem:
        return True
    kept = KeptRelease(keeper.store, keeper.machine, local.version, keeper.host, use_inactive=True)
    parts = kept.record.parts
    published = {(build.slot.sha256, build.uki.sha256) for build in offer.all_files}
    if (parts[ROOT].sha256, parts[KERNEL].sha256) not in published:
        return True
    extensions = ExtensionInventory.take(keeper.host) if keeper.host else None
    return extensions is not None and bool(_lacking(extensions, local.version, kept))


def _lacking(
    extensions: ExtensionInventory, version: Version, kept: KeptRelease | None
) -> list[str]:
    """Return the extensions in use of which the machine has no build for a release."""
    return [
        name
        for name in follow.in_use(extensions)
        if not ExtensionStore(extensions.host).has(version, name)
        and not (kept and kept.has(EXTENSION + name))
    ]


@dataclass(frozen=True, slots=True)
class Restoration:
    """The return to a local release. `unchecked` says why the repository was not asked."""

    keeper: Keeper
    request: UpdateRequest
    local: LocalRelease
    unchecked: str

    def preview(self) -> Preview:
        """Describe what `install` would do. The release's content is not read."""
        version = self.local.version
        machine = self.keeper.machine
        host = self.keeper.host
        if self.local.place is Place.RUNNING:
            return Preview(None, self._why())
        try:
            kept = self._kept() if self.local.place is Place.KEPT else None
            if host is not None:
                self._require_extensions(ExtensionInventory.take(host), kept)
        except follow.UpdateHeldBackError as held:
            return Preview(None, held.message, held=held.hint)
        except UnusableReleaseError as error:
            raise self._refusal(error) from error
        lists = contents.Lists(self.keeper.store)
        return describe(Preview(version, self._why()), lists, machine.version, host)

    def install(self) -> Outcome:
        """Make the release boot next.

        Raises:
            StrakeError: the slots and the boot entries are as they were, unless writing failed.
        """
        keeper = self.keeper
        version = self.local.version
        if self.local.place is Place.RUNNING:
            attempt.cancel_staged(keeper.machine)
            return Outcome(None, self._why(), checked=not self.unchecked)
        with ExitStack() as stack:
            extensions = None
            if keeper.host is not None:
                extensions = stack.enter_context(follow.locked_inventory(keeper.host, adopt=True))
            if self.local.place is Place.KEPT:
                self._install_kept(extensions)
            else:
                self._select_inactive(extensions)
            if extensions is not None:
                with suppress(OSError):
                    ExtensionStore(extensions.host).retain_versions((extensions.running, version))
        keeper.tidy()
        why = "; ".join([self._why(), *keeper.notes])
        return Outcome(version, why, checked=not self.unchecked)

    def _select_inactive(self, extensions: ExtensionInventory | None) -> None:
        inactive = inventory.inactive_release(self.keeper.machine)
        assert inactive is not None
        entry = inactive.entry
        release = slots.SlotRelease(entry.version, entry.partition, entry.stem)
        slots.next_step(self.keeper.machine.read_disk_state(), release)  # raises unless marked good
        self._require_extensions(extensions, kept=None)
        self._report(Operation.VERIFYING, inactive.verity.end + entry.size)
        inactive.verify()
        self._apply(release, inactive.kernel, attempt.no_write, extensions)

    def _install_kept(self, extensions: ExtensionInventory | None) -> None:
        keeper = self.keeper
        version = self.local.version
        try:
            kept = self._kept()
            record = kept.record
            sizes = record.parts[KERNEL].size, record.parts[ROOT].size
            # A slot's partition has the first half of the root hash as its UUID.
            release = slots.SlotRelease(version, UUID(record.root_hash[:32]), record.name, *sizes)
            slots.next_step(keeper.machine.read_disk_state(), release)  # raises if it cannot work
            self._require_extensions(extensions, kept)
            self._report(Operation.VERIFYING, sum(sizes))
            self._keep_inactive(kept)
            # From here on, the chain must not need the inactive slot, which is overwritten.
            kept = KeptRelease(
                keeper.store, keeper.machine, version, keeper.host, use_inactive=False
            )
            self._write(kept, release, extensions)
        except UnusableReleaseError as error:
            keeper.store.note_damage(version, error.message)
            raise self._refusal(error) from error
        keeper.store.note_damage(version, cause="")

    def _keep_inactive(self, kept: KeptRelease) -> None:
        """If the chain of deltas ends in the inactive slot, keep that slot's release first."""
        keeper = self.keeper
        last = kept.chain[-1]
        if last.base_root_hash == keeper.machine.running.root_hash:
            return
        try:
            keeper.keep_inactive([record.version for record in kept.chain])
        except NoSpaceError as error:
            message = f"{kept.record.version} cannot be rebuilt: {error.message}"
            raise NoSpaceError(message, error.advice, command=error.command) from error
        except IntegrityError as error:
            raise UnusableReleaseError(
                f"it is stored as a delta against {last.base}, which is damaged: {error.message}"
            ) from error

    def _write(
        self, kept: KeptRelease, release: slots.SlotRelease, extensions: ExtensionInventory | None
    ) -> None:
        store = self.keeper.store
        record = kept.record
        with ExitStack() as stack:
            kernel = store.kernel
            stack.callback(kernel.unlink, missing_ok=True)
            require_space(store.top, release.kernel_size, f"rebuilding {record.version}")
            with kept.opened(KERNEL) as view, kernel.open("w+b") as file:
                rebuild.copy(view, file)
                command_line = uki.command_line(file)
            verity = VerityParams.from_command_line(command_line)
            if (version_of(command_line), verity.root_hash) != (record.version, record.root_hash):
                raise UnusableReleaseError("its UKI belongs to another release")
            root = stack.enter_context(kept.opened(ROOT))
            if extensions is not None:
                _restore_extensions(kept, extensions)

            def write(device: BinaryIO) -> None:
                device.seek(0)
                for chunk in root.chunks():
                    device.write(chunk)
                    self._report(Operation.DOWNLOADING, progress=device.tell() / root.size)
                self._report(Operation.VERIFYING)
                hashtree.read_back(device, verity, record.parts[ROOT].sha256)

            self._apply(release, kernel, write, extensions)

    def _apply(
        self,
        release: slots.SlotRelease,
        kernel: Path,
        write: Callable[[BinaryIO], None],
        extensions: ExtensionInventory | None,
    ) -> None:
        machine = self.keeper.machine
        require_bootable(self.keeper.machine, kernel, release.version)
        while (step := slots.next_step(machine.read_disk_state(), release)) is not None:
            self.keeper.prepare(step)
            if extensions is not None and not isinstance(step, slots.DestructiveStep):
                follow.hand_over(extensions, release.version)
            machine.apply(step, kernel, write)
        self._report(Operation.UPDATED_NEED_REBOOT)

    def _kept(self) -> KeptRelease:
        keeper = self.keeper
        return KeptRelease(
            keeper.store, keeper.machine, self.local.version, keeper.host, use_inactive=True
        )

    def _require_extensions(
        self, extensions: ExtensionInventory | None, kept: KeptRelease | None
    ) -> None:
        if extensions is not None:
            lacking = _lacking(extensions, self.local.version, kept)
            reason = "this machine does not have its build of the extension"
            if held := follow.held_back(extensions, self.local.version, lacking, reason):
                raise held

    def _refusal(self, cause: UnusableReleaseError) -> IntegrityError:
        version = self.local.version
        return IntegrityError(
            f"the kept release {version} cannot be used: {cause.message}",
            "nothing was changed; to download it instead, make the repository reachable and repeat",
            command=f"sudo strakectl update --to {version}",
        )

    def _why(self) -> str:
        places = {Place.RUNNING: "running", Place.KEPT: "kept on this machine"}
        why = f"{self.local.version} is {places.get(self.local.place, 'in the inactive slot')}"
        return f"{why}; the repository was not checked: {self.unchecked}" if self.unchecked else why

    def _report(self, operation: Operation, size: int = 0, progress: float = 0.0) -> None:
        self.request.report(operation, progress, str(self.local.version), size)


def _restore_extensions(kept: KeptRelease, extensions: ExtensionInventory) -> None:
    """Put the kept builds of the enabled extensions where the release looks for them."""
    builds = ExtensionStore(extensions.host)
    record = kept.record
    for name in sorted(extensions.managed):
        if name in record.absent:
            builds.note(record.version, name, "absent")
        if not kept.has(EXTENSION + name):
            continue
        part = record.parts[EXTENSION + name]
        image = builds.file(record.version, name)
        if not image.exists() or files.sha256(image) != part.sha256:
            require_space(builds.top, part.size, f"the extension {name} of {record.version}")
            builds.create(record.version)
            draft = builds.file(record.version, name, "copy.part")
            try:
                with kept.opened(EXTENSION + name) as view, draft.open("wb") as file:
                    rebuild.copy(view, file)
                builds.commit(draft, record.version, name)
            finally:
                draft.unlink(missing_ok=True)
        if part.is_published:
            builds.note(record.version, name, "sha256", f"{part.sha256}\n")
