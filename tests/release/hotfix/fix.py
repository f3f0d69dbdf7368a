"""A made-up vulnerability in a real package, and the version of the package that fixes it.

Debian has no such version, so `./strake bump` cannot fetch it. The scenario gives the locked
package a higher version, and locks that, as a vendor would with a backport of its own.
"""

import hashlib
import io
import tarfile
from dataclasses import replace
from pathlib import Path

from release.assurance.audit import testkit as feeds
from services.lib import files
from tests.harness.scenario import expect
from tools.debian import commands, deb822, fetch, lock, testkit
from tools.debian.deb import Deb, ar
from tools.debian.lock import LockedPackage
from tools.debian.store import blob_path

CVE = "CVE-2099-10001"
PACKAGE = "libyaml-0-2"
SOURCE = "libyaml"


def locked(root: Path) -> LockedPackage:
    """Return the package in a tree's lock."""
    (found,) = (
        each for each in lock.load(commands.lock_path(root)).packages if each.name == PACKAGE
    )
    return found


def fixed_version(vulnerable: str) -> str:
    """Return the version that fixes the vulnerability."""
    return f"{vulnerable}+fix1"


def feed_options(directory: Path, fixed: str | None) -> tuple[str, ...]:
    """Write the feeds, and return their options. Without `fixed`, they lack the CVE."""
    rows = [(SOURCE, CVE, {"fixed_version": fixed, "urgency": "high"})] if fixed else []
    written = feeds.write_feeds(directory, feeds.tracker(*rows))
    return "--debian-feed", written.debian, "--kernel-feed", written.kernel


def lock_fixed(root: Path, store: Path, version: str) -> None:
    """Put the package into the store with a new version, and into the tree's lock."""
    path = commands.lock_path(root)
    old = locked(root)
    expect(old.sets == ("image",), f"a change of {PACKAGE} would rebuild the sets {old.sets}")
    data = with_version(Deb(fetch.ensure([old], store)[PACKAGE]), version)
    digest = hashlib.sha256(data).hexdigest()
    pool = old.pool.replace(old.version, version)
    new = replace(old, version=version, pool=pool, sha256=digest, size=len(data))
    blob_path(store, digest).parent.mkdir(parents=True, exist_ok=True)
    files.write(blob_path(store, digest), data)
    before = lock.load(path)
    packages = tuple(new if each == old else each for each in before.packages)
    path.write_text(lock.dump(replace(before, packages=packages)), "utf-8")


def with_version(package: Deb, version: str) -> bytes:
    """Return a package with the same files, whose version and source version are `version`."""
    control = deb822.dump(package.control() | {"version": version, "source": SOURCE})
    data = io.BytesIO()
    with package.data() as source, tarfile.open(fileobj=data, mode="w") as copy:
        for member in source:
            copy.addfile(member, source.extractfile(member) if member.isfile() else None)
    return ar(
        [
            ("debian-binary", b"2.0\n"),
            ("control.tar", testkit.tar([testkit.Member("./control", control.encode())])),
            ("data.tar", data.getvalue()),
        ]
    )
