"""From a commit to a published release.

    version → recorded in the tree → built → staged → checked → signed → published

Nothing is visible before the last step, which is one atomic rename (`release.repository`);
whatever fails before leaves the repository as it was and the staging directory gone. What
was built stays cached, so that a second try is quick. Two cuts at once do not mix: the
second one is told that the first is under way.
"""

from release.cut.checks import CHECKS, Candidate, Check, Verdict
from release.cut.cut import CutError, Effects, Request, Result, cut, published

__all__ = [
    "CHECKS",
    "Candidate",
    "Check",
    "CutError",
    "Request",
    "Result",
    "Verdict",
    "Effects",
    "cut",
    "published",
]
