"""Run one of a cut's release checks, `keys` or `boot`, on a directory of release files.

    python -m release.workflows.qualify.release_check NAME DIRECTORY

`execute` starts this program for a row of tests/checks.toml that has `release_check`, so that the
check has a process and a log like any other. `release.workflows.cut.checks` defines the checks.
"""

import sys
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from release.manifest import load_manifest
from release.workflows.cut.boot import boot_problems
from release.workflows.cut.checks import DEFERRABLE, ReleaseFiles, errors_in_any_flavor
from services.lib.cli.exits import report_errors


@report_errors()
def main(arguments: Sequence[str]) -> int:
    """Run the check, print its errors, and return the exit status."""
    name = arguments[0]
    directory = Path(arguments[1])
    (check,) = (check for check in DEFERRABLE if check.name == name)
    manifest = load_manifest(directory)
    files = ReleaseFiles(directory=directory, manifest=manifest, boot_test=boot_problems)

    def announced(subject: ReleaseFiles) -> Iterator[str]:
        _log(f"{name}: checking the {subject.variant.title}")
        return check.run(subject)

    errors = list(errors_in_any_flavor(replace(check, run=announced), files))
    for text in errors:
        _log(f"error: {text}")
    return 1 if errors else 0


def _log(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
