"""The commands of `strakectl` for updates, the history of releases, and extensions."""

from __future__ import annotations

import argparse
import json
import os
import sys
from collections.abc import Sequence
from contextlib import closing

from services.lib.cli.exits import report_errors
from services.lib.machine.workloads import WorkloadFiles
from services.update.ctl import (
    diff,
    extension,
    installations,
    log,
    preview,
    rollback,
    show,
    update_from,
    vulnerabilities,
)
from services.update.ctl.progress import ProgressLine, call_agent
from services.update.machine import status
from services.update.repository.origin import Origin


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
        help="install nothing; show the download size, the package changes, and the changed files"
        " that your own files in /etc would hide",
    )
    update_from.add_arguments(update)
    update.add_argument("--json", action="store_true", help="print the result as JSON")
    rollback = command(
        "rollback", "roll back to the release in the inactive slot at the next reboot"
    )
    rollback.add_argument(
        "--etc", action="store_true", help="also restore /etc, now, to its state before the update"
    )
    log = command("log", "list the channel's releases, and mark those that ran or are kept here")
    diff = command(
        "diff", "compare two releases; for your changes in /etc, see `strakectl etc diff`"
    )
    diff.add_argument("old", nargs="?", metavar="V1", help="compare the running release to V1")
    diff.add_argument("new", nargs="?", metavar="V2", help="compare V1 to V2 instead")
    vulnerabilities = command(
        "vulnerabilities", "list the known vulnerabilities of the running release"
    )
    vulnerabilities.add_argument("id", nargs="?", metavar="CVE", help="show the status of this one")
    vulnerabilities.add_argument(
        "--all", action="store_true", help="include the toolbox, and extensions that are not loaded"
    )
    for subparser in (rollback, log, diff, vulnerabilities):
        subparser.add_argument("--json", action="store_true", help="print the result as JSON")
    pin = command("pin", "pin the machine to a version, so that no other is installed")
    pin.add_argument("version", help="the version to stay on or update to")
    command("unpin", "remove the pin and follow the channel again")
    history = command("history", "list past updates and their results")
    history.add_argument("--json", action="store_true", help="print the list as JSON")
    extension.add_arguments(command("extension", "list, enable and disable system extensions"))
    return result


def run(args: argparse.Namespace) -> None:
    """Run the parsed command. Raises StrakeError."""
    match args.command:
        case "history":
            state = show.with_boot_result(status.load())
            if args.json:
                print(json.dumps(installations.as_json(state), indent=1))
            else:
                print(
                    installations.as_text(state, WorkloadFiles())
                    or "no updates have been installed"
                )
        case "update":
            with update_from.origin(args) as origin:
                _update(args, origin)
        case "rollback" | "log" | "diff" | "vulnerabilities":
            _history_command(args)
        case "pin":
            call_agent("Pin", "s", args.version)
            print(f"pinned; install it now with: sudo strakectl update --to {args.version}")
        case "unpin":
            call_agent("Unpin")
        case "extension":
            with closing(ProgressLine()) as line:
                text = extension.run(args, line.show)
            print(text)


def _update(args: argparse.Namespace, origin: Origin) -> None:
    """Run `strakectl update`. `origin` has the options `--from` and `--accept-expired`."""
    # The D-Bus signature "ss(ssb)" stands for the version, the channel and the fields of `origin`.
    body = args.to, args.channel.lower(), tuple(origin)
    if args.dry_run:
        (text,) = call_agent("PreviewFrom", "ss(ssb)", *body)
        print(text if args.json else preview.as_text(json.loads(text)))
        return
    # `staged` is the version that boots next, or "" if nothing is staged.
    staged, why, size = call_agent("UpdateFrom", "ss(ssb)", *body)
    if args.json:
        print(json.dumps({"staged": staged or None, "why": why, "fetched": size}, indent=1))
        return
    print(why)
    if staged:
        print(
            f"{staged} is installed ({size:,} bytes downloaded) and takes effect at the next reboot"
        )


def _history_command(args: argparse.Namespace) -> None:
    """Run `log`, `vulnerabilities`, `diff` or `rollback`."""
    if args.command == "log":
        log.run(as_json=args.json)
    elif args.command == "vulnerabilities":
        vulnerabilities.run(args.id, everything=args.all, as_json=args.json)
    elif args.command == "diff":
        diff.run([text for text in (args.old, args.new) if text is not None], as_json=args.json)
    else:
        staged, why, lines = rollback.roll_back(with_etc=args.etc)
        lines.append(
            f"{why}; reboot to roll back to {staged}: sudo systemctl reboot"
            if staged
            else f"{why}; for an earlier release, see: strakectl log"
        )
        document = json.dumps({"staged": staged or None, "why": why}, indent=1)
        print(document if args.json else "\n".join(lines))


@report_errors()
def main(argv: Sequence[str] | None = None) -> int:
    """Run `strakectl` and return the exit status."""
    os.umask(0o022)
    run(parser().parse_args(argv))
    return 0


if __name__ == "__main__":
    sys.exit(main())
