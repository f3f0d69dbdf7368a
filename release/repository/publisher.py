"""What a repository needs to know about the git checkout from which it is changed.

The checkout has its own copy of the channels' requirements, which may be stricter than the
published ones. Its tags and its host show whether the repository is an outdated copy.
"""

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
        obstacle: returns why those rules must not be published, such as `is on a hotfix branch`,
            or "" if they may be. It may contact the git remote `origin`.
        seen_states: returns the timestamp versions that the repository is known to have reached.
        facts: returns the test results of a release, and what machines would lose by installing
            it. The rules need this when a change gives machines another release than the one that
            the command names. For example, a withdrawal of 402.0.0 makes machines get 401.0.0, so
            the rules ask for the facts about 401.0.0.

    The defaults return empty values, as if there were no checkout.
    """

    gates: Callable[[], Mapping[str, GateRules]] = dict
    obstacle: Callable[[], str] = str
    seen_states: Callable[[], Iterable[LastSeen]] = tuple
    facts: FactsLookup = lambda *_: ReleaseFacts()
