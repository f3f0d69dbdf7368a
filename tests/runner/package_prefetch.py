"""Download what the tests cannot, before `./pants test` starts them. `pants_tiers` calls this.

Mirrors drop old versions of packages, which then exist only in Debian's slow snapshot archive.
Tests run with that archive turned off, so such packages must already be in the local store.
"""

from __future__ import annotations

import os
import sys
import time
from contextlib import suppress
from pathlib import Path

from services.lib.errors import StrakeError
from tools.debian import commands, fetch, lock, mirrors, prefetch, settings
from tools.debian.transport import Transport
from tools.workspace import store_dir

_REPORT_INTERVAL_S = 10.0


def prefetch_packages(root: Path) -> None:
    """Fetch the packages for x86-64. A failure is only a warning: few tests need each package."""
    last_report = time.monotonic()

    def report(progress: fetch.Progress) -> None:
        nonlocal last_report
        if time.monotonic() - last_report >= _REPORT_INTERVAL_S:
            last_report = time.monotonic()
            print(f"fetched {progress.files_done} of {progress.files} packages", file=sys.stderr)

    try:
        files = map(commands.lock_file_of, commands.package_list_paths(root))
        packages = [package for file in files for package in lock.load(file).packages]
        prefetch.from_snapshot(packages, store_dir(), report)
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
