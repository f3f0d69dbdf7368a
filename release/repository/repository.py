"""A repository with its signing keys: the steps that every change goes through.

An operation opens a transaction, starts an `edit`, asks the rules to `change` it, and calls
`publish`.

The rules are those of `release.rules`. The repository has the published gates, and the git checkout
in which the command runs has its own copy. The checkout's gates go to the rules as a `Proposal`,
and are published if they are stricter. For example, if the checkout requires two days for beta and
the repository only one, the next change that can sign beta also publishes the two days. A pause or
a withdrawal proposes nothing, so that it works in an emergency.
"""

import datetime
import functools
import inspect
import random
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import ParamSpec, TypeVar

from release.repository import retention, settings
from release.repository.bucket_transaction import timestamp_version
from release.repository.current_keys import with_published_keys
from release.repository.edit import Edit
from release.repository.errors import (
    ConflictError,
)
from release.repository.last_seen import require_current
from release.repository.publisher import PublishingCheckout
from release.repository.state import State, load_state
from release.repository.store import Store
from release.repository.transaction import TIMESTAMP, Transaction
from release.rules.decide import ApprovedChange, decide, tightened_gates
from release.rules.gates import GateRules
from release.rules.model import ChannelState, PublishedState
from release.rules.requests import (
    AddRelease,
    ChangeRequest,
    ChangeRules,
    Proposal,
    PruneReleases,
    SetRollout,
    WithdrawRelease,
)
from release.signing.keys import KeyDirectory, KeysError, is_test_key
from services.lib.errors import StrakeError
from services.lib.runtime.retry import Backoff
from services.lib.trust.errors import ClockError
from services.lib.trust.layout import (
    Channel,
    labelled_keys,
)

_ATTEMPTS = 6
_BACKOFF = Backoff(0.5, 4.0)
_Arguments = ParamSpec("_Arguments")
_Result = TypeVar("_Result")


@dataclass(frozen=True, slots=True)
class Publication:
    """The result of one published edit.

    Attributes:
        signed: the names of the signed roles.
        written: the files that machines can now reach.
        pruned: what retention has removed.
        notes: what the user should know about the change.
    """

    signed: tuple[str, ...]
    written: frozenset[Path]
    pruned: tuple[retention.Pruning, ...]
    notes: tuple[str, ...]


class Repository:
    """A repository, in a directory or a bucket, together with its signing keys.

    Args:
        on_publish: is called with the new state after each change, to write the web pages. In a
            directory, the transaction still has the lock at that time.
        publisher: the git checkout. Without one, only the published rules apply.
        dry_run: the caller only previews changes, so no private key is opened.

    Attributes:
        keys: the key directory. Once the state is loaded, it has the repository's root and targets
            metadata if those are newer than its own.
    """

    def __init__(
        self,
        directory: Path,
        keys: KeyDirectory,
        on_publish: Callable[[State], None] = lambda _: None,
        publisher: PublishingCheckout | None = None,
        dry_run: bool = False,
    ) -> None:
        self.store = Store(directory)
        self.keys = keys
        self.publisher = publisher or PublishingCheckout()
        self.dry_run = dry_run
        self._on_publish = on_publish

    def state(self) -> State | None:
        """Return the verified metadata, or None if nothing is published. Raises DamagedError."""
        state = load_state(self.store, [root.signed for root in self.keys.complete_roots()])
        self.keys = with_published_keys(self.keys, self.store, state)
        return state

    def edit(
        self, transaction: Transaction, now: datetime.datetime, *, trust_clock: bool = False
    ) -> Edit:
        """Start a change.

        Raises RefusedError if the repository is a mirror, a backup or out of date. Also raises the
        errors of `Edit`.
        """
        # `seen_states` are the timestamp versions that git tags and this host have recorded. The
        # repository is out of date if it has an older one. They are read before `Edit` reads the
        # metadata. Otherwise we could read timestamp 56, and then find the tag of a colleague who
        # has just published 57, and would refuse a repository that is current.
        seen_states = list(self.publisher.seen_states())
        edit = Edit(self.store, self.keys, transaction, now, trust_clock=trust_clock)
        self.keys = edit.keys
        require_current(self.store, edit.state, seen_states)
        return edit

    def published(self, state: State | None, now: datetime.datetime) -> PublishedState:
        """Return the channels with their rules.

        A channel that the keyring names, but that is not published yet, is included with no
        releases.
        """
        empty = {name: ChannelState(Channel(name, now)) for name in self.keys.keyring.channels}
        found = state.for_rules(now) if state else PublishedState({})
        return replace(found, channels={**empty, **found.channels})

    def preview(
        self, state: State | None, request: ChangeRequest, now: datetime.datetime
    ) -> ApprovedChange:
        """Ask the rules, and change nothing. Raises ReleaseError."""
        if state:
            require_current(self.store, state, self.publisher.seen_states())
        return self._decide(self.published(state, now), request, now)

    def change(self, edit: Edit, request: ChangeRequest, now: datetime.datetime) -> ApprovedChange:
        """Ask the rules, and put their answer into an edit. Raises ReleaseError."""
        approved = self._decide(edit.published, request, now)
        edit.apply(approved)
        edit.notes += approved.notes
        return approved

    def can_sign(self, role: str) -> bool:
        """Return whether the keys of a role are available."""
        try:
            self.keys.require_threshold(role)
        except KeysError:
            return False
        return True

    def gates(self) -> dict[str, GateRules]:
        """Return the checkout's gate for each channel.

        With test keys there are none. Those keys may sign only alpha, which has no gate.
        """
        root = self.keys.complete_roots()[-1].signed
        if any(map(is_test_key, labelled_keys(root).values())):
            return {}
        return dict(self.publisher.gates())

    def _decide(
        self, published: PublishedState, request: ChangeRequest, now: datetime.datetime
    ) -> ApprovedChange:
        try:
            proposal = self._proposal(published, request)
        except StrakeError as error:
            # The checkout's rules are invalid, so no release, rollout or rule may be published.
            if isinstance(request, AddRelease | SetRollout | ChangeRules):
                raise
            # Any other request, such as the daily refresh, goes on with the published rules alone,
            # so that the timestamp does not expire because of a typing slip.
            approved = decide(published, Proposal(), request, now, self.publisher.facts)
            warning = f"warning: this checkout's rules are invalid: {error}"
            return replace(approved, notes=(warning, *approved.notes))
        return decide(published, proposal, request, now, self.publisher.facts)

    def _proposal(self, published: PublishedState, request: ChangeRequest) -> Proposal:
        """Return the checkout's gates, and whatever keeps them from being published.

        Two things can: an *obstacle* of the checkout, such as being on a hotfix branch, and the
        lack of a channel's keys (`unsignable`). Finding an obstacle may contact the git remote. So
        that is done only if a gate is stricter than the published one, or the request is to change
        the rules.
        """
        is_pause = isinstance(request, SetRollout) and request.policy.rollout == 0
        if is_pause or isinstance(request, WithdrawRelease):
            return Proposal()  # An emergency depends on neither git nor other channels' keys.
        gates = self.gates()
        tightened = tightened_gates(published, gates)
        if not (tightened or isinstance(request, ChangeRules)):
            return Proposal(gates)
        if obstacle := self.publisher.obstacle():
            return Proposal(gates, obstacle)
        unsignable = (name for name in tightened if not (self.dry_run or self.can_sign(name)))
        return Proposal(gates, unsignable=frozenset(unsignable))

    def publish(self, edit: Edit, prunings: Sequence[retention.Pruning] = ()) -> Publication:
        """Sign and publish an edit. Raises ThresholdError."""
        for pruning in prunings:
            retention.apply(edit, pruning)
        signed = edit.publish()
        self._on_publish(edit.state)
        if self.store.is_bucket:
            with suppress(StrakeError):  # The change is published, whatever happens now.
                self._catch_up(edit.state)
        written = frozenset(edit.transaction.written)
        return Publication(signed, written, tuple(prunings), tuple(edit.notes))

    def _catch_up(self, shown: State) -> None:
        """Repeat `on_publish` until the web pages show the newest state of a bucket.

        A bucket has no lock. Someone may publish just after us and write the pages, which we then
        overwrite with those of our older state, `shown`.
        """
        for _ in range(_ATTEMPTS):
            newest = timestamp_version(self.store.read(TIMESTAMP) or b"")
            if newest == shown.timestamp.signed.version:
                return
            shown = self.state() or shown
            self._on_publish(shown)

    def prune(
        self, edit: Edit, channels: Sequence[str], now: datetime.datetime
    ) -> list[retention.Pruning]:
        """Apply the retention setting to some channels. Return the files for `publish` to drop."""
        keep = settings.load(self.store).keep_releases if channels else None
        if not keep:
            return []
        approved = self.change(edit, PruneReleases(keep, tuple(channels)), now)
        planned = retention.plan(edit.state, approved.state)
        return [pruning for pruning in planned if pruning.channel in channels]

    def to_prune(
        self, state: State, now: datetime.datetime, keep: int | None = None
    ) -> list[retention.Pruning]:
        """Return what retention removes from a state. `keep` overrides the setting."""
        keep = keep or settings.load(self.store).keep_releases
        if not keep:
            return []
        request = PruneReleases(keep, state.channel_names())
        published = self.published(state, now)
        approved = self._decide(published, request, now)
        return retention.plan(state, approved.state)


def retried(operation: Callable[_Arguments, _Result]) -> Callable[_Arguments, _Result]:
    """Make an operation try again, with a later `now`, if another publisher came in between.

    The operation must have the arguments `repository` and `now`. Two errors cause a retry:

    - ConflictError: another publisher has changed the bucket. A directory has a lock instead.
    - ClockError: the last signature is later than `now`. The other publisher may have signed while
      we waited for the directory's lock, or on a host whose clock is slightly ahead.

    Only in a bucket is there a pause between the attempts.
    """
    signature = inspect.signature(operation)

    @functools.wraps(operation)
    def wrapper(*args: _Arguments.args, **options: _Arguments.kwargs) -> _Result:
        call = signature.bind(*args, **options)
        started = time.monotonic()
        now = call.arguments["now"]
        is_bucket = call.arguments["repository"].store.is_bucket
        for delay in _BACKOFF.delays(_ATTEMPTS - 1):
            try:
                return operation(*call.args, **call.kwargs)
            except ConflictError, ClockError:
                if is_bucket:
                    time.sleep(delay * random.uniform(0.5, 1.5))
            call.arguments["now"] = now + datetime.timedelta(seconds=time.monotonic() - started)
        return operation(*call.args, **call.kwargs)

    return wrapper
