"""Build provenance of a release: an in-toto statement (v1) with a SLSA provenance predicate (v1).

The list of dependencies is complete: it has the digests of the commit, of every lock file, and of
the Debian packages in the package lock.

The parts, from top to bottom:

    build_info  collects the facts from the source tree, the lock files and the build host
    statement   encodes them, without I/O
"""

from release.contents.provenance.build_info import gather
from release.contents.provenance.statement import PREDICATE, BuildInfo, Dependency, statement

__all__ = ["PREDICATE", "BuildInfo", "Dependency", "gather", "statement"]
