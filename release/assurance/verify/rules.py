"""Find the rules that a repository breaks, for `verify` and `channels`."""

import datetime
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace

from release.assurance.qualification.evidence import RESULTS
from release.assurance.qualification.gate import stored_results, weigh_results
from release.repository import Repository, State, supplements
from release.repository.channel_log import read_published
from release.repository.supplements import DECISIONS
from release.rules.exposure import installed_offers, live_offers
from release.rules.model import ChannelState, PublishedState
from release.rules.requests import ReleaseFacts
from release.rules.violations import Violation, find_violations
from release.signing.sigstore import Verifier
from services.lib.trust import Offer, Session, TrustError
from services.lib.trust.layout import VULNERABILITIES, custom_fields, previous_channel


def violations_in_session(
    session: Session, names: Sequence[str], signers: Verifier
) -> list[Violation]:
    """Judge some channels as a client sees them. Raises TrustError.

    The state is judged as of the time at which the timestamp was signed, or else as of its expiry.
    `signers` verifies the signatures of the releases' test results.
    """
    as_of = session.freshness.signed or session.timestamp.expires
    state = read_published(session, as_of, names)
    previous = {previous_channel(name) for name in names}.intersection(session.channel_names())
    # The previous channels only show how many days a release has spent there. The caller has not
    # asked about them, so it is no error if they cannot be read.
    with suppress(TrustError):
        others = read_published(session, as_of, sorted(previous.difference(names)))
        state = replace(state, channels={**state.channels, **others.channels})

    def results(offer: Offer) -> ReleaseFacts:
        bundles: dict[str, bytes] = {}
        absent: list[str] = []
        with suppress(TrustError):  # The report about the release names that error.
            bundles.update(RESULTS.fetch(offer.version, session.unsigned))
            absent = RESULTS.unavailable(offer.version, session.unsigned, bundles)
        return weigh_results(offer.version, offer.manifest.sha256, bundles.items(), absent, signers)

    facts = {offer.version: results(offer) for offer in _installed(state)}
    found = list(find_violations(state, facts))
    for name in names:
        lists = session.supplement(name, VULNERABILITIES).values()
        found += _outdated_advisories(state.channels[name], (file.custom for file in lists))
    return [violation for violation in found if violation.channel in names]


def violations_in_directory(
    repository: Repository, state: State, now: datetime.datetime
) -> list[Violation]:
    """Judge all channels of the publisher's repository."""
    published = state.for_rules(now)
    facts = {
        offer.version: stored_results(repository, offer.version, offer.manifest.sha256)
        for offer in _installed(published)
    }
    found = list(find_violations(published, facts))
    for name, channel in published.channels.items():
        lists = supplements.listed(state, name, VULNERABILITIES).values()
        found += _outdated_advisories(channel, (file.custom for file in lists))
    return found


def _installed(state: PublishedState) -> list[Offer]:
    return [offer for channel in state.channels.values() for offer in installed_offers(channel)]


def _outdated_advisories(channel: ChannelState, lists: Iterable[object]) -> Iterator[Violation]:
    """Yield a violation if a live release's vulnerability list predates the published decisions.

    `lists` has the custom TUF fields of each of the channel's vulnerability lists.
    """
    live = {str(offer.version) for offer in live_offers(channel)}
    of_live = (fields for fields in map(custom_fields, lists) if fields.get("version") in live)
    revisions = (fields.get(DECISIONS, 0) for fields in of_live)
    if any(revision < channel.decisions.revision for revision in revisions):
        problem = "a release on offer has advisories that do not rest on the published decisions"
        yield Violation(channel.name, problem, f"./strake publish-advisories {channel.name}")
