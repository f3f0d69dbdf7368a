"""Examine a release that machines would take because a newer one is paused or withdrawn.

For example, once 402.0.0 is withdrawn, the channel's machines update to 401.0.0 instead. The
channel's rules must decide whether to pause 401.0.0 too. For that, they need the test results of
401.0.0, and its losses.
"""

from contextlib import suppress
from dataclasses import replace

from release.assurance.qualification.gate import gather_facts, stored_results
from release.repository import Repository
from release.rules.requests import ReleaseFacts
from release.workflows.comparison.guard import Guard
from release.workflows.hotfix.checkout import Checkout
from release.workflows.hotfix.contents import manifest_of
from services.lib.errors import StrakeError
from services.lib.trust.layout import Offer


def facts_in_emergency(
    repository: Repository, checkout: Checkout, channel: str, offer: Offer
) -> ReleaseFacts:
    """Return the test results and the losses of the release `offer`, as far as they can be read.

    A pause is urgent, so nothing is fetched from git's `origin`, and a damaged file is no error.
    The facts are read in three steps: the test results, the rebuilders' statements, and the losses.
    If a step fails, the facts from the steps before it are returned.
    """
    guard = Guard(repository.store, checkout, lambda _: None, fetch=False)
    facts = ReleaseFacts()
    with suppress(StrakeError, OSError):
        facts = stored_results(repository, offer.version, offer.manifest.sha256)
        facts = gather_facts(repository, manifest_of(repository.store, channel, offer))
        if state := repository.state():
            release = guard.published(state, channel, offer)
            facts = replace(facts, losses=guard.losses(state, channel, release))
    return facts
