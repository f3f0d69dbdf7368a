"""Build provenance of a release: an in-toto statement (v1) with a SLSA provenance predicate (v1).

`gather` collects the build information from the source tree, the lock files and the build host.
`statement` encodes it, without I/O. The list of dependencies is complete: it has the digests of the
commit, of every lock file, and of the Debian packages in the package lock.
"""

from release.contents.provenance.build_info import gather
from release.contents.provenance.statement import PREDICATE, BuildInfo, Dependency, statement

__all__ = ["PREDICATE", "Dependency", "BuildInfo", "gather", "statement"]
