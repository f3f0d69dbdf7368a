"""`update_engine_client`, with the same flags, output and exit status as on CoreOS."""

from __future__ import annotations

import argparse
import re
import sys
import time
from collections.abc import Sequence
from typing import cast

from jeepney.io.blocking import DBusConnection

from services.lib.cli.exits import report_errors
from services.update.agent.interface import CONTROL, MANAGER
from services.update.ctl.call import LegacyStatus, call, connect, listen, status_of

_FLAGS = {
    "reset_status": "cancel a staged update",
    "status": "print the status",
    "update": "check for an update, install it and wait; exit 0 if staged or up to date, else 1",
    "check_for_update": "start an update check and installation, without waiting for it",
    "watch_for_updates": "print each status change",
}
"""If several flags are given, the first of these wins, as in the original."""
_FLAG = re.compile(r"--?(?P<no>no[-_]?)?(?P<name>[\w-]+)(?:=(?P<value>.*))?")
_TRUE = ("1", "t", "true", "y", "yes")
_FALSE = ("0", "f", "false", "n", "no")
_PRINT_INTERVAL_S = 5.0


def parser() -> argparse.ArgumentParser:
    """Build the parser for flags in their plain form, with one or two dashes."""
    result = argparse.ArgumentParser("update_engine_client", allow_abbrev=False)
    for name, summary in _FLAGS.items():
        result.add_argument(f"-{name}", f"--{name}", action="store_true", help=summary)
    return result


def action(argv: Sequence[str]) -> str:
    """Return the name of the flag to act on. Exits with status 2 if the arguments are invalid.

    As with gflags, `-` can stand for `_`, and a flag can be written `-flag=BOOLEAN` or `-noflag`.
    """
    args = parser().parse_args(_plain_words(argv))
    chosen = next((name for name in _FLAGS if getattr(args, name)), None)
    if chosen is None:
        parser().error(f"one of these flags is required: -{', -'.join(_FLAGS)}")
    return chosen


def _plain_words(argv: Sequence[str]) -> list[str]:
    """Rewrite each known flag as `-name`. Other words are left for the parser to reject.

    A flag that is set to false is dropped, and so is the original's `-logtostderr`.
    """
    is_set_by_word: dict[str, bool] = {}
    for word in argv:
        match = _FLAG.fullmatch(word)
        name = match["name"].replace("-", "_") if match else ""
        value = (match["value"] or "true").lower() if match else ""
        if match and name in _FLAGS and value in (*_TRUE, *_FALSE):
            is_set_by_word[f"-{name}"] = value in _TRUE and not match["no"]
        elif name != "logtostderr":
            is_set_by_word["--help" if name == "help" else word] = True
    return [word for word, is_set in is_set_by_word.items() if is_set]


def lines(status: LegacyStatus) -> str:
    """Format the status as the five KEY=VALUE lines that scripts parse."""
    checked, progress, operation, version, size = status
    return (
        f"LAST_CHECKED_TIME={checked}\nPROGRESS={progress:f}\nCURRENT_OP={operation}\n"
        f"NEW_VERSION={version}\nNEW_SIZE={size}"
    )


def watch(connection: DBusConnection) -> None:
    """Print each status change to stderr in the original's format, until interrupted."""
    names = ("last_checked_time", "progress", "current_operation", "new_version", "new_size")
    listen(connection)
    while True:
        status = status_of(connection.receive())
        if status is not None:
            fields = (f"  {name}: {value}" for name, value in zip(names, status, strict=True))
            print("Got status update:", *fields, sep="\n", file=sys.stderr, flush=True)


def update(connection: DBusConnection) -> None:
    """Update and wait. Print the status at each change of state, and every few seconds."""
    printed_operation: str | None = None
    printed_at = 0.0

    def show(status: LegacyStatus) -> None:
        nonlocal printed_operation, printed_at
        now = time.monotonic()
        _, _, operation, _, _ = status
        if operation != printed_operation or now - printed_at >= _PRINT_INTERVAL_S:
            printed_operation = operation
            printed_at = now
            print(lines(status), flush=True)

    print("Initiating update check and install.", file=sys.stderr)
    print("Waiting for update to complete.", file=sys.stderr)
    staged, why = call(connection, CONTROL, "Attempt", "", (), show)
    summary = f"Update succeeded -- reboot needed: {staged}" if staged else "No update available"
    print(f"{summary} ({why})", file=sys.stderr)


def run(flag: str, connection: DBusConnection) -> None:
    """Run the action of a flag. Raises CallError."""
    match flag:
        case "reset_status":
            call(connection, MANAGER, "ResetStatus")
            print("ResetStatus succeeded", file=sys.stderr)
        case "status":
            print(lines(cast(LegacyStatus, call(connection, MANAGER, "GetStatus"))))
        case "update":
            update(connection)
        case "check_for_update":
            print("Initiating update check and install.", file=sys.stderr)
            call(connection, MANAGER, "AttemptUpdate")
        case "watch_for_updates":
            watch(connection)


@report_errors()
def main(argv: Sequence[str] | None = None) -> int:
    """Run `update_engine_client` and return the exit status."""
    flag = action(sys.argv[1:] if argv is None else argv)
    with connect() as connection:
        run(flag, connection)
    return 0


if __name__ == "__main__":
    sys.exit(main())
