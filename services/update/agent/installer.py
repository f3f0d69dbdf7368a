"""The update engine's `Installer` for a real disk and repository.

The engine decides when to update, and records the results. `ThisMachine` does the work: it reads
the repository, and writes a release into the inactive slot. A release that is still on the machine,
in a slot or kept as a delta, can be restored without a download.
"""

from __future__ import annotations

import datetime
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial

from services.lib import trust
from services.lib.errors import StrakeError
from services.lib.release.version import STABLE, Version
from services.update.extensions.host import ExtensionHost
from services.update.history import catalog
from services.update.history.keep import Keeper
from services.update.history.store import HistoryStore
from services.update.install import attempt, restore
from services.update.install.attempt import Repository
from services.update.install.preview import Preview
from services.update.install.request import Outcome, UpdateRequest
from services.update.machine import disk, slots
from services.update.machine.boot import utc_now
from services.update.machine.status import Operation, Result
from services.update.repository import sources
from services.update.repository.first_channel import FirstChannel, choose_channel, is_at_stake

_PEEK_TIMEOUT_S = 10.0
"""How long to wait for the repository before restoring a release that is on the machine."""


@dataclass(frozen=True, slots=True)
class ThisMachine:
    """An `Installer` for a machine with A/B slots.

    The `extensions` of a host follow updates, and earlier releases are kept in `history`.
    """

    machine: disk.BootDisk
    repository: Callable[[trust.Source], Repository] = Repository
    extensions: ExtensionHost | None = None
    history: HistoryStore | None = None

    @property
    def running(self) -> Version:
        """The running version."""
        return self.machine.version

    @property
    def is_development(self) -> bool:
        """Whether a development image runs, and not the release with that version."""
        return self.machine.is_development

    @property
    def boot_unconfirmed(self) -> bool:
        """Whether the running version has not been marked good yet."""
        return self.machine.boot_unconfirmed

    @property
    def next_boot_version(self) -> Version | None:
        """The version in the inactive slot, if it boots next."""
        return self.machine.next_boot_version

    def boot_result(self, version: Version) -> Result:
        """Return what became of a version that was staged in an earlier boot."""
        return slots.boot_result(self.machine.read_disk_state().entries, version)

    def first_channel(self, request: UpdateRequest) -> FirstChannel:
        """Choose the channel of a new machine. `request.channel` is the one that its image names.

        The choice is the most stable channel that has carried the running release. The TUF snapshot
        shows that by its roles: `stable-400.0.0.json` means that 400.0.0 was promoted to stable.

        The metadata may be too old to show a promotion. That matters if the chosen channel has an
        update, and a more stable channel exists. The result then also has the time at which the
        metadata was signed, so that the caller can wait for newer metadata.
        """
        answers: dict[str, Collection[str] | StrakeError] = {}
        signed: list[datetime.datetime] = []

        def roles_at(channel: str) -> Collection[str]:
            """Return the snapshot's file names at a channel's URL. Each URL is asked only once."""
            location = request.origin.location or request.settings.repository_url(channel)
            if location not in answers:
                try:
                    with self._private_session(replace(request, channel=channel)) as session:
                        answers[location] = session.snapshot.meta.keys()
                        if session.freshness.signed:
                            signed.append(session.freshness.signed)
                except StrakeError as error:
                    answers[location] = error
            if isinstance(answer := answers[location], StrakeError):
                raise answer
            return answer

        request.report(Operation.CHECKING_FOR_UPDATE)
        chosen = choose_channel(request.channel, self.running, roles_at)
        if chosen != STABLE and is_at_stake(chosen, self.running, roles_at(chosen)):
            return FirstChannel(chosen, max(signed, default=None))
        return FirstChannel(chosen)

    def attempt(self, request: UpdateRequest) -> Outcome:
        """Check for an update and stage it, or return to a release that is on the machine."""
        keeper = self._keeper(request)
        peek = partial(self._peek_at_channel, request)
        if keeper and (local := restore.plan(keeper, request, peek)):
            return local.install()
        repository = self._repository(request)
        return attempt.attempt(self.machine, request, repository, self.extensions, keeper)

    def preview(self, request: UpdateRequest) -> Preview:
        """Describe what `attempt` would do."""
        keeper = self._keeper(request)
        peek = partial(self._peek_at_channel, request)
        if keeper and (local := restore.plan(keeper, request, peek)):
            return local.preview()
        repository = self._repository(request)
        return attempt.preview(self.machine, request, repository, self.extensions, keeper)

    def _keeper(self, request: UpdateRequest) -> Keeper | None:
        """Return the manager of the earlier releases that stay on the machine, if it has any."""
        # Releases are kept as deltas from the running one, which must be a release itself.
        if self.history is None or self.is_development:
            return None
        limit = request.settings.keep_releases
        return Keeper(self.history, self.machine, limit, request.state, self.extensions)

    def _peek_at_channel(
        self, request: UpdateRequest, version: Version
    ) -> trust.Channel | StrakeError:
        """Read the channel, to learn whether `version`, which is on the machine, was withdrawn.

        Going back to such a version must work offline. So the repository gets `_PEEK_TIMEOUT_S`,
        and an error is returned instead of raised. But if the command names a source, or another
        channel than the machine follows, there is no such limit and errors are raised.
        """

        def look() -> trust.Channel:
            with self._private_session(request) as session:
                return session.channel(request.channel, self.running, version)

        request.report(Operation.CHECKING_FOR_UPDATE)
        followed = request.settings.effective_channel(request.state)
        if request.origin.location or request.channel != followed:
            return look()
        try:
            return catalog.within(_PEEK_TIMEOUT_S, look)
        except StrakeError as error:
            return error

    @contextmanager
    def _private_session(self, request: UpdateRequest) -> Iterator[trust.Session]:
        """Open a TUF session that leaves the machine's own cache of metadata unchanged."""
        repository = self._repository(request)
        root = repository.root.read_bytes()
        now = repository.now or utc_now()
        with (
            catalog.private_cache(repository.work / "trust") as cache,
            trust.session(cache, root, repository.source, now) as session,
        ):
            yield session

    def _repository(self, request: UpdateRequest) -> Repository:
        return self.repository(sources.source(request.settings, request.channel, request.origin))

    def roll_back(self) -> Outcome:
        """Make the inactive slot boot next."""
        return attempt.roll_back(self.machine, self.extensions)

    def cancel_staged(self) -> None:
        """Cancel a staged update or rollback, so that the running release boots next."""
        attempt.cancel_staged(self.machine)


def this_machine() -> ThisMachine:
    """Return the installer for the local machine. Raises UnsupportedError."""
    return ThisMachine(disk.this_machine(), extensions=ExtensionHost(), history=HistoryStore())
