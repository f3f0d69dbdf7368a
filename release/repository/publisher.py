"""What a repository needs to know about the checkout that changes it."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from release.repository.lineage import Sighting
from release.rules.checks import Results
from release.rules.gates import GateRules
from services.lib.trust.layout import Offer


@dataclass(frozen=True, slots=True)
class PublishingCheckout:
    """Callbacks into the checkout. Each is called only when its answer matters.

    Attributes:
        gates: returns the rules that the checkout has for each channel.
        obstacle: returns why those rules must not be published, or "". It may ask `origin`.
        sightings: returns the evidence of how far the repository has been.
        results: returns the trusted test results of a release.
    """

    gates: Callable[[], Mapping[str, GateRules]] = dict
    obstacle: Callable[[], str] = str
    sightings: Callable[[], Iterable[Sighting]] = tuple

    results: Callable[[Offer], Results] = lambda _: {}
