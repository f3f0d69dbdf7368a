"""Find from the package locks, without a build, which packages a cut would downgrade.

This lets a cut fail before its long build. A `Loss` is something that a channel's machines have and
the new release lacks. The `Guard` has the repository's files and the git checkout.
"""

from collections.abc import Iterator
from contextlib import suppress

from release.branding.brand.packages import debian_architectures
from release.repository import DamagedError, State
from release.rules.requests import Loss
from release.source_tree.git import GitError
from release.workflows.comparison.guard import (
    Guard,
    locked_package,
    replaced,
    withdrawn_predecessors,
)
from release.workflows.comparison.regressions import lost_packages
from release.workflows.hotfix.contents import Contents, published_commit
from release.workflows.sources import archive
from services.lib.release.version import Version
from tools.brand import Brand
from tools.debian import sources
from tools.debian.errors import LockError
from tools.debian.lock import NATIVE


def in_locks(
    guard: Guard, state: State, name: str, brand: Brand, version: Version
) -> Iterator[Loss]:
    """Yield a loss for each package that is older in the locks of HEAD than in the channel `name`.

    HEAD is compared with each release from which the channel's machines would update to `version`.
    That includes withdrawn releases that some machines may still run.

    A release is skipped if its locks cannot be read, for example because this checkout lacks its
    commit. Nothing is lost by that, because the cut compares the packages again after the build.
    """
    channel = state.channel(name)
    if channel is None:
        return
    offered = (offer.version for offer in replaced(channel, version))
    for old in (*withdrawn_predecessors(channel, version), *offered):
        with suppress(DamagedError, GitError, LockError):
            commit = published_commit(guard.store, state, name, old)
            if not commit or not guard.checkout.find(commit):
                continue
            new = _locked(guard, brand, version, "HEAD")
            lost = lost_packages(_locked(guard, brand, old, commit), new)
            yield from guard.as_losses(lost, channel, old, new)


def _locked(guard: Guard, brand: Brand, version: Version, commit: str) -> Contents:
    """Return the packages that a commit's locks ship in a brand's release, by architecture.

    A lock puts each package into sets by its use, such as `image`, or `metal` for that flavor. A
    package is included if one of its sets ships in releases and is used by this brand.
    """
    checkout = guard.checkout
    packages = {}
    for architecture in debian_architectures(brand):
        # `unused_sets` names only sets of amd64, which is `NATIVE`.
        unused = archive.unused_sets(brand) if architecture == NATIVE else set()
        packages[architecture] = {
            package.name: locked_package(package)
            for package in archive.locked_at(checkout.built, commit, checkout.brand, [architecture])
            if package.arch in (architecture, "all") and sources.shipped_sets(package) - unused
        }
    return Contents(version, commit, packages)
