"""Examine a release that machines would take because another one is paused or withdrawn.

If 402.0.0 is withdrawn, machines fall back to 401.0.0. The rules then need its test results, and
what it would take from those machines, to decide whether to pause it too.
"""

from __future__ import annotations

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
    """Return as much as can be read. Neither damaged files nor `origin` may hold up a pause."""
    guard = Guard(repository.store, checkout, lambda _: None, fetch=False)
    facts = ReleaseFacts()
    with suppress(StrakeError, OSError):
        facts = stored_results(repository, offer.version, offer.manifest.sha256)
        facts = gather_facts(repository, manifest_of(repository.store, channel, offer))
        if state := repository.state():
            release = guard.published(state, channel, offer)
            facts = replace(facts, losses=guard.losses(state, channel, release))
    return facts
