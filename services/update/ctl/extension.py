"""`strakectl extension`: list, enable and disable system extensions."""

from __future__ import annotations

import argparse
import json
import os
import sys
from collections.abc import Callable
from dataclasses import asdict
from functools import partial

from services.lib.cli.table import table_lines
from services.update.ctl import update_from
from services.update.errors import UnsupportedError
from services.update.extensions import manage, report
from services.update.extensions.host import ExtensionError, ExtensionHost
from services.update.machine import disk
from services.update.repository import published

_ACTIONS = {
    "list": "list the published extensions and your own, and show which are loaded",
    "enable": "download and load a published extension, and keep it across updates",
    "disable": "unload a published extension and delete its images; its data stays",
}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the actions to the parser of the command."""
    actions = parser.add_subparsers(dest="action", required=True)
    for name, summary in _ACTIONS.items():
        action = actions.add_parser(name, help=summary, description=summary, allow_abbrev=False)
        if name != "list":
            action.add_argument("name", metavar="NAME", help="the extension, such as docker")
        if name == "enable":
            update_from.add_arguments(action)
        action.add_argument("--json", action="store_true", help="print the result as JSON")


def run(args: argparse.Namespace, progress: Callable[[str, float], None]) -> str:
    """Run the parsed command and return its output. Raises StrakeError."""
    host = ExtensionHost()
    is_root = os.geteuid() == 0
    if args.action == "list":
        found = report.read(host, scan=is_root)
        if not found.entries:
            raise ExtensionError(found.notes[0])
        document = {"extensions": found.as_json(), "notes": found.notes}
        return json.dumps(document, indent=1) if args.json else as_text(found)
    if not is_root:
        raise ExtensionError("this command requires root", "run it with sudo")
    try:
        return _change(host, args, lambda fraction: progress(args.name, fraction))
    except OSError as error:
        raise ExtensionError(
            f"{error.filename or args.name}: {error.strerror}",
            "check the free space",
            command="df -h /var",
        ) from error


def as_text(found: report.Report) -> str:
    """Format the extensions as a table, followed by any problems."""
    rows = [("NAME", "STATE", "SOURCE", "IMAGES")]
    for entry in found.entries:
        images = entry.path if entry.source == "local" else ", ".join(entry.versions)
        rows.append((entry.name, entry.state, entry.source, images or "-"))
    lines = table_lines(rows)
    lines += [f"{label}: {text}" for label, text in found.problems()]
    return "\n".join([*lines, *(f"note: {note}" for note in found.notes)])


def _change(
    host: ExtensionHost, args: argparse.Namespace, progress: Callable[[float], None]
) -> str:
    def other_slot() -> manage.OtherSlot:
        try:
            machine = disk.this_machine()
        except UnsupportedError:
            return manage.OtherSlot()
        return manage.OtherSlot(machine.previous, machine.next_boot_version is not None)

    os.umask(0o022)
    enabling = args.action == "enable"
    if enabling:
        with update_from.origin(args) as origin:
            connect = partial(published.connect, origin)
            change = manage.enable(host, args.name, connect, other_slot, progress)
    else:
        change = manage.disable(host, args.name)
    if args.json:
        return json.dumps({**asdict(change), "enabled": enabling, "loaded": enabling}, indent=1)
    for note in change.notes:
        print(f"note: {note}", file=sys.stderr)
    if not change.changed:
        return f"{change.name} is already {args.action}d"
    if enabling:
        return f"{change.name} is enabled and loaded ({change.fetched:,} bytes downloaded)"
    return f"{change.name} is disabled and unloaded"
