"""The operations that add no release: roll out, withdraw, add supplements and refresh.

Each is one atomic transaction. `release.rules.decide` must approve the change, except in
`add_supplements`, which does not change what a channel offers.

`@retried` repeats an operation if another publisher has changed the repository meanwhile.
"""

import copy
import datetime
from collections.abc import Callable, Collection

from release.manifest import Policy
from release.repository.channel_notes import NOTES, ChannelNotes, recorded_notes
from release.repository.edit import Edit
from release.repository.releases import Examine
from release.repository.repository import Repository, retried
from release.repository.state import State
from release.repository.supplements import Change, File
from release.rules.checks import NO_WAIVER, Waiver
from release.rules.decide import ApprovedChange
from release.rules.model import ChannelState
from release.rules.requests import (
    ChangeRequest,
    ReleaseFacts,
    RenewChannels,
    SetRollout,
    WithdrawRelease,
)
from services.lib.release.version import Version
from services.lib.trust.layout import (
    release_role,
)


@retried
def submit(
    repository: Repository,
    request: Callable[[State], ChangeRequest],
    now: datetime.datetime,
    also: Callable[[Edit], None] = lambda _: None,
) -> ApprovedChange:
    """Publish a change that moves no files. In a dry run, only decide it.

    `request` builds the request from the current metadata, and `also` makes a further edit that the
    rules do not judge. Raises ReleaseError.
    """
    if repository.dry_run and (state := repository.state()):
        return repository.preview(state, request(state), now)
    with repository.store.transaction() as transaction:
        edit = repository.edit(transaction, now)
        before = edit.published
        approved = repository.change(edit, request(edit.state), now)
        for name in approved.channels:
            _pass_on_notes(edit, before.channel(name), approved.state.channel(name))
        also(edit)
        repository.publish(edit)
    return approved


def _pass_on_notes(edit: Edit, before: ChannelState, after: ChannelState) -> None:
    """Append the notes of a withdrawn release to the notes of the release that follows it.

    The notes of 402.0.0 may cover the changes since 401.0.0. If 401.0.0 is withdrawn, machines go
    from 400.0.0 straight to 402.0.0, and so need the notes of both. `before` and `after` are the
    channel before and after the change.
    """
    gone = {offer.version for offer in before.offers} - {offer.version for offer in after.offers}
    for version in gone:
        skipped = recorded_notes(edit.state.roles[release_role(after.name, version)].signed)
        for offer in after.offers:
            name = release_role(after.name, offer.version)
            own = recorded_notes(edit.state.roles[name].signed)
            # A release's notes are a list, newest first. Each covers the changes `since` a version.
            begins_at_withdrawn = own and own[-1].since == str(version)
            if skipped and begins_at_withdrawn:
                _set_notes(edit, name, (*own, *skipped))


def _set_notes(edit: Edit, name: str, listed: Collection[ChannelNotes]) -> None:
    role = copy.deepcopy(edit.state.roles[name].signed)
    role.unrecognized_fields[NOTES] = [notes.as_json() for notes in listed]
    edit.set(name, role)


def roll_out(
    repository: Repository,
    version: Version,
    channel: str,
    now: datetime.datetime,
    rollout: int | None = None,
    barrier: Version | None = None,
    *,
    examine: Examine = lambda _: ReleaseFacts(),
    waiver: Waiver = NO_WAIVER,
    correct: Callable[[State, ChannelNotes], ChannelNotes] = lambda _, notes: notes,
) -> ApprovedChange:
    """Change the rollout percentage or the barrier of a release. Its files do not change.

    `rollout` and `barrier` are None if the user gave none. `examine` supplies the release's test
    results, `waiver` has the user's waivers, and `correct` brings the channel's notes up to date.

    Raises:
        RepositoryError: the channel does not contain the version, or its rules refuse.
        ManifestError: the barrier is newer than the release.
    """

    def request(state: State) -> SetRollout:
        listing = state.channel(channel)
        offer = listing.offer(version) if listing else None
        is_lower = offer is not None and rollout is not None and rollout < offer.rollout
        # Lowering a rollout, or pausing it at 0 %, needs no test results. They are not even read
        # then, so that a problem with them cannot prevent the change.
        facts = ReleaseFacts() if rollout == 0 or is_lower else examine(state)
        return SetRollout(channel, version, Policy(barrier, rollout), facts, waiver)

    def correct_notes(edit: Edit) -> None:
        name = release_role(channel, version)
        recorded = recorded_notes(edit.state.roles[name].signed)
        corrected = tuple(correct(edit.state, notes) for notes in recorded)
        if corrected != recorded:
            _set_notes(edit, name, corrected)

    return submit(repository, request, now, correct_notes)


def withdraw(
    repository: Repository,
    version: Version,
    why: str,
    now: datetime.datetime,
    channels: Collection[str] = (),
    *,
    allow_stranding: bool = False,
) -> ApprovedChange:
    """Withdraw a release from the given channels, or from all.

    Machines are no longer offered the release. Machines that already run it keep it until the next
    release. The files stay in place, so that downloads in progress can finish.

    If the release is an update barrier, older machines may be left without a path to the current
    release. That is refused, unless `allow_stranding` is set.

    Raises:
        RepositoryError: none of the channels contains the version, or the reason is empty.
    """
    request = WithdrawRelease(version, why, tuple(channels), allow_stranding)
    return submit(repository, lambda _: request, now)


@retried
def add_supplements(
    repository: Repository, channel: str, kind: str, files: Collection[File], now: datetime.datetime
) -> None:
    """Add files to one of a channel's supplements, or replace those with the same names.

    Raises:
        StrakeError: the channel does not exist, or its keys are not available.
    """
    with repository.store.transaction() as transaction:
        edit = repository.edit(transaction, now)
        edit.refuse_test_keys(channel)
        change = Change(repository.store, edit, transaction, channel, kind)
        for file in files:
            change.put(file)
        change.finish()
        repository.publish(edit)


@retried
def refresh(
    repository: Repository, now: datetime.datetime, *, trust_clock: bool = False
) -> tuple[str, ...]:
    """Re-sign the timestamp and any metadata that expires soon. Return the signed roles.

    This also publishes new root and targets metadata that the key holders have signed in the
    key directory, and creates the repository if it does not exist.

    A channel whose keys are not available is skipped, even if it has expired. Failing instead would
    leave the other channels without a new timestamp. In the channels whose keys are available, old
    releases are pruned as the retention setting says.

    If an earlier publisher's clock was ahead, the repository seems to have been signed in the
    future, and a refresh fails. With `trust_clock`, that metadata is signed again with `now`.

    Raises:
        KeysError: the keys of the snapshot or the timestamp are not available.
    """
    with repository.store.transaction() as transaction:
        edit = repository.edit(transaction, now, trust_clock=trust_clock)
        names = edit.state.channel_names()
        due = tuple(
            name for name in names if edit.needs_renewal(name) and repository.can_sign(name)
        )
        for name in due:
            edit.renew(name)
        repository.change(edit, RenewChannels(due), now)
        prunable = {pruning.channel for pruning in repository.to_prune(edit.state, now)}
        usable = [name for name in names if name in prunable and repository.can_sign(name)]
        return repository.publish(edit, repository.prune(edit, usable, now)).signed
