"""Download what the tests cannot, before `./pants test` starts them. `pants_run` calls this.

Mirrors drop old versions of packages, which then exist only in Debian's slow snapshot archive.
Tests run with that archive turned off, so such packages must already be in the local store.
"""

import os
import sys
import time
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from services.lib.errors import StrakeError
from tests.runner import unit_programs
from tools.debian import commands, fetch, lock, mirrors, prefetch, settings
from tools.debian.transport import Transport
from tools.workspace import store_dir

_REPORT_INTERVAL_S = 10.0


def prefetch_packages(root: Path) -> None:
    """Fetch the packages of all locks for x86-64."""
    files = map(commands.lock_file_of, commands.package_list_paths(root))
    _prefetch(package for file in files for package in lock.load(file).packages)


def prefetch_change_tier(root: Path) -> None:
    """Fetch the packages that tests of the change tier may use."""
    image = lock.load(commands.lock_path(root))
    shared = (package for name in unit_programs.SHARED_SETS for package in image.subset(name))
    _prefetch([*shared, *lock.load(root / unit_programs.LOCK).subset("tests")])


def _prefetch(packages: Iterable[lock.LockedPackage]) -> None:
    """A failure is only a warning, because few tests need each package."""
    last_report = time.monotonic()

    def report(progress: fetch.Progress) -> None:
        nonlocal last_report
        if time.monotonic() - last_report >= _REPORT_INTERVAL_S:
            last_report = time.monotonic()
            print(f"fetched {progress.files_done} of {progress.files} packages", file=sys.stderr)

    try:
        prefetch.from_snapshot(list(packages), store_dir(), report)
    except StrakeError as error:
        print(f"warning: some tests may lack their packages: {error.message}", file=sys.stderr)


def keep_default_mirror() -> None:
    """On a host without a configured mirror, make sure that tests can find Debian's default one.

    Its URL is read from the locked debootstrap package, which such a host can get only from the
    snapshot archive. Asking for the first mirror downloads that package into the store.
    """
    with suppress(StrakeError):  # A test that needs a package reports the cause.
        choice = mirrors.choose(store_dir())
        if not choice.mirrors:
            transport = Transport(settings.network(store_dir(), os.environ))
            next(fetch.Sources(choice, transport).in_order(), None)
