"""What a repository needs to know about the checkout that changes it."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from release.repository.last_seen import LastSeen
from release.rules.gates import GateRules
from release.rules.requests import FactsLookup, ReleaseFacts


@dataclass(frozen=True, slots=True)
class PublishingCheckout:
    """Callbacks into the checkout. Each is called only when its answer matters.

    Attributes:
        gates: returns the rules that the checkout has for each channel.
        obstacle: returns why those rules must not be published, or "". It may ask `origin`.
        seen_states: returns the evidence of how far the repository has been.
        facts: returns what is known about a release that a request does not name.
    """

    gates: Callable[[], Mapping[str, GateRules]] = dict
    obstacle: Callable[[], str] = str
    seen_states: Callable[[], Iterable[LastSeen]] = tuple
    facts: FactsLookup = lambda *_: ReleaseFacts()
