"""update-ca-certificates(8), with the options and the output of Debian's script."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence

from services.etcmerge import certificates, merge, record
from services.etcmerge.command import run_as_root
from services.etcmerge.machine import LocalFiles
from services.lib.certificates.ca_store import STORE
from services.lib.text.controls import valid_utf8

_NAME = "update-ca-certificates"


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        _NAME,
        description=f"Rebuild the CA bundle and the symlinks in {STORE}. Put your CA certificates "
        f"into {STORE} or {certificates.LOCAL}. To distrust a CA of the release, put ! before its "
        "line in /etc/ca-certificates.conf.",
    )
    add = parser.add_argument
    add("-v", "--verbose", action="store_true", help="list the added and removed certificates")
    add("-f", "--fresh", action="store_true", help="rebuild all symlinks; this is always done")
    add("-d", "--default", action="store_true", help="trust all shipped CAs until the next run")
    return parser


def _update(machine: LocalFiles, options: argparse.Namespace) -> int:
    print(f"Updating certificates in {STORE}...", flush=True)
    with machine.locked():
        if machine.has_files_in_memory():  # First store what a merge on a full disk could not.
            merge.merge(machine)
        image = record.load_image(machine)
        base = record.load_base(machine) or image
        report = certificates.update(machine, base, image, all_shipped=options.default)
    machine.check_stored()
    for warning in report.warnings:
        print(f"warning: {valid_utf8(warning)}", file=sys.stderr)
    if options.verbose:
        for verb, paths in (("Adding", report.added), ("Removing", report.removed)):
            for path in dict.fromkeys(filter(None, paths)):
                print(verb, valid_utf8(path))
    print(f"{len(report.added)} added, {len(report.removed)} removed; done.")
    errors = [*report.errors, *certificates.run_hooks(machine)]
    for error in errors:
        print(f"error: {valid_utf8(error)}", file=sys.stderr)
    if errors:
        print("hint: fix or remove that file; everything else was applied", file=sys.stderr)
    return 1 if errors else 0


def main(arguments: Sequence[str], machine: LocalFiles) -> int:
    options = _parser().parse_args(arguments)
    return run_as_root(_NAME, machine, lambda: _update(machine, options))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:], LocalFiles()))
