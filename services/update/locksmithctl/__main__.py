"""The entry point of `locksmithctl`."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Sequence
from importlib import import_module

from services.lib.cli.exits import report_errors
from services.lib.cli.flags import FlagError
from services.lib.errors import StrakeError
from services.update.locksmithctl import flags
from services.update.locksmithctl.flags import CommandError, Invocation

HANDLERS = {
    "lock": ("services.update.locksmithctl.slots", "lock", "Error locking", 1),
    "reboot": ("services.update.locksmithctl.reboot", "reboot_now", "Error locking", 0),
    "send-need-reboot": (
        "services.update.locksmithctl.reboot",
        "send_need_reboot",
        "Error requesting a reboot",
        0,
    ),
    "set-max": (
        "services.update.locksmithctl.slots",
        "set_max",
        "Error setting value",
        sys.maxsize,
    ),
    "status": ("services.update.locksmithctl.status", "status", "Error getting value", 0),
    "unlock": ("services.update.locksmithctl.slots", "unlock", "Error unlocking", 1),
}
"""Each command's module and function, the prefix of its errors, and its limit on arguments.

`set-max` has no limit here, because it checks the number itself.
"""


@report_errors()
def main(argv: Sequence[str] | None = None) -> int:
    """Run one command. Return 0, 1 if it failed, or 2 if the command line is invalid."""
    try:
        call = flags.parse(sys.argv[1:] if argv is None else argv, os.environ)
        if "version" in call.switches:
            print(f"locksmithctl version {flags.VERSION}")
            return 0
        if call.command not in flags.COMMANDS:
            raise FlagError(f'unknown subcommand: "{call.command}"')
        return _help(call) if call.command == "help" or "help" in call.switches else _run(call)
    except FlagError as error:
        print(f"locksmithctl: {error.message}\nRun 'locksmithctl help' for usage.", file=sys.stderr)
        return 2


def _help(call: Invocation) -> int:
    topic = call.command if call.command != "help" else next(iter(call.arguments), "")
    if topic and topic not in flags.COMMANDS:
        print(f"Unrecognized command: {topic}", file=sys.stderr)
        return 1
    print(flags.command_usage(topic) if topic else flags.usage())
    return 0


def _run(call: Invocation) -> int:
    module, function, prefix, max_arguments = HANDLERS[call.command]
    if len(call.arguments) > max_arguments:
        raise FlagError(f"{call.command}: unexpected argument {call.arguments[max_arguments]!r}")
    os.environ.setdefault("GRPC_VERBOSITY", "NONE")  # gRPC would log every failed handshake.
    try:
        document, text = getattr(import_module(module), function)(call)
    except StrakeError as error:
        plain = isinstance(error, CommandError)
        print(error.message if plain else f"{prefix}: {error.message}", file=sys.stderr)
        if error.hint:
            print(f"hint: {error.hint}", file=sys.stderr)
        return 1
    if "json" in call.switches:
        print(json.dumps(document, indent=2))
    elif text:
        print(text)
    return 0


if __name__ == "__main__":
    sys.exit(main())
