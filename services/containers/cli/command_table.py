"""The commands of `gear`. Only the module of the command that runs is imported."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple


class Command(NamedTuple):
    name: str
    module: str
    """The full name, so that the build finds the module and ships it."""
    function: str
    """`FUNCTION(args, client)` runs the command, and returns None or an exit status. Its docstring
    is the command's help. `FUNCTION_arguments(parser)`, if it exists, declares the arguments."""
    summary: str = ""
    """The line in `gear --help`. Commands that only programs call have none, and are not listed."""
    json: bool = False
    """Whether the command accepts `--json`, as `args.json`."""


COMMANDS: Sequence[Command] = (
    # Containers and environments
    #
    # Links and deployments
    #
    # Builds, repositories and keys
    #
    # Image trust
    Command(
        "trust", "services.containers.trust.commands", "trust", "Require signed images.", json=True
    ),
    #
    # Copies and the API
    Command(
        "copy",
        "services.containers.transfer.commands",
        "copy",
        "Copy an image or a volume to other hosts.",
        json=True,
    ),
    Command("daemon", "services.containers.daemon.commands", "daemon", "Serve the REST API."),
    Command(
        "tls",
        "services.containers.daemon.tls_command",
        "tls",
        "Open or close the API's TCP port, with mutual TLS.",
        json=True,
    ),
    Command("dial-stdio", "services.containers.daemon.stdio", "dial_stdio"),
    Command("version", "services.containers.cli.version", "version", "Show gear's version.", True),
)
