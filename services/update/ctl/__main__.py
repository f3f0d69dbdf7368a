"""Commands of `strakectl`: update, rollback, pin, unpin, history, status and extension."""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Sequence
from contextlib import closing
from dataclasses import astuple
from typing import Any

from services.lib.errors import StrakeError
from services.update.agent import status
from services.update.agent.engine import utc_now
from services.update.agent.origin import Origin
from services.update.agent.service import CONTROL
from services.update.agent.status import Operation
from services.update.ctl import extension, preview, show, update_from
from services.update.ctl.call import LegacyStatus, call, connect


def parser() -> argparse.ArgumentParser:
    """Build the argument parser."""
    result = argparse.ArgumentParser("strakectl", allow_abbrev=False)
    commands = result.add_subparsers(dest="command", required=True)

    def command(name: str, summary: str) -> argparse.ArgumentParser:
        return commands.add_parser(name, help=summary, description=summary, allow_abbrev=False)

    update = command("update", "check for an update now and install it into the inactive slot")
    update.add_argument(
        "--to", metavar="VERSION", default="", help="install VERSION; a downgrade is pinned"
    )
    update.add_argument("--channel", default="", help="switch to this channel permanently")
    update.add_argument(
        "--dry-run",
        action="store_true",
        help="show the download size and package changes without installing",
    )
    update_from.add_arguments(update)
    update.add_argument("--json", action="store_true", help="print the result as JSON")
    command("rollback", "roll back to the release in the inactive slot at the next reboot")
    pin = command("pin", "pin the machine to a version, so that no other is installed")
    pin.add_argument("version", help="the version to stay on or update to")
    command("unpin", "remove the pin and follow the channel again")
    command("history", "list past updates and their results")
    state = command("status", "show the running version, any staged update and the last error")
    state.add_argument("--json", action="store_true", help="print the status as JSON")
    extension.add_arguments(command("extension", "list, enable and disable system extensions"))
    return result


def run(args: argparse.Namespace) -> None:
    """Run the parsed command. Raises StrakeError."""
    match args.command:
        case "status":
            snapshot, now = show.read_snapshot(), utc_now()
            if args.json:
                print(json.dumps(show.as_json(snapshot, now), indent=1))
            else:
                print(show.as_text(snapshot, now))
        case "history":
            state = show.with_boot_result(status.load())
            print(show.history(state) or "no updates have been installed")
        case "update":
            with update_from.origin(args) as origin:
                _update(args, origin)
        case "rollback":
            staged, why = _call_agent("Rollback")
            print(f"{why}; reboot to roll back to {staged}: sudo systemctl reboot")
        case "pin":
            _call_agent("Pin", "s", args.version)
            print(f"pinned; install it now with: sudo strakectl update --to {args.version}")
        case "unpin":
            _call_agent("Unpin")
        case "extension":
            with closing(_ProgressLine()) as line:
                text = extension.run(args, line.show)
            print(text)


def _update(args: argparse.Namespace, origin: Origin) -> None:
    body = args.to, args.channel.lower(), astuple(origin)
    if args.dry_run:
        (text,) = _call_agent("PreviewFrom", "ss(ssb)", *body)
        print(text if args.json else preview.as_text(json.loads(text)))
        return
    staged, why, size = _call_agent("UpdateFrom", "ss(ssb)", *body)
    if args.json:
        print(json.dumps({"staged": staged or None, "why": why, "fetched": size}, indent=1))
        return
    print(why)
    if staged:
        print(
            f"{staged} is installed ({size:,} bytes downloaded) and takes effect at the next reboot"
        )


def _call_agent(method: str, signature: str = "", *body: object) -> tuple[Any, ...]:
    """Call a method of the agent, and show its progress on the terminal."""
    with connect() as connection, closing(_ProgressLine()) as line:
        return call(connection, CONTROL, method, signature, body, line)


class _ProgressLine:
    """A single-line download progress indicator on the terminal."""

    def __init__(self) -> None:
        self._shown = False

    def __call__(self, status: LegacyStatus) -> None:
        _, progress, operation, version, _ = status
        if operation == Operation.DOWNLOADING:
            self.show(version, progress)

    def show(self, what: str, progress: float) -> None:
        """Show the progress of a download, from 0 to 1."""
        if sys.stderr.isatty():
            self._shown = True
            print(f"\r{what}: {progress:4.0%}", end="", file=sys.stderr, flush=True)

    def close(self) -> None:
        """Erase the progress line."""
        if self._shown:
            print("\r\x1b[K", end="", file=sys.stderr, flush=True)


def main(argv: Sequence[str] | None = None) -> int:
    """Run `strakectl` and return the exit status."""
    args = parser().parse_args(argv)
    try:
        run(args)
    except StrakeError as error:
        print(error.render(), file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 130
    return 0


if __name__ == "__main__":
    sys.exit(main())
