"""The click group classes for commands that have subcommands."""

from __future__ import annotations

import click

from services.programs import PROGRAMS

_MEANT = {
    "test": "./pants test ::",
    "release": "./strake cut",
    "publish": "./strake cut",
    "version": "./strake --version",
    "config validate": "./strake config check",
    "repository verify": "./strake verify",
    **{name: f"./strake run {name}" for name in PROGRAMS},
}
"""Commands that people expect from other tools, and the command that does each job here."""
_ON_A_MACHINE = ("status", "health", "update", "upgrade", "rollback", "pin", "unpin", "history")
"""Commands of `strakectl`, on a running machine, that people also try with `./strake`."""


class SuggestingGroup(click.Group):
    """A click group that answers an unknown command with the one that the user may have meant."""

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Resolve a command. Raises click.UsageError if there is none of that name."""
        name = args[0]
        # Leave shell completion, options and known commands to click.
        if ctx.resilient_parsing or name.startswith("-") or self.get_command(ctx, name):
            return super().resolve_command(ctx, args)
        program = ctx.find_root().command_path
        # The words after the program's name, such as `config validate`.
        typed = f"{ctx.command_path} {name}".removeprefix(f"{program} ")
        if name == "help":
            meant = " ".join([ctx.command_path, *args[1:], "--help"])
        elif typed in _MEANT:
            meant = _MEANT[typed].replace("./strake", program)
        elif typed in _ON_A_MACHINE:
            meant = f"strakectl {typed.replace('upgrade', 'update')}"
            raise click.UsageError(f"No such command {name!r}. On a machine, run {meant!r}", ctx)
        else:
            names = self.list_commands(ctx)
            raise click.exceptions.NoSuchCommand(name, possibilities=names, ctx=ctx)
        raise click.UsageError(f"No such command {name!r}. Did you mean {meant!r}?", ctx)


class SubcommandGroup(SuggestingGroup):
    """A click group whose help lists the first sentence of each subcommand untruncated."""

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the subcommand list. The formatter wraps long lines."""
        rows = [(name, command.get_short_help_str(500)) for name, command in self.commands.items()]
        with formatter.section("Commands"):
            formatter.write_dl(rows)
