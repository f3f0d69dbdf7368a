"""update_engine_client, with the flags, the output and the exit status of CoreOS's."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence
from typing import cast

from jeepney.io.blocking import DBusConnection

from services.update.agent.service import CONTROL, MANAGER
from services.update.ctl.call import CallError, Shown, call, connect, listen, status_of

_FLAGS = {
    "status": "print the status",
    "check_for_update": "look for an update and install it, without waiting",
    "update": "the same, and wait: exit 0 when the machine has what it should have, else 1",
    "watch_for_updates": "print each change of the status",
    "reset_status": "give up an update that waits for a restart",
}


def parser() -> argparse.ArgumentParser:
    """The flags, with one dash or two, as gflags takes them."""
    made = argparse.ArgumentParser("update_engine_client", allow_abbrev=False)
    choice = made.add_mutually_exclusive_group(required=True)
    for name, about in _FLAGS.items():
        choice.add_argument(f"-{name}", f"--{name}", action="store_true", help=about)
    return made


def lines(shown: Shown) -> str:
    """The five lines that scripts read."""
    checked, progress, operation, version, size = shown
    return (
        f"LAST_CHECKED_TIME={checked}\nPROGRESS={progress:f}\nCURRENT_OP={operation}\n"
        f"NEW_VERSION={version}\nNEW_SIZE={size}"
    )


def watch(connection: DBusConnection) -> None:
    """Print each change, where and as upstream logs it, until somebody interrupts."""
    names = ("last_checked_time", "progress", "current_operation", "new_version", "new_size")
    listen(connection)
    while True:
        shown = status_of(connection.receive())
        if shown is not None:
            found = (f"  {name}: {value}" for name, value in zip(names, shown, strict=True))
            print("Got status update:", *found, sep="\n", file=sys.stderr, flush=True)


def run(wanted: argparse.Namespace, connection: DBusConnection) -> None:
    """Do what one flag says. Raises CallError."""
    if wanted.status:
        print(lines(cast(Shown, call(connection, MANAGER, "GetStatus"))))
    elif wanted.check_for_update:
        call(connection, MANAGER, "AttemptUpdate")
    elif wanted.reset_status:
        call(connection, MANAGER, "ResetStatus")
    elif wanted.watch_for_updates:
        watch(connection)
    else:
        staged, why, _ = call(connection, CONTROL, "Update", "ss", ("", ""))
        say = f"Update succeeded -- reboot needed: {staged}" if staged else "No update available"
        print(f"{say} ({why})", file=sys.stderr)


def main(argv: Sequence[str] | None = None) -> int:
    """The command; returns its exit status."""
    wanted = parser().parse_args(argv)
    try:
        with connect() as connection:
            run(wanted, connection)
    except CallError as error:
        print(error.render(), file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 130
    return 0


if __name__ == "__main__":
    sys.exit(main())
