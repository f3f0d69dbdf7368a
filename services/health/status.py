"""`strakectl status`: the state of updates, and the machine's problems."""

from __future__ import annotations

if __name__ == "__main__":
    from services.health import unit_list

    unit_list.request()  # systemctl runs while the other modules load.

import argparse
import datetime
import json
import sys
from collections.abc import Sequence

from services.health import report
from services.health.service_manager import ServiceManager
from services.lib.cli.exits import report_errors
from services.lib.secureboot.firmware import Firmware
from services.update import client as updates


@report_errors()
def main(arguments: Sequence[str]) -> int:
    """Print the status. Problems do not change the exit status."""
    # The two valid forms skip argparse, which is slow to load. It handles help and errors.
    if list(arguments) not in ([], ["--json"]):
        _parser().parse_args(arguments)
    manager = ServiceManager()
    now = datetime.datetime.now(datetime.UTC)
    snapshot = updates.read_snapshot(manager.active_units())
    update_problems = list(updates.problems(snapshot))
    found = report.collect(lambda: update_problems, manager=manager)
    secure_boot = Firmware().state
    if arguments:  # --json
        document = updates.as_json(snapshot, now) | {"problems": report.as_json(found)}
        document["secure_boot"] = secure_boot
        print(json.dumps(document, indent=1))
        return 0
    print(updates.as_text(snapshot, now))
    if secure_boot != "unsupported":
        step = "off; for the next step: sudo strakectl secure-boot"
        print(f"{'firmware:':12}Secure Boot is {'on' if secure_boot == 'on' else step}")
    # The text above already shows the problems of updates. The notes about the merge of /etc are
    # not listed here, but `strakectl health` has them.
    others = [
        problem
        for problem in found
        if problem not in update_problems and problem.kind != "etc-merge"
    ]
    for label, text in report.lines(others):
        print(f"{label + ':':12}{text}")
    return 0


def _parser() -> argparse.ArgumentParser:
    summary = "show the running version, any staged update, and the machine's problems"
    parser = argparse.ArgumentParser("strakectl status", description=summary, allow_abbrev=False)
    parser.add_argument("--json", action="store_true", help="print the status as JSON")
    return parser


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
