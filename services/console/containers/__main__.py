"""The commands that the page runs. Each prints JSON."""

from __future__ import annotations

import argparse
import json
import sys
import time
from collections.abc import Sequence
from dataclasses import asdict

from services.console.containers import cgroups, change, inventory, limits
from services.console.containers.inventory import Workload
from services.console.containers.limits import LimitError, Limits
from services.lib.cli.exits import report_errors


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser("containers", allow_abbrev=False)
    commands = parser.add_subparsers(required=True)
    listing = commands.add_parser("list", help="list services and containers with their usage")
    listing.set_defaults(action=_list)
    limit = commands.add_parser("limits", help="print the stored limits, or change them")
    limit.set_defaults(action=_limits)
    limit.add_argument("key", help="the name of a service, or the ID of a container")
    limit.add_argument("--memory", metavar="SIZE", help="such as 256M, or none")
    limit.add_argument("--cpus", metavar="NUMBER", help="such as 0.5, or none")
    limit.add_argument("--force", action="store_true", help="allow less memory than is in use")
    return parser


def _list(_: argparse.Namespace) -> object:
    entries, errors = inventory.read()
    running = cgroups.find_units(cgroups.ROOT)

    def row(entry: Workload) -> dict[str, object]:
        usage = cgroups.usage(running.get(entry.cgroup or ""))
        return asdict(entry) | {"usage": usage and asdict(usage)}

    return {
        "containers": list(map(row, entries)),
        "seconds": time.monotonic(),
        "errors": [{"message": error.message, "hint": error.hint} for error in errors],
    }


def _limits(args: argparse.Namespace) -> object:
    wanted: Limits = {}
    if args.memory is not None:
        wanted["memory"] = limits.parse_memory(args.memory)
    if args.cpus is not None:
        wanted["cpus"] = limits.parse_cpus(args.cpus)
    entries, errors = inventory.read()
    entry = next((entry for entry in entries if entry.key == args.key), None)
    if entry is None:
        raise errors[0] if errors else LimitError(f"{args.key} no longer exists")
    warnings = change.apply(entry, wanted, force=args.force) if wanted else []
    return {**change.stored(entry), **wanted, "warnings": warnings}


@report_errors()
def main(argv: Sequence[str]) -> int:
    """Run a command and return the exit status."""
    args = _parser().parse_args(argv)
    print(json.dumps(args.action(args)))
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
