"""Find from the package locks, without a build, which packages a cut would take back."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

from release.repository import DamagedError, State
from release.rules.requests import Loss
from release.source_tree.git import GitError
from release.vendor.brand.packages import debian_architectures
from release.workflows.hotfix.contents import Contents
from release.workflows.hotfix.guard import FLAG, Guard, replaced
from release.workflows.hotfix.regressions import listing, older_packages
from release.workflows.sources import archive
from services.lib.release.version import Version
from tools.brand import Brand
from tools.debian import sources
from tools.debian.errors import LockError
from tools.debian.lock import NATIVE

_HINT = f"nothing was built; update them with bump --only NAME, or accept the loss with {FLAG}"


def in_locks(
    guard: Guard, state: State, name: str, brand: Brand, version: Version
) -> Iterator[Loss]:
    """Compare the locks of HEAD with those of each release that `version` replaces in a channel.

    A release that cannot be read is left to the guard, which also compares the built packages.
    """
    channel = state.channel(name)
    for offer in replaced(channel, version) if channel else ():
        with suppress(DamagedError, GitError, LockError):
            commit = guard.published(state, name, offer).commit
            if not commit or not guard.checkout.find(commit):
                continue
            old = _locked(guard, brand, offer.version, commit)
            if found := older_packages(old, _locked(guard, brand, version, "HEAD")):
                yield Loss(f"what {name} has in {offer.version}:{listing(found)}", _HINT)


def _locked(guard: Guard, brand: Brand, version: Version, commit: str) -> Contents:
    checkout = guard.checkout
    packages = {}
    for architecture in debian_architectures(brand):
        unused = archive.unused_sets(brand) if architecture == NATIVE else set()
        packages[architecture] = {
            package.name: {"version": package.version}
            for package in archive.locked_at(checkout.built, commit, checkout.brand, [architecture])
            if package.arch in (architecture, "all") and sources.shipped_sets(package) - unused
        }
    return Contents(version, commit, packages)
