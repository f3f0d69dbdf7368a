"""The entry point of `gear`."""

from __future__ import annotations

import signal
import sys
from collections.abc import Sequence

from services.containers.cli.command_table import COMMANDS, JSON
from services.containers.cli.parser import Parser, UsageError
from services.containers.client import Client
from services.lib.cli.commands import Command, find, similar
from services.lib.cli.exits import report_errors

_LEADING_FLAGS_WITH_VALUE = (
    "--transport",
    "--tls-dir",
    "--with",
    "-f",
    "--file",
    "-p",
    "--project-name",
    "--env-file",
    "--profile",
)
_TRANSPORTS = {"ssh": "ssh", "https": "https", "http": "https"}
"""The transport for each value of `--transport`.

geard, whose command line gear follows, called its TCP transport `http`. That value is still
accepted, but the connection always uses TLS.
"""


def _overview() -> str:
    listed = [command for command in COMMANDS if command.summary]
    return "\n".join(
        [
            "usage: gear COMMAND [ARGUMENT...]\n",
            "Run container images as systemd services, on this machine or on others.",
            "Write HOST/NAME in place of NAME to act on another machine.\n",
            "commands:",
            *(f"  {command.name:<14}{command.summary}" for command in listed),
            "\nRun `gear COMMAND --help` for a command's arguments.",
        ]
    )


def _split(argv: Sequence[str]) -> tuple[str, list[str]]:
    """Return the command's name, or "" if there is none, and the other words.

    Flags may come before the name: `--transport ssh start web` gives "start" and the words
    `--transport ssh web`. `--version` without a name means the command `version`.
    """
    index = 0
    while index < len(argv) and argv[index].startswith("-"):
        index += 2 if argv[index] in _LEADING_FLAGS_WITH_VALUE else 1
    if index >= len(argv):
        return ("version", []) if "--version" in argv else ("", list(argv))
    return argv[index], [*argv[:index], *argv[index + 1 :]]


def _find(name: str) -> Command:
    if command := find(name, COMMANDS):
        return command
    names = [command.name for command in COMMANDS if command.summary]
    close = [full for full in names if full.startswith(f"{name}-")] or similar(name, names)
    advice = f"did you mean {close[0]}? List the commands" if close else "list the commands"
    raise UsageError(f"unknown command {name!r}", advice, command="gear --help")


def run(argv: Sequence[str]) -> int:
    """Run one command line and return its exit status. Raises StrakeError."""
    name, words = _split(argv)
    if name == "help":  # `gear help start` means `gear start --help`.
        name, words = _split([*words, "--help"])
    if not name:
        if set(words) - {"-h", "--help"}:
            raise UsageError("a command is required", "list the commands", command="gear --help")
        print(_overview())
        return 0
    command = _find(name)
    function = command.load_handler()
    parser = Parser(f"gear {name}", function.__doc__)
    module = sys.modules[function.__module__]
    if declare_arguments := getattr(module, f"{function.__name__}_arguments", None):
        declare_arguments(parser)
    if JSON in command.flags:
        parser.add_argument("--json", action="store_true", help=JSON.help)
    remote = parser.add_argument_group("other hosts")
    remote.add_argument(
        "--transport",
        choices=_TRANSPORTS,
        metavar="ssh|https",
        default="ssh",
        help="how to reach them (default: ssh)",
    )
    remote.add_argument(
        "--tls-dir", metavar="DIR", default="", help="the directory of the certificates for https"
    )
    args = parser.parse(words)
    with Client(_TRANSPORTS[args.transport], args.tls_dir) as client:
        return function(args, client) or 0


@report_errors(usage=UsageError)
def main(argv: Sequence[str] | None = None) -> int:
    """Run gear and return its exit status."""
    # A lost terminal or a `kill` acts like Ctrl-C, so that no change is left half done.
    handlers = {
        number: signal.signal(number, signal.default_int_handler)
        for number in (signal.SIGHUP, signal.SIGTERM)
        if signal.getsignal(number) == signal.SIG_DFL
    }
    try:
        return run(sys.argv[1:] if argv is None else argv)
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)


if __name__ == "__main__":
    sys.exit(main())
