"""`./strake` as a group that loads each command when it is asked for."""

from __future__ import annotations

import importlib
import os
from itertools import groupby
from keyword import iskeyword

import click

from cli.commands import COMMANDS
from cli.ending import NAME
from tools.workspace import repo_root


class LazyGroup(click.Group):
    """A group whose commands are imported on use; their summaries come from the table."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        """The names, in the order of the table."""
        return list(COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Import and return one command; None when there is none of that name."""
        entry = COMMANDS.get(cmd_name)
        if entry is None:
            return None
        function = f"{entry.name}_" if iskeyword(entry.name) else entry.name
        command = getattr(importlib.import_module(entry.module), function)
        assert isinstance(command, click.Command)
        if name := os.environ.get(NAME):
            _name_in_help(command, name)
        return command

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the table without importing anything."""
        width = max(map(len, COMMANDS))
        for section, entries in groupby(COMMANDS.values(), lambda entry: entry.section):
            with formatter.section(section):
                formatter.write_dl([(f"{e.name:<{width}}", e.summary) for e in entries])

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Find a command; of a name that is none, say which one is near."""
        if not ctx.resilient_parsing and args[0] not in COMMANDS and args[0][:1] != "-":
            raise click.exceptions.NoSuchCommand(args[0], possibilities=COMMANDS, ctx=ctx)
        return super().resolve_command(ctx, args)


def _name_in_help(command: click.Command, name: str) -> None:
    """Have examples call `./strake` as the user does."""
    command.help = (command.help or "").replace("./strake", name)
    if isinstance(command, click.Group):
        for each in command.commands.values():
            _name_in_help(each, name)


def _print_version(ctx: click.Context, option: click.Parameter, wanted: bool) -> None:
    if not wanted or ctx.resilient_parsing:
        return
    # Imported here: other commands start without it.
    from release import versions
    from release.git import GitError, WorkTree

    root = repo_root()
    try:
        commit = f", commit {WorkTree(root).head()[:12]}"
    except GitError:
        commit = ""  # sources without their history
    click.echo(f"strake {versions.load(root).version}{commit}")
    ctx.exit()


@click.group(cls=LazyGroup, context_settings={"help_option_names": ["-h", "--help"]})
@click.option(
    "--version",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=_print_version,
    help="Show the version and commit of this tree.",
)
def strake() -> None:
    """Build, try, release and measure Strake.

    \b
    ./strake boot            build the image and log in on its console
    ./strake boot --check    the same headless; exit 0 when it came up healthy
    ./strake cut alpha       publish a release of what is committed
    ./strake refresh         keep what is published trusted; run it daily

    What is built is cached by content under $XDG_CACHE_HOME/strake (~/.cache/strake), and can
    be deleted at any time.
    """
