"""`fleetctl`."""

from __future__ import annotations

import os
import sys
from argparse import Namespace
from collections.abc import Sequence
from importlib import import_module

from services.fleet.ctl import flags as flagged
from services.fleet.ctl.command_table import COMMANDS, Command, command
from services.fleet.ctl.errors import CommandError, UsageError
from services.fleet.ctl.flags import GLOBAL, HELP, VERSION

_OLD = {"etcd_keyfile": "key_file", "etcd_certfile": "cert_file", "etcd_cafile": "ca_file"}


def read(argv: Sequence[str]) -> tuple[Command, Namespace]:
    """The command that was typed, with its flags. Raises UsageError."""
    shared = (*GLOBAL, HELP, VERSION)
    at = next(flagged.words(argv, shared), len(argv))
    name = argv[at] if at < len(argv) else ""
    found = command(name or "help")
    if found is None:
        raise UsageError(f'unknown command "{name}" for "fleetctl"{_near(name)}')
    flags = flagged.parse([*argv[:at], *argv[at + 1 :]], (*found.flags, *shared), found.verbatim)
    for old, new in _OLD.items():
        setattr(flags, new, getattr(flags, new) or getattr(flags, old))
    if flags.help:
        flags.words = [found.name] if name else []
        return _certain("help"), flags
    return (_certain("version") if flags.version else found), flags


def _certain(name: str) -> Command:
    return next(row for row in COMMANDS if row.name == name)


def _near(name: str) -> str:
    from difflib import get_close_matches

    near = get_close_matches(name, [row.name for row in COMMANDS], 1)
    return f"\n\nDid you mean this?\n\t{near[0]}\n" if near else ""


def run(found: Command, flags: Namespace) -> int:
    """Do what a command says; returns its exit status. Raises CommandError."""
    module, _, name = found.function.partition(":")
    function = getattr(import_module(f"services.fleet.ctl.{module}"), name)
    if not found.needs_api:
        return int(function(flags))
    from services.fleet.ctl.endpoint import connect

    with connect(flags) as client:
        return int(function(client, flags))


def main(argv: Sequence[str] | None = None) -> int:
    """The command; returns its exit status."""
    if argv is None and flagged.ASKED in os.environ:
        from services.fleet.ctl.ssh import ask

        return ask(" ".join(sys.argv[1:]))
    try:
        status = run(*read(sys.argv[1:] if argv is None else argv))
        sys.stdout.flush()
        return status
    except CommandError as error:
        print(error.render(), file=sys.stderr)
        return error.status
    except KeyboardInterrupt:
        return 130
    except BrokenPipeError:
        # Whoever read this has seen enough; the interpreter shall not complain at its end.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 141


if __name__ == "__main__":
    sys.exit(main())
