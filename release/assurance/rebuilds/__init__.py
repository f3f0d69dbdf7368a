"""Reproducible builds: rebuild a release independently, and count who has reproduced it.

The parts, from top to bottom:

    store      keeps the statements in the repository directory, outside the TUF metadata
    published  finds the manifest and source commit of a published release
    tally      verifies and counts the statements
    rebuild    builds the release in a clean clone and compares every artifact
    statement  the signed in-toto statement in which a rebuilder reports the resulting digests
    signer     checks a statement's signature without having its key

An artifact counts as reproduced when enough distinct trusted keys state that their rebuild had the
published digest. Statements signed with other keys are only counted as untrusted.
"""

from release.assurance.rebuilds.rebuild import Outcome, compare, rebuild
from release.assurance.rebuilds.statement import (
    commit_of,
    parse_report,
    report,
    statement,
)
from release.assurance.rebuilds.store import Store
from release.assurance.rebuilds.tally import Tally, tally

__all__ = [
    "Outcome",
    "Store",
    "Tally",
    "commit_of",
    "compare",
    "parse_report",
    "rebuild",
    "report",
    "statement",
    "tally",
]
