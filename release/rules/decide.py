"""Approve or refuse a change of the channels. Every change goes through `decide`.

It takes the published state and a request, and returns the new state:

1. If the checkout has stricter requirements (its `Proposal`), the channels take them over.
2. The request is applied: a release is added, a percentage is set, and so on.
3. The change may send machines to another release, as a withdrawal sends them to the one before. If
   that release has a blocker, it is paused.
4. The change is refused if an update barrier would reach more machines than its own percentage
   allows.
5. It is refused if it strands machines. A pause, and a withdrawal with `--allow-stranding`, only
   get a warning.

A *barrier* is a release that machines must install on their way to a later one. A *blocker* speaks
against a release, as a failed check does. A *loss* is something that the channel's machines have
and the release lacks. *Stranded* machines cannot reach the release that is meant for them.
"""

import datetime
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from release.errors import RefusedError, RepositoryError
from release.manifest import Policy
from release.rules import admission, barriers, blockers, losses
from release.rules.checks import Waiver, upgraded_from
from release.rules.exposure import advanced, live_offers, reconciled
from release.rules.gates import GateRules, loosenings, stricter
from release.rules.model import ChannelState, OfferHistory, PublishedState
from release.rules.paths import stranded_versions
from release.rules.pruning import kept_releases
from release.rules.reasons import published_reason
from release.rules.record import Record
from release.rules.requests import (
    AddRelease,
    ChangeRequest,
    ChangeRules,
    FactsLookup,
    Loss,
    PauseChannels,
    Proposal,
    PruneReleases,
    RecordDecisions,
    ReleaseFacts,
    RenewChannels,
    SetRollout,
    WithdrawRelease,
)
from release.rules.version_lists import named_versions
from release.rules.violations import describe_stranding
from services.lib.release.version import Version
from services.lib.trust.layout import Withdrawal


@dataclass(frozen=True, slots=True)
class ApprovedChange:
    """The result of a request.

    Attributes:
        state: the state after the request.
        before: the state before the request.
        channels: the channels that the request was about.
        changed: the channels to sign. They include those whose rules the checkout has tightened.
        record: how the release met each requirement, if the request adds one to a channel with a
            gate.
        notes: what the user should know, including everything that was not asked for.
    """

    state: PublishedState
    before: PublishedState
    channels: tuple[str, ...]
    changed: tuple[str, ...]
    record: Record | None
    notes: tuple[str, ...]


def decide(
    published: PublishedState,
    proposal: Proposal,
    request: ChangeRequest,
    now: datetime.datetime,
    facts_of: FactsLookup = lambda *_: ReleaseFacts(),
) -> ApprovedChange:
    """Return the state after a request from a checkout with the rules in `proposal`.

    `facts_of` looks up a release that the request does not name.

    Raises:
        ReleaseError: the request is invalid, or would break a rule.
    """
    current = {name: reconciled(channel, now) for name, channel in published.channels.items()}
    before = replace(published, channels=current)
    draft = _Draft(before, proposal, now.replace(microsecond=0))
    draft.tighten()
    match request:
        case AddRelease():
            channels = [draft.add(request)]
        case SetRollout():
            channels = [draft.set_rollout(request)]
        case WithdrawRelease():
            channels = draft.withdraw(request)
        case PruneReleases():
            channels = list(draft.prune(request))
        case ChangeRules():
            channels = [draft.change_rules(name, request) for name in request.channels]
        case RecordDecisions():
            channels = list(draft.record_decisions(request))
        case PauseChannels():
            named = map(draft.state.channel, request.channels)
            channels = [channel.with_paused(channel.versions) for channel in named]
        case RenewChannels():
            channels = [draft.state.channel(name) for name in request.channels]
    for channel in channels:
        old = before.channels[channel.name]
        if channel.listing != old.listing:
            channel = draft.with_blocked_releases_paused(old, channel, request, facts_of)
            _require_rollouts_obeyed(old, channel)
            channel = draft.with_paths_kept(old, channel, request)
            draft.warn_of_later_channels(old, channel)
        # `advanced` starts and stops the clocks that count for how long each release is offered.
        draft.put(advanced(channel, now))
    names = tuple(channel.name for channel in channels)
    draft.warn_of_weaker_rules(published.channels if isinstance(request, RenewChannels) else names)
    return ApprovedChange(
        state=draft.state,
        before=before,
        channels=names,
        changed=tuple(draft.changed),
        record=draft.record,
        notes=tuple(draft.notes),
    )


@dataclass(slots=True)
class _Draft:
    """The state while one request is decided.

    The method for a request returns the changed channels, which `decide` checks and then `put`s
    into `state`. `changed` has the names of the channels that were put, as an ordered set.
    """

    state: PublishedState
    proposal: Proposal
    now: datetime.datetime
    changed: dict[str, None] = field(default_factory=dict)
    record: Record | None = None
    notes: list[str] = field(default_factory=list)

    def put(self, channel: ChannelState) -> None:
        self.state = replace(self.state, channels={**self.state.channels, channel.name: channel})
        self.changed[channel.name] = None

    def tighten(self) -> None:
        """Take over what the checkout requires beyond the published rules.

        If the checkout must not publish rules (its `obstacle`, such as "is on a hotfix branch"), or
        lacks a channel's key, the user only gets a note.
        """
        for name, gate in tightened_gates(self.state, self.proposal.gates).items():
            channel = self.state.channels[name]
            unpublished = f"note: this checkout's rules for {name} are not published, because"
            if self.proposal.obstacle:
                self.notes.append(f"{unpublished} it {self.proposal.obstacle}")
            elif name in self.proposal.unsignable:
                self.notes.append(f"{unpublished} that needs the key of {name}")
            else:
                what = "stricter rules" if channel.gate else "its rules"
                self.notes.append(f"{name} takes {what} from this checkout: {gate.summary()}")
                self.put(replace(channel, gate=gate))

    def warn_of_weaker_rules(self, names: Iterable[str]) -> None:
        for name in names:
            if weaker := self._loosenings(name):
                self.notes.append(
                    f"warning: the published rules of {name} apply, and not this checkout's "
                    f"({weaker}); pull, or publish them with `rules {name} --loosen --why REASON`"
                )

    def add(self, request: AddRelease) -> ChannelState:
        """Admit a release: accept its losses, judge it by the gate, set its share and barriers."""
        name = request.channel
        version = request.offer.version
        channel = self.state.channel(name)
        request.policy.check(version)
        admission.require_unpublished(self.state, name, request.offer)
        upstream = list(self.state.upstream_of(name))
        if request.source:
            upstream = [self.state.channel(request.source), *upstream]
            upstream[0].require_images(version, "promoted")
        channel.require_images(request.policy.barrier, "a barrier")
        lost = (
            *admission.line_losses(channel, request),
            *admission.variant_losses(channel, request.offer, request.waiver.for_losses.names),
            *request.facts.losses,
        )
        channel = self._with_losses_accepted(channel, version, lost, request.waiver)
        judged = admission.qualification(
            self.state, self.proposal, name, version, request.facts, self.now
        )
        record = admission.require_qualified(
            judged, name, version, request.facts, request.waiver.for_checks
        )
        if record.findings:
            self.record = record
            channel = replace(channel, records={**channel.records, version: record})
        offer = replace(
            request.offer,
            since=self.now,
            rollout=self._first_rollout(request),
            cohort=admission.inherited_cohort(channel, version),
        )
        channel = self._with_bases_paused(channel.with_offers([offer]), version)
        return barriers.with_all_barriers(channel, upstream, version, request.policy.barrier)

    def set_rollout(self, request: SetRollout) -> ChannelState:
        """Change a release's percentage or barrier.

        A decrease, such as from 50 % to 10 %, does not have to pass the gate. Neither does a pause,
        which sets 0 %. For any other request, even one that leaves 50 % at 50 %, the release's
        losses and its gate are judged again.
        """
        channel = self.state.channel(request.channel)
        version = request.version
        offer = channel.require(version)
        request.policy.check(version)
        percent = offer.rollout if request.policy.rollout is None else request.policy.rollout
        is_decrease = percent == 0 or percent < offer.rollout
        if not is_decrease:
            channel.require_images(version, "offered")
            lost = request.facts.losses
            # `requalified` reads the channel from the state, so the new exemptions must be there.
            self.put(self._with_losses_accepted(channel, version, lost, request.waiver))
            channel = blockers.requalified(self.state, self.proposal, request, self.now)
        channel = channel.with_offers([replace(offer, rollout=percent)])
        if not is_decrease:
            channel = self._with_bases_paused(channel, version)
            upstream = list(self.state.upstream_of(channel.name))
            channel = barriers.with_all_barriers(channel, upstream, version, request.policy.barrier)
        elif request.policy.barrier:
            channel = barriers.with_barrier(channel, version, request.policy.barrier)
        # Suppose that this release is 401.0.0, and is the barrier of 402.0.0. If it is paused,
        # 402.0.0 is paused too. Any other percentage below 100 is left to
        # `_require_rollouts_obeyed`.
        behind = barriers.offered_behind(channel, version)
        if behind and percent == 0:
            self.notes.append(
                f"note: this also pauses {named_versions(behind)}, because machines would install "
                f"the barrier {version} on the way there"
            )
            return channel.with_paused(behind)
        return channel

    def withdraw(self, request: WithdrawRelease) -> list[ChannelState]:
        """Withdraw a release from the named channels, or from all. Return those that change.

        A channel that has withdrawn it already takes the new reason, and any other is normally
        skipped. But the repository may have been restored from a backup that is older than the
        release (`is_lost`). No channel offers it then, and each records the withdrawal anyway.
        """
        version = request.version
        withdrawal = Withdrawal(version, _reason(request.why, "a withdrawal"), self.now)
        changed = []
        unique_names = dict.fromkeys(request.channels or self.state.channels)
        for channel in map(self.state.channel, unique_names):
            if channel.listing.offer(version) or request.is_lost:
                offers = tuple(offer for offer in channel.offers if offer.version != version)
                withdrawn = (*channel.listing.withdrawn, withdrawal)
                listing = replace(channel.listing, offers=offers, withdrawn=withdrawn)
                changed.append(replace(channel, listing=listing))
                continue
            corrected = tuple(
                replace(entry, why=withdrawal.why) if entry.version == version else entry
                for entry in channel.listing.withdrawn
            )
            if corrected != channel.listing.withdrawn:
                listing = replace(channel.listing, withdrawn=corrected)
                changed.append(replace(channel, listing=listing))
        if request.is_lost:
            # The release's percentage was lost too. A later hotfix of the release would inherit
            # that percentage, so record the safest one, 0 %.
            paused = OfferHistory(rollout=0)
            changed = [channel.with_history(version, paused) for channel in changed]
        if not changed:
            message = f"no channel contains {version}"
            raise RepositoryError(message, "list the releases", command="./strake channels")
        return changed

    def prune(self, request: PruneReleases) -> Iterator[ChannelState]:
        """Yield each channel in which retention removes images, with those releases paused."""
        kept = kept_releases(self.state, self.proposal, request.keep, self.now.date())
        for channel in map(self.state.channel, request.channels):
            offered = {offer.version for offer in channel.offers}
            if due := offered - kept.keys() - channel.pruned:
                yield replace(channel.with_paused(due), pruned=channel.pruned | due)

    def change_rules(self, name: str, request: ChangeRules) -> ChannelState:
        """Remove barriers, or publish the checkout's looser rules. Each needs a reason.

        Stricter rules need nothing here, because `tighten` has taken them over.
        """
        channel = self.state.channel(name)
        for version in request.remove_barriers:
            self._require_barrier(version)
            why = _reason(request.why, "removing a barrier")
            channel = barriers.without_barrier(channel, version)
            channel = channel.with_exemption(f"removed the barrier {version}", why, self.now)
        if request.remove_barriers and not request.loosen:
            return channel
        if self.proposal.obstacle:
            raise RefusedError(
                f"this checkout cannot publish rules, because it {self.proposal.obstacle}",
                "commit the rules on your main branch, pull, and run the command there",
            )
        if not (weaker := self._loosenings(name)):
            return channel
        if not request.loosen:
            raise RefusedError(
                f"this checkout would loosen the rules of {name}: {weaker}",
                "pull; if you do mean it, say why",
                command=f"./strake rules {name} --loosen --why REASON",
            )
        why = _reason(request.why, "loosening a rule")
        self.notes.append(f"{name} takes looser rules from this checkout: {weaker}")
        loosened = replace(channel, gate=self.proposal.gates[name])
        return loosened.with_exemption(weaker, why, self.now)

    def record_decisions(self, request: RecordDecisions) -> Iterator[ChannelState]:
        """Publish which of the vendor's decisions about vulnerabilities are in force.

        The decisions come from the checkout's audit.toml. An outdated checkout could undo a
        colleague's work in two ways. Both are refused, unless the request gives a reason:

        - The colleague has published a decision that the checkout lacks. (If the decision is in the
          checkout's git history, it was removed on purpose, and that is accepted.)
        - The colleague has retracted a decision that the checkout still has.
        """
        published = self.state.decisions
        decisions = published.followed_by(request.decisions)
        if decisions != published and request.obstacle:
            raise RefusedError(
                f"this checkout {request.obstacle}, and its decisions about vulnerabilities are "
                "not known to be the published ones",
                "pull on your main branch, and run the command there",
            )
        undone = "; ".join(published.undone_by(request.decisions, request.seen))
        if undone and not request.why:
            raise RefusedError(
                f"this checkout's audit.toml would {undone}",
                "pull; if you do mean it, pass --why REASON, which is published",
            )
        for channel in map(self.state.channel, request.channels):
            if undone:
                channel = channel.with_exemption(undone, _reason(request.why, "that"), self.now)
            if channel.decisions != decisions:
                yield replace(channel, decisions=decisions)

    def with_paths_kept(
        self, old: ChannelState, new: ChannelState, request: ChangeRequest
    ) -> ChannelState:
        """Refuse a change that newly strands machines, and warn about all that are stranded.

        A pause is not refused. Neither is a withdrawal with `allow_stranding`: its reason is
        published, and the stranded versions are recorded as `abandoned` until they have a path
        again.
        """
        is_pause = isinstance(request, SetRollout) and request.policy == Policy(rollout=0)
        stranded = stranded_versions(new)
        new = replace(new, abandoned=new.abandoned & stranded)
        if not stranded:
            return new
        newly_stranded = stranded - stranded_versions(old)
        problem, command = describe_stranding(new, newly_stranded or stranded)
        if newly_stranded and isinstance(request, WithdrawRelease):
            if not request.allow_stranding:
                raise RefusedError(
                    f"without {request.version} in {new.name}, {problem}",
                    "pass --allow-stranding to withdraw it anyway, or pause it until "
                    "it is replaced",
                    command=f"./strake rollout {request.version} {new.name} 0",
                )
            new = new.with_exemption(problem, _reason(request.why, "a withdrawal"), self.now)
            new = replace(new, abandoned=new.abandoned | newly_stranded)
        elif newly_stranded and not is_pause:
            hint = "promote the barrier first, or name a later release with --barrier"
            if command:
                hint += "; if machines no longer need it, remove it"
            raise RefusedError(f"after this change, {problem}", hint, command=command)
        self.notes.append(f"warning: in {new.name}, {problem}")
        return new

    def with_blocked_releases_paused(
        self, old: ChannelState, new: ChannelState, request: ChangeRequest, facts_of: FactsLookup
    ) -> ChannelState:
        """Keep a change from sending machines to another release that has a blocker.

        For example, withdrawing 402.0.0 sends machines to 401.0.0. If 401.0.0 has a blocker, it is
        paused. The release that the request names, the `subject`, is not examined here.

        A change may also make machines newly install a barrier that has a blocker. Such a change is
        refused. The exception is a decrease or a withdrawal that leaves the barriers as they are,
        because those requests may be urgent.
        """
        subject = request.offer.version if isinstance(request, AddRelease) else None
        is_decrease = False
        if isinstance(request, SetRollout | WithdrawRelease):
            subject = request.version
            before = old.listing.offer(subject)
            after = new.listing.offer(subject)
            is_decrease = before is not None and (after is None or after.rollout < before.rollout)
        new, notes = blockers.with_safe_fallback(self.state, new, subject, facts_of)
        self.notes += notes
        if not is_decrease or new.barriers != old.barriers:
            blockers.refuse_blocked_barriers(self.state, new, subject, facts_of)
        return new

    def warn_of_later_channels(self, old: ChannelState, new: ChannelState) -> None:
        """Warn if a new barrier is missing in a later channel, which already has the release.

        For example, 402.0.0 is in beta and stable, and now gets the barrier 401.0.0 in beta. Only a
        promotion or a rollout carries a barrier on, so stable still lets machines skip 401.0.0.
        """
        if new.barriers == old.barriers:
            return
        for name, later in self.state.channels.items():
            if new.name not in (channel.name for channel in self.state.upstream_of(name)):
                continue
            for offer in live_offers(later):
                if barriers.with_all_barriers(later, [new], offer.version) != later:
                    self.notes.append(
                        f"warning: {name} offers {offer.version} without a barrier of {new.name}; "
                        f"add it with `rollout {offer.version} {name} {offer.rollout}`"
                    )

    def _require_barrier(self, version: Version) -> None:
        channels = self.state.channels.values()
        if version not in (barrier.version for channel in channels for barrier in channel.barriers):
            message = f"{version} is not a barrier"
            raise RepositoryError(message, "list the barriers", command="./strake rules")

    def _loosenings(self, name: str) -> str:
        """Describe where the checkout asks less of a channel than is published, or return ""."""
        published = self.state.channels[name].gate
        proposed = self.proposal.gates.get(name)
        return ", ".join(loosenings(published, proposed)) if published and proposed else ""

    def _first_rollout(self, request: AddRelease) -> int:
        """Return the percentage at which a release enters: the given one, or an inherited one."""
        name = request.channel
        version = request.offer.version
        previous = upgraded_from(self.state.channels[name].listing, version)
        if (
            previous
            and previous.rollout < 100
            and not admission.is_hotfix_of(version, previous.version)
        ):
            self.notes.append(
                f"note: {name} offers {previous.version} to {previous.rollout} %, so many of its "
                "machines run another release"
            )
        if request.policy.rollout is not None:
            return request.policy.rollout
        percent, origin = admission.inherited_rollout(self.state, name, version, request.source)
        if percent < 100:
            self.notes.append(
                f"note: {version} goes to {percent} % of {name}, like {origin}; change that with "
                f"`rollout {version} {name} PERCENT`"
            )
        return percent

    def _with_losses_accepted(
        self, channel: ChannelState, version: Version, lost: Sequence[Loss], waiver: Waiver
    ) -> ChannelState:
        channel, notes = losses.with_losses_accepted(
            self.state, channel, version, lost, waiver.for_losses, self.now
        )
        self.notes += notes
        return channel

    def _with_bases_paused(self, channel: ChannelState, version: Version) -> ChannelState:
        """If `version` is a hotfix on offer, pause the partial rollouts of the releases it fixes.

        For example, 400.0.0 is at 50 %, and its hotfix 400.2.0 enters at 10 %. Without the pause,
        the other 40 % would go on installing the faulty release.
        """
        bases = {
            offer.version
            for offer in live_offers(channel)
            if admission.is_hotfix_of(version, offer.version)
            if offer.rollout < 100
        }
        if not (bases and channel.require(version).rollout):
            return channel
        self.notes.append(
            f"note: {version} takes over the rollout of {named_versions(bases)}, which is "
            "now paused"
        )
        return channel.with_paused(bases)


def tightened_gates(state: PublishedState, gates: Mapping[str, GateRules]) -> dict[str, GateRules]:
    """Return the combined rules of each channel for which `gates` ask more than is published."""
    tightened = {}
    for name, channel in state.channels.items():
        combined = stricter(channel.gate, gates.get(name))
        if combined != (channel.gate or GateRules()):
            tightened[name] = combined
    return tightened


def _require_rollouts_obeyed(old: ChannelState, new: ChannelState) -> None:
    """Refuse a change that gives a barrier to more machines than its own percentage allows.

    Suppose that the barrier 401.0.0 is at 10 %. Every machine that gets 402.0.0 installs 401.0.0
    first, whether or not it is among those 10 %. So a change that offers 402.0.0 is refused. If
    402.0.0 was on offer behind that limited barrier before the change too, the change is refused
    only if it raises the percentage of 402.0.0.
    """
    known = barriers.overruled_rollouts(old)
    for version, barrier in sorted(barriers.overruled_rollouts(new)):
        is_new = (version, barrier) not in known
        if is_new or new.require(version).rollout > old.require(version).rollout:
            raise RefusedError(
                f"machines would install the barrier {barrier} on their way to {version}, "
                f"beyond its rollout of {new.require(barrier).rollout} % in {new.name}",
                f"keep {version} at 0 %, or offer the barrier to all machines",
                command=f"./strake rollout {barrier} {new.name} 100",
            )


def _reason(text: str, what: str) -> str:
    """Return a reason as it is published. Raises RepositoryError if it is empty or too long."""
    if reason := published_reason(text):
        return reason
    raise RepositoryError(f"{what} needs a reason", "give one with --why")
