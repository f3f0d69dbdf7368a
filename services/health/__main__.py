"""`strakectl health`: list what needs the machine's owner."""

from __future__ import annotations

if __name__ == "__main__":
    from services.health import unit_list

    unit_list.request()  # systemctl runs while the other modules load.

import argparse
import json
import signal
import sys
from collections.abc import Sequence

from services.health import report
from services.health.service_manager import ServiceManager
from services.lib.cli.exits import report_errors
from services.update import client as updates


@report_errors()
def main(arguments: Sequence[str]) -> int:
    """Print the problems. The exit status is 1 if there are any."""
    # This runs at each login, so `--login` alone is recognized without loading argparse.
    mode = arguments[0] if list(arguments) == ["--login"] else _mode(arguments)
    collect = report.collect
    if mode == "--login":
        # If the checks take too long, the login script sends SIGTERM and tells the user so. The
        # signal is turned into KeyboardInterrupt, so that the problems found so far are printed.
        signal.signal(signal.SIGTERM, signal.default_int_handler)
        collect = report.collect_until_interrupted
    manager = ServiceManager()
    problems = collect(
        lambda: updates.problems(updates.read_snapshot(manager.active_units())), manager=manager
    )
    if mode == "--json":
        print(json.dumps({"healthy": not problems, "problems": report.as_json(problems)}, indent=1))
    elif mode != "--login":
        print(report.as_text(problems) or "No problems.")
    elif text := report.at_login(problems):
        print(text)
    return 1 if problems else 0


def _mode(arguments: Sequence[str]) -> str:
    """Return "--json", "--login", or "" for the default format."""
    parser = argparse.ArgumentParser(
        "strakectl health",
        description="List what needs your attention, with the next step for each problem.",
        epilog="The exit status is 0 if there is no problem, and 1 otherwise.",
        allow_abbrev=False,
    )
    formats = parser.add_mutually_exclusive_group()
    for option, summary in (("--json", "print JSON"), ("--login", "print the login message")):
        formats.add_argument(option, action="store_const", const=option, dest="mode", help=summary)
    return parser.parse_args(arguments).mode or ""


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
