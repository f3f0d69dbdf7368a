"""The published state of a repository, as far as its rules need it."""

import datetime
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace

from release.errors import RefusedError, RepositoryError
from release.rules.decisions import PublishedDecisions
from release.rules.gates import GateRules
from release.rules.record import Record
from services.lib.release.version import Version
from services.lib.text.times import rfc3339
from services.lib.trust.layout import Channel, Offer, previous_channel

Span = tuple[int, int]
"""The start and the end of a period, in Unix seconds."""


@dataclass(frozen=True, slots=True, order=True)
class Barrier:
    """Machines must run at least `version` before they install `needed_from` or a later release."""

    version: Version
    needed_from: Version


@dataclass(frozen=True, slots=True)
class OfferHistory:
    """What a channel remembers about one of its releases, also after a withdrawal.

    Attributes:
        rollout: its last percentage.
        spans: the finished periods in which machines were offered it.
        offered_since: the start of the current period in Unix seconds, or 0.
        waived: what was waived after it had entered the channel, such as the digests of failures.
    """

    rollout: int = 100
    spans: tuple[Span, ...] = ()
    offered_since: int = 0
    waived: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Exemption:
    """A published entry that says when and why a rule was loosened or overridden."""

    when: str
    what: str
    why: str


@dataclass(frozen=True, slots=True)
class ChannelState:
    """A channel with its rules.

    Attributes:
        listing: the offers and withdrawals, as machines read them.
        gate: None until a checkout has published requirements.
        lifted: the barriers that were removed on purpose, and that no promotion brings back.
        abandoned: the versions whose machines a withdrawal has stranded on purpose.
        records: what the releases had passed when they entered the channel.
    """

    listing: Channel
    gate: GateRules | None = None
    barriers: tuple[Barrier, ...] = ()
    lifted: frozenset[Version] = frozenset()
    history: Mapping[Version, OfferHistory] = field(default_factory=dict)
    abandoned: frozenset[Version] = frozenset()
    exemptions: tuple[Exemption, ...] = ()
    decisions: PublishedDecisions = field(default_factory=PublishedDecisions)
    pruned: frozenset[Version] = frozenset()
    records: Mapping[Version, Record] = field(default_factory=dict)

    @property
    def name(self) -> str:
        """The channel's name."""
        return self.listing.name

    @property
    def offers(self) -> tuple[Offer, ...]:
        """The channel's releases, newest first."""
        return self.listing.offers

    @property
    def versions(self) -> list[Version]:
        """Every version that the channel has carried, and so machines may run, oldest first."""
        withdrawn = (withdrawal.version for withdrawal in self.listing.withdrawn)
        return sorted([*(offer.version for offer in self.offers), *withdrawn])

    def require(self, version: Version) -> Offer:
        """Return the offer of a version. Raises RepositoryError if there is none."""
        if offer := self.listing.offer(version):
            return offer
        message = f"{self.name} does not contain version {version}"
        raise RepositoryError(message, "list the releases", command="./strake channels")

    def require_images(self, version: Version | None, purpose: str) -> None:
        """Raise RefusedError if a release was pruned."""
        if version in self.pruned:
            raise RefusedError(
                f"{version} cannot be {purpose}: retention has removed its images from {self.name}",
                "choose a newer release",
            )

    def history_of(self, version: Version) -> OfferHistory:
        """Return what the channel remembers about a release."""
        return self.history.get(version) or OfferHistory()

    def with_history(self, version: Version, history: OfferHistory) -> ChannelState:
        """Return the state with one release's history replaced."""
        return replace(self, history={**self.history, version: history})

    def with_offers(self, changed: Iterable[Offer]) -> ChannelState:
        """Return the state with offers added or replaced."""
        offers = {offer.version: offer for offer in (*self.offers, *changed)}
        ordered = tuple(offers[version] for version in sorted(offers, reverse=True))
        return replace(self, listing=replace(self.listing, offers=ordered))

    def with_paused(self, versions: Collection[Version]) -> ChannelState:
        """Return the state with some releases at 0 %."""
        paused = (offer for offer in self.offers if offer.version in versions)
        return self.with_offers(replace(offer, rollout=0) for offer in paused)

    def with_exemption(self, what: str, why: str, now: datetime.datetime) -> ChannelState:
        """Return the state with one more published exemption."""
        return replace(self, exemptions=(*self.exemptions, Exemption(rfc3339(now), what, why)))


@dataclass(frozen=True, slots=True)
class PublishedState:
    """All channels. `outages` are the periods in which the timestamp had expired."""

    channels: Mapping[str, ChannelState]
    outages: tuple[Span, ...] = ()

    @property
    def decisions(self) -> PublishedDecisions:
        """The newest decisions about vulnerabilities that any channel has published."""
        found = (channel.decisions for channel in self.channels.values())
        return max(found, key=lambda decisions: decisions.revision, default=PublishedDecisions())

    def channel(self, name: str) -> ChannelState:
        """Return a channel. Raises RepositoryError if there is none of that name."""
        if name not in self.channels:
            known = ", ".join(self.channels)
            raise RepositoryError(f"there is no channel {name}", f"the channels are: {known}")
        return self.channels[name]

    def upstream_of(self, name: str) -> Iterator[ChannelState]:
        """Yield the channels that a release passes before this one, the nearest first."""
        while name := previous_channel(name):
            if name in self.channels:
                yield self.channels[name]
