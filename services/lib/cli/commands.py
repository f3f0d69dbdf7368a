"""The rows of a program's table of commands, and their lookup by name.

A table may name its handlers instead of importing them, so that a program loads only the module of
the command that runs:

    COMMANDS = in_package(
        "services.example.commands",
        Command("get", "KEY", "Print a key", "keys:get"),
        Command("user", "COMMAND", "Manage users", subcommands="users:COMMANDS"),
    )
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from importlib import import_module
from typing import Any, NamedTuple

from services.lib.cli.flags import Flag

Handler = Callable[..., Any]


class Command(NamedTuple):
    """A command, or a group of commands.

    Attributes:
        name: one word or, in a table that lists subcommands beside their groups, all the words.
        usage: the synopsis of its arguments.
        summary: its line in the list of commands. A command without one is hidden.
        handler: the function that runs it, or `MODULE:NAME` of that function.
        details: further text for its help.
        subcommands: the table of a group, or `MODULE:NAME` of that table.
        flags_end_after: if not 0, all words after this many arguments are arguments too. It is 2
            for `fleetctl ssh`, so in `fleetctl ssh web ls -l`, the `-l` belongs to `ls`.
        exact: whether the name must be typed in full, in a program that accepts abbreviations.
        standalone: whether the program runs the handler without its usual preparation, such as a
            connection to the server.
    """

    name: str
    usage: str = ""
    summary: str = ""
    handler: Handler | str = ""
    flags: tuple[Flag, ...] = ()
    details: str = ""
    subcommands: tuple[Command, ...] | str = ()
    flags_end_after: int = 0
    exact: bool = False
    standalone: bool = False

    @property
    def words(self) -> tuple[str, ...]:
        """The words of the name, such as `("lease", "grant")`."""
        return tuple(self.name.split())

    def load_handler(self) -> Handler:
        """Return the function, and import its module if necessary."""
        return _imported(self.handler) if isinstance(self.handler, str) else self.handler

    def load_subcommands(self) -> Sequence[Command]:
        """Return the table of a group, and import its module if necessary."""
        table = self.subcommands
        return _imported(table) if isinstance(table, str) else table

    def subcommand(self, name: str) -> Command | None:
        """Return the group's command that has this name, if there is one."""
        return find(name, self.load_subcommands())


def in_package(package: str, *commands: Command) -> tuple[Command, ...]:
    """Return a table of `commands`, in whose `MODULE:NAME` the module is one of `package`."""

    def qualified(command: Command) -> Command:
        handler = command.handler
        if handler and isinstance(handler, str):
            handler = f"{package}.{handler}"
        if isinstance(command.subcommands, str):
            return command._replace(handler=handler, subcommands=f"{package}.{command.subcommands}")
        subcommands = tuple(map(qualified, command.subcommands))
        return command._replace(handler=handler, subcommands=subcommands)

    return tuple(map(qualified, commands))


def find(name: str, table: Iterable[Command]) -> Command | None:
    """Return the command that has this name, if there is one."""
    return next((command for command in table if command.name == name), None)


def find_abbreviated(name: str, table: Sequence[Command]) -> Command | None:
    """Return the command that has this name, or else the only one whose name begins with it."""
    if found := find(name, table):
        return found
    longer = [command for command in table if command.name.startswith(name) and not command.exact]
    return longer[0] if name and len(longer) == 1 else None


def similar(name: str, names: Iterable[str], limit: int = 1) -> list[str]:
    """Return the names that a user who typed `name` may have meant, the likeliest first."""
    from difflib import get_close_matches

    return get_close_matches(name, list(names), limit)


def _imported(location: str) -> Any:
    module, _, name = location.partition(":")
    return getattr(import_module(module), name)
