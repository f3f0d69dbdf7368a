"""The flags and the output of `updateservicectl instance fake`."""

from __future__ import annotations

import argparse
import asyncio
import json
import math
import ssl
import sys
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import suppress

from services.lib import omaha
from services.update_server.simulate.fleet import Fleet, SimulationError, Target
from services.update_server.simulate.machine import Behavior, SimulatedMachine

_MAX_MACHINES = 1_000_000
_MAX_SECONDS = 1e9


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the flags, except for `--json`. The first eleven are those of CoreOS's command."""
    add = parser.add_argument
    seconds = _number(float, 0, _MAX_SECONDS)
    add("--app-id", default=omaha.OS_APP_ID, help="the application (default: the OS)")
    add("--group-id", required=True, help="the group that the machines name as their track")
    add(
        "--clients-per-app",
        type=_number(int, 1, _MAX_MACHINES),
        default=20,
        metavar="N",
        help="the number of machines (default: 20)",
    )
    for name, default in (("min", 1), ("max", 10)):
        about = f"the {name}imum time between two checks (default: {default})"
        add(f"--{name}-sleep", type=seconds, default=default, metavar="SECONDS", help=about)
    add(
        "--errorrate",
        type=_number(float, 0, 100),
        default=1,
        metavar="PERCENT",
        help="the chance that a download fails (default: 1)",
    )
    add(
        "--ping-only",
        type=_number(int, 0, _MAX_SECONDS),
        default=0,
        metavar="N",
        help="send N pings, a second apart, before each reboot",
    )
    add("--oem", default="fakeclient", help="the platform that the machines report")
    add("--version", dest="first_version", default="0.0.0", help="the version to start with")
    add("--force-update", action="store_true", help="mark the checks as started by a user")
    add("--verbose", action="store_true", help="print every event")
    for name, about in (("bad", "roll back from"), ("silent", "never report again after booting")):
        about = f"{about} this version (repeatable)"
        add(f"--{name}-version", action="append", default=[], metavar="VERSION", help=about)
    add("--zone", action="append", default=[], help="spread the machines over zones (repeatable)")
    add("--machine-token", default="", metavar="SECRET", help="the group's machine credential")
    add("--duration", type=seconds, metavar="SECONDS", help="stop after this time, not at Ctrl-C")
    add("--seed", type=int, default=0, help="another seed gives other machine IDs (default: 0)")


def run(args: argparse.Namespace, server_url: str, tls: ssl.SSLContext | None = None) -> int:
    """Simulate the machines, print a summary and return the exit status. Raises StrakeError."""
    if args.min_sleep > args.max_sleep:
        raise SimulationError(
            f"--min-sleep {args.min_sleep:g} is more than --max-sleep {args.max_sleep:g}"
        )
    behavior = Behavior(
        group=args.group_id,
        app_id=args.app_id,
        version=args.first_version,
        oem=args.oem,
        zones=tuple(args.zone),
        min_sleep_s=args.min_sleep,
        max_sleep_s=args.max_sleep,
        error_percent=args.errorrate,
        pings=args.ping_only,
        bad_versions=frozenset(args.bad_version),
        silent_versions=frozenset(args.silent_version),
        seed=args.seed,
    )
    fleet = Fleet(
        Target(server_url, args.machine_token, tls, args.force_update),
        [SimulatedMachine(behavior, number) for number in range(args.clients_per_app)],
        _print_event if args.verbose else lambda *_: None,
        lambda cause: _log(f"warning: {cause}; retrying"),
    )
    until = "until Ctrl-C" if args.duration is None else f"for {args.duration:g} s"
    _log(f"simulating {args.clients_per_app} machines in group {args.group_id} {until}")
    with suppress(KeyboardInterrupt):
        asyncio.run(fleet.run(args.duration))
    if not fleet.checks:
        raise SimulationError("the server has not answered any update check")
    counts = _counts(fleet)
    if getattr(args, "json", False):
        totals = {"machines": len(fleet.machines), "checks": fleet.checks}
        print(json.dumps(totals | counts, indent=1))
    else:
        print(f"{len(fleet.machines)} machines made {fleet.checks} checks")
        print(*_lines(counts), sep="\n")
    return 0


def _counts(fleet: Fleet) -> dict[str, Counter[str]]:
    machines = fleet.machines
    return {
        "versions": Counter(machine.version for machine in machines),
        "staged": Counter(machine.staged for machine in machines if machine.staged),
        "reasons": Counter(machine.reason.text for machine in machines if machine.reason),
        "events": fleet.events,
        "retries": fleet.retries,
    }


def _lines(counts: dict[str, Counter[str]]) -> Iterator[str]:
    for title, counter in counts.items():
        if counter:
            yield f"{title}:"
            yield from (f"{count:8}  {name}" for name, count in counter.most_common())


def _print_event(machine: SimulatedMachine, event: omaha.Event) -> None:
    _log(f"{machine.id} {event.kind} {event.next_version} {event.message}".rstrip())


def _log(line: str) -> None:
    print(line, file=sys.stderr, flush=True)


def _number(kind: Callable[[str], float], low: float, high: float) -> Callable[[str], float]:
    def parse(text: str) -> float:
        try:
            value = kind(text)
        except ValueError:
            value = math.nan
        if not low <= value <= high:
            raise argparse.ArgumentTypeError(f"expected a number from {low} to {high:.0f}")
        return value

    return parse
