"""Third-party programs for tests. They come from locked packages and need no installation."""

import functools
from pathlib import Path

from tools.debian import lock, toolstree
from tools.debian.launchers import launchers
from tools.workspace import store_dir

_ROOT = Path(__file__).resolve().parents[2]
_LOCKS = (
    "os/packages/packages.lock",
    "3rdparty/debian/bookworm.lock",
    "3rdparty/debian/browser.lock",
    "3rdparty/debian/trixie.lock",
)


@functools.cache
def package_tree(name: str) -> Path:
    """Return the directory into which a package set is unpacked.

    Tests that call this need HOME and XDG_CACHE_HOME to find the cache.

    Raises:
        DebianError: the packages cannot be fetched.
    """
    locks = [lock.load(_ROOT / path) for path in _LOCKS]
    packages = next(one.subset(name) for one in locks if name in one.sets)
    return toolstree.materialise(packages, store_dir())


@functools.cache
def programs(name: str) -> Path:
    """Return the directory of a package set's programs, as in `programs("peers") / "curl"`.

    The programs do not depend on the host's libraries. Raises DebianError, as `package_tree` does.
    """
    return launchers(package_tree(name), store_dir())
