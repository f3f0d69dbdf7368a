"""The vendor's published decisions about vulnerabilities, and who may change them.

Their text is in the VEX documents. A channel records which ones they are, so that a checkout can
neither bring back a retracted decision nor drop one that it has never seen.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class PublishedDecisions:
    """The decisions behind a channel's advisories.

    Attributes:
        revision: counts the changes in the whole repository. It is 0 before the first record.
        current: a short description of each decision, by its digest.
        retracted: the digests of the decisions that were published once, and then removed.
    """

    revision: int = 0
    current: Mapping[str, str] = field(default_factory=dict)
    retracted: frozenset[str] = frozenset()

    def followed_by(self, decisions: Mapping[str, str]) -> PublishedDecisions:
        """Return the record after these decisions have been published."""
        if self.revision and decisions == self.current:
            return self
        retracted = self.retracted.union(self.current).difference(decisions)
        return PublishedDecisions(self.revision + 1, decisions, retracted)

    def undone_by(self, decisions: Mapping[str, str], seen: Collection[str]) -> list[str]:
        """Describe what a checkout would undo. `seen` has the decisions in its git history."""
        revived = sorted(self.retracted.intersection(decisions))
        unknown = sorted(self.current.keys() - decisions.keys() - set(seen))
        return [
            *(f"bring back the retracted decision {decisions[digest]}" for digest in revived),
            *(f"drop the decision {self.current[digest]}" for digest in unknown),
        ]
