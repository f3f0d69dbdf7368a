"""Before a run of many tests, fetch their Debian packages that only the snapshot archive has."""

from __future__ import annotations

import sys
import time
from pathlib import Path

from services.lib.errors import StrakeError
from tools.debian import commands, fetch, lock, prefetch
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
