"""One update attempt: check the channel, choose a release and stage it in the inactive slot.

The chosen release is not installed if one of the machine's system extensions would not load under
it, or while the signatures of the required rebuilders are missing.
"""

from __future__ import annotations

import datetime
import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import BinaryIO

from services.lib import trust
from services.lib.release import architectures, variants
from services.lib.release.version import Version
from services.lib.systemd import machine_id
from services.lib.trust.layout import Offer
from services.lib.trust.rebuilds import NotReproducedError
from services.update.errors import FullError, NotOfferedError
from services.update.extensions import follow
from services.update.extensions.host import ExtensionHost
from services.update.history.contents import Lists
from services.update.history.keep import Keeper
from services.update.install import rebuilt
from services.update.install.bootable import flavor_of, require_bootable
from services.update.install.choice import ReleaseChoice, ReleaseCriteria
from services.update.install.download import Downloader, clear
from services.update.install.preview import Preview, describe
from services.update.install.request import Outcome, UpdateRequest
from services.update.machine import slots
from services.update.machine.disk import BootDisk
from services.update.machine.status import WORK, Awaited, Operation, Result
from services.update.repository import sources


@dataclass(frozen=True, slots=True)
class Repository:
    """An update repository, with its pinned TUF root and the local directory for downloads."""

    source: trust.Source
    root: Path = trust.PINNED_ROOT
    work: Path = WORK
    now: datetime.datetime | None = None


def attempt(
    machine: BootDisk,
    request: UpdateRequest,
    repository: Repository,
    extensions: ExtensionHost | None = None,
    history: Keeper | None = None,
) -> Outcome:
    """Stage the release that this machine should run, so that it boots next.

    A staged release is cancelled if it has since been withdrawn, if an extension that was added
    since would not load under it, or if it lacks rebuilders that were required since.

    Args:
        extensions: the host whose system extensions follow the update, or None to ignore them.
        history: saves /etc and the release that is overwritten, or None to save nothing.

    Raises:
        StrakeError: nothing was installed.
    """
    with _check_channel(machine, request, repository, extensions, adopt=True) as check:
        if history is not None:
            # Record the channel's releases and withdrawals.
            history.saw(check.offered)
        if check.cancel_staged:
            cancel_staged(machine)
        if check.extension_conflict is not None:
            raise check.extension_conflict
        # Missing rebuilders are an error only if the user asked for this version. Otherwise they
        # are reported in the outcome, and an older release that has them may be installed
        # meanwhile.
        if check.awaited is not None and request.version is not None:
            raise check.awaited
        offer = check.choice.offer
        if offer is None:
            outcome = Outcome(check.next_boot_version, check.choice.why)
        else:
            job = _Job(machine, check, request, offer, repository.work)
            outcome = job.install(check.choice, history)
        if (wait := check.awaited) is not None:
            awaited = Awaited(
                str(wait.version), wait.signed, wait.disputed, wait.message, wait.hint
            )
            outcome = replace(outcome, awaited=awaited)
        clear(repository.work)
        if check.extensions is not None:
            check.extensions.tidy(machine.previous)
        if history is None:
            return outcome
        if offer is not None:
            # Download the package lists of the running and the new release, for use offline.
            history.remember(check.session, request.channel, offer.version)
        staged = offer.version if offer else check.next_boot_version
        flavor = request.settings.flavor or machine.flavor
        history.remember_vulnerabilities(check.session, request.channel, staged, flavor)
        history.tidy()
        return replace(outcome, why="; ".join([outcome.why, *history.notes]))


def preview(
    machine: BootDisk,
    request: UpdateRequest,
    repository: Repository,
    extensions: ExtensionHost | None = None,
    history: Keeper | None = None,
) -> Preview:
    """Describe what `attempt` would do, without changing the machine.

    Raises:
        StrakeError: the repository fails verification, or does not have the requested release.
    """
    with _check_channel(machine, request, repository, extensions, adopt=False) as check:
        if check.extension_conflict is not None:
            return Preview(
                None, check.extension_conflict.message, held=check.extension_conflict.hint
            )
        session = check.session
        offer = check.choice.offer
        why = check.choice.why
        version = offer.version if offer else check.next_boot_version
        if version is None:
            return Preview(None, why, held=check.awaited.hint if check.awaited else "")
        size = 0
        exact = True
        if offer is not None:
            size, exact = _Job(machine, check, request, offer, repository.work).size()
        lists = Lists(history.store if history else None, session, request.channel)
        return describe(Preview(version, why, size, exact), lists, machine.version, extensions)


@dataclass(frozen=True, slots=True)
class _CheckResult:
    """The result of checking a channel for this machine.

    Attributes:
        offered: the channel's verified list of releases.
        next_boot_version: the staged release, unless it is to be cancelled.
        cancel_staged: whether the staged release must be cancelled, because it was withdrawn,
            it is held back, it lacks rebuilders, or the running version was requested.
        extension_conflict: the reason why the chosen release cannot be installed, if an extension
            holds it back.
        awaited: set if the release that the machine would normally choose lacks rebuilders.
            `choice` is then an older release that has them, or no release.
    """

    session: trust.Session
    offered: trust.Channel
    choice: ReleaseChoice
    next_boot_version: Version | None
    cancel_staged: bool
    extensions: follow.ExtensionUpdate | None
    extension_conflict: follow.UpdateHeldBackError | None
    awaited: NotReproducedError | None


@contextmanager
def _check_channel(
    machine: BootDisk,
    request: UpdateRequest,
    repository: Repository,
    host: ExtensionHost | None,
    *,
    adopt: bool,
) -> Iterator[_CheckResult]:
    """Refresh the metadata and choose a release. The TUF session stays open inside the block.

    With `adopt`, published extensions that the owner copied by hand follow updates from now on.
    """
    state = request.state
    requested = request.version
    request.report(Operation.CHECKING_FOR_UPDATE)
    root = repository.root.read_bytes()
    with ExitStack() as stack:
        inventory = (
            stack.enter_context(follow.locked_inventory(host, adopt=adopt)) if host else None
        )
        now = repository.now or datetime.datetime.now(datetime.UTC)
        cache = repository.work / "trust"
        source = sources.with_demand(repository.source, request.settings, repository.work)
        session = stack.enter_context(trust.session(cache, root, source, now))
        extensions = (
            follow.ExtensionUpdate(inventory, session, request.channel) if inventory else None
        )

        def obstacle(version: Version) -> follow.UpdateHeldBackError | None:
            return extensions.obstacle(version) if extensions else None

        missing_rebuilds = partial(rebuilt.missing, machine, request, session)
        # `request.grant` is the update server's decision, if the machine has an update server.
        # `wanted` is the particular version to install, or None to take what the channel offers.
        wanted = requested or state.pin or (request.grant.version if request.grant else None)
        offered = session.channel(request.channel, machine.version, wanted)

        def must_cancel(staged: Version) -> bool:
            """Return whether the release that is staged must not boot after all."""
            # A request for the running version means to stay on it. On a development image, the
            # same request means to install the published release of that version.
            if requested == machine.version and not machine.is_development:
                return True
            is_withdrawn = any(withdrawal.version == staged for withdrawal in offered.withdrawn)
            # These two reasons cancel only an update. A staged rollback stays.
            if staged > machine.version and (is_withdrawn or obstacle(staged) is not None):
                return True
            # If the owner requires rebuilders, a staged release that lacks them is cancelled.
            if not source.rebuilder_policy.applies:
                return False
            offer = session.channel(request.channel, machine.version, staged).offer(staged)
            return offer is not None and missing_rebuilds(offer) is not None

        staged = machine.next_boot_version
        cancel = staged is not None and must_cancel(staged)
        next_boot_version = None if cancel else staged
        criteria = ReleaseCriteria(
            machine.version,
            machine_id.find(),
            state.pin,
            requested,
            state.failed,
            next_boot_version,
            request.settings.wariness,
            request.grant,
            machine.is_development,
        )
        choice, awaited = rebuilt.choose_reproduced(offered, criteria, missing_rebuilds)
        conflict = obstacle(choice.offer.version) if choice.offer else None
        yield _CheckResult(
            session, offered, choice, next_boot_version, cancel, extensions, conflict, awaited
        )


def roll_back(machine: BootDisk, extensions: ExtensionHost | None = None) -> Outcome:
    """Make the release in the inactive slot boot next. This needs no network access.

    Raises:
        NotOfferedError: the inactive slot does not contain a complete release.
        NotMarkedGoodError: the running release is not marked good yet. If its health checks fail,
            the machine rolls back automatically.
        UpdateHeldBackError: that release's build of an enabled extension is not on this machine.
    """
    previous = previous_release(machine)
    result = slots.boot_result(machine.read_disk_state().entries, previous.version)
    warnings = follow.prepare_rollback(extensions, previous.version) if extensions else []
    while (step := slots.next_step(machine.read_disk_state(), previous)) is not None:
        machine.apply(step, Path(os.devnull), no_write)
    why = "; ".join([f"{previous.version} is in the inactive slot", *warnings])
    return Outcome(previous.version, why, was_good=result is Result.GOOD)


def previous_release(machine: BootDisk) -> slots.SlotRelease:
    """Return the release that a rollback selects. Raises NotOfferedError or NotMarkedGoodError."""
    disk = machine.read_disk_state()
    entry = disk.entry(disk.inactive.partition)
    if entry is None:
        raise NotOfferedError(
            "the inactive slot has no release to roll back to",
            "install a version from `strakectl log`",
            command="strakectl update --to VERSION",
        )
    previous = slots.SlotRelease(entry.version, entry.partition, entry.stem)
    slots.next_step(disk, previous)  # raises if the running release is not marked good
    if uki := machine.image(entry.partition):
        require_bootable(machine, uki, entry.version)
    return previous


class _Job:
    """The installation of one release into the inactive slot."""

    def __init__(
        self,
        machine: BootDisk,
        check: _CheckResult,
        request: UpdateRequest,
        offer: Offer,
        work: Path,
    ) -> None:
        self._machine = machine
        self._flavor = request.settings.flavor or machine.flavor
        self._offer = flavor_of(offer, self._flavor)
        self._variant = variants.Variant(architectures.running(), self._flavor)
        self._report = request.report
        self._extensions = check.extensions
        self._downloader = Downloader(
            machine,
            check.session,
            request.channel,
            self._offer,
            work,
            self._report_progress,
            self._flavor,
        )

    def size(self) -> tuple[int, bool]:
        """Return the download size in bytes, and whether it is exact or an upper bound."""
        size, exact = self._downloader.size()
        return size + (self._extensions.size(self._offer.version) if self._extensions else 0), exact

    def install(self, choice: ReleaseChoice, history: Keeper | None) -> Outcome:
        """Install the release. If /var is full, delete earlier releases from it and try again."""
        while True:
            try:
                return self._install(choice, history)
            except FullError as error:
                if history is None or not history.give_way(error.missing):
                    raise

    def _install(self, choice: ReleaseChoice, history: Keeper | None) -> Outcome:
        """Apply the steps. An interrupted attempt is resumed from the state of the disk."""
        version = self._offer.version
        downloader = self._downloader
        self._report_progress(Operation.UPDATE_AVAILABLE)
        verity = downloader.fetch_uki()
        require_bootable(self._machine, downloader.uki_path, version)
        release = slots.SlotRelease(
            version,
            verity.partition,
            self._offer.uki.name.removesuffix(self._variant.suffixed("") + ".efi"),
            self._offer.uki.size,
            self._offer.slot.size,
        )
        extensions = self._extensions
        # The extensions are downloaded first, unless no step is left because the release is staged.
        if extensions and slots.next_step(self._machine.read_disk_state(), release):
            extensions.download(version, partial(self._report_progress, Operation.DOWNLOADING))
        while (step := slots.next_step(self._machine.read_disk_state(), release)) is not None:
            if isinstance(step, slots.DestructiveStep):
                # Finish all downloads before the inactive slot's release is destroyed.
                downloader.fetch_slot(verity)
            elif extensions:
                # The other steps make the release bootable, so its extensions must be in place.
                extensions.hand_over(version)
            if history is not None:
                history.prepare(step)  # Save what the step would destroy.
            if isinstance(step, slots.InstallUki):
                self._report_progress(Operation.FINALIZING)
            self._machine.apply(
                step, downloader.uki_path, lambda device: downloader.write(verity, device)
            )
        self._report_progress(Operation.UPDATED_NEED_REBOOT)
        return Outcome(
            version, choice.why, downloader.fetched + (extensions.fetched if extensions else 0)
        )

    def _report_progress(self, operation: Operation, progress: float = 0.0) -> None:
        size = self._offer.slot.size + self._offer.uki.size
        self._report(operation, progress, str(self._offer.version), size)


def cancel_staged(machine: BootDisk) -> None:
    """Cancel a staged update or rollback, so that the running release boots next."""
    running = slots.SlotRelease(machine.version, machine.running.partition, "")
    while (step := slots.next_step(machine.read_disk_state(), running)) is not None:
        machine.apply(step, Path(os.devnull), no_write)


def no_write(_: BinaryIO) -> None:
    """The `Write` callback for steps that select a release which is in a slot already."""
    raise AssertionError("these steps must not write a slot")
