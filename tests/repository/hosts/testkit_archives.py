"""Mocks of Debian's servers on loopback, with which hosts_test.py sees where a build downloads.

They serve the real locked packages. The servers are:

    host      the mirror in the host's apt sources, which has all packages
    vendor    another company's apt archive in those sources, which refuses every request
    default   Debian's default mirror, which has all packages but those of Debian 11 (bullseye)
    old       Debian's archive of old releases, which has those of Debian 11
    snapshot  Debian's snapshot archive, which has only the package debootstrap

Strake reads the URLs of `default` and `old` from its locked debootstrap package. The tests
therefore lock a fake debootstrap, which names the mocks.
"""

from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from urllib.parse import unquote

from tools.debian import commands, fetch, lock, testkit
from tools.debian.lock import LockedPackage
from tools.workspace import store_dir

SERVERS = ("host", "vendor", "default", "old", "snapshot")


class _Pool(dict[str, bytes]):
    """The files of a mirror, which are read from the real store when they are requested."""

    def __init__(self, packages: Iterable[LockedPackage]) -> None:
        self._packages = {f"/{package.pool}": package for package in packages}

    def get(self, path: str) -> bytes | None:  # type: ignore[override]
        package = self._packages.get(unquote(path))
        if package is None:
            return None
        return fetch.ensure([package], store_dir())[package.name].read_bytes()


@dataclass(frozen=True, slots=True)
class Archives:
    """The running mocks and their URLs, by the names in `SERVERS`."""

    mocks: dict[str, testkit.FakeMirror]
    urls: dict[str, str]
    debootstrap: LockedPackage

    def lock_debootstrap(self, clone: Path) -> None:
        """Give a clone the debootstrap that names the mocks as Debian's public mirrors."""
        path = clone / "3rdparty/debian/debootstrap.lock"
        path.write_text(lock.dump(replace(lock.load(path), packages=(self.debootstrap,))))

    def requests(self) -> dict[str, int]:
        """Return the number of requests of each server that has had any."""
        return {name: len(mock.requests) for name, mock in self.mocks.items() if mock.requests}


@contextmanager
def serving(tree: Path) -> Iterator[Archives]:
    """Run all mocks during the block, with the packages that the source tree `tree` has locked."""
    locks = map(commands.lock_file_of, commands.package_list_paths(tree))
    packages = [package for path in locks for package in lock.load(path).packages]
    old = [package for package in packages if package.suite == "bullseye"]
    current = [package for package in packages if package.suite != "bullseye"]
    mocks = {
        "host": testkit.FakeMirror(_Pool(packages)),
        "vendor": testkit.FakeMirror({}, refusals=[403] * len(packages)),
        "default": testkit.FakeMirror(_Pool(current)),
        "old": testkit.FakeMirror(_Pool(old)),
        "snapshot": testkit.FakeMirror({}),
    }
    with ExitStack() as stack:
        urls = {name: stack.enter_context(testkit.http_server(mocks[name])) for name in SERVERS}
        package, content = testkit.debootstrap(f"{urls['default']}/debian", f"{urls['old']}/debian")
        package = replace(package, sets=("debootstrap",))
        mocks["snapshot"].files = testkit.snapshot_archive({package: content}).files
        yield Archives(mocks, urls, package)
