"""Run one update without D-Bus, on a machine whose release has no update agent.

Such a machine runs this module from the root slot image of the new release. The last base without
an agent is 2026-12-18; CHANGELOG.md has the steps.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence
from dataclasses import replace

from services.lib.cli.exits import report_errors
from services.lib.release.version import parse_version
from services.update import settings
from services.update.agent.engine import Engine, Environment
from services.update.agent.installer import this_machine
from services.update.machine.boot import boot_id, utc_now
from services.update.machine.status import Status
from services.update.settings import Settings


@report_errors()
def main(argv: Sequence[str] | None = None) -> int:
    """Run one update and return the exit status."""
    parser = argparse.ArgumentParser("update-engine", description="Update this machine once.")
    parser.add_argument("--to", metavar="VERSION", default="", help="install VERSION")
    parser.add_argument("--channel", default="", help="switch to this channel")
    parser.add_argument("--server", metavar="URL", default="", help="use the repository at URL")
    args = parser.parse_args(argv)
    env = Environment(
        installer=this_machine,
        settings=lambda: _settings(args.server),
        schedule_reboot=lambda: print("reboot to apply the update: sudo systemctl reboot"),
        on_status=_StatusPrinter(),
        boot_id=boot_id(),
        now=utc_now,
    )
    version = parse_version(args.to) if args.to else None
    print(Engine(env).update(version, args.channel.lower()).why)
    return 0


def _settings(server: str) -> Settings:
    found = settings.load()
    return replace(found, server=server) if server else found


class _StatusPrinter:
    """A status callback that prints a line when the operation or the percentage changes."""

    def __init__(self) -> None:
        self._last = ""

    def __call__(self, current: Status) -> None:
        line = f"{current.operation} {current.version} {current.progress:.0%}"
        if line != self._last:
            self._last = line
            print(line, file=sys.stderr)


if __name__ == "__main__":
    sys.exit(main())
