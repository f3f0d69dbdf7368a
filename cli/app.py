"""The top-level click group, which imports each command on first use."""

__lazy_modules__ = [
    "release.branding.pipelines.login",
    "release.source_tree",
    "release.source_tree.git",
]

import importlib
import os
from itertools import groupby
from keyword import iskeyword

import click

from cli.command_table import COMMANDS
from cli.exit_status import PROGRAM_NAME_ENV
from cli.groups import SuggestingGroup
from cli.remote import check_options, remote_options
from release.branding.pipelines.login import logged_in
from release.source_tree import versions
from release.source_tree.git import GitError, WorkTree
from tools.workspace import repo_root


class LazyGroup(SuggestingGroup):
    """A click group that imports commands lazily and lists them from the command table."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        """Return the command names in table order."""
        return list(COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Import and return a command, or return None if the name is unknown."""
        entry = COMMANDS.get(cmd_name)
        if entry is None:
            return None
        # The function of `try` is `try_`, and that of `man-pages` is `man_pages`.
        function = f"{entry.name}_" if iskeyword(entry.name) else entry.name.replace("-", "_")
        command = getattr(importlib.import_module(entry.module), function)
        assert isinstance(command, click.Command)
        if name := os.environ.get(PROGRAM_NAME_ENV):
            _rename_program_in_help(command, name)
        return command

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the command list from the table, without importing any command."""
        width = max(map(len, COMMANDS))
        for section, entries in groupby(COMMANDS.values(), lambda entry: entry.section):
            with formatter.section(section):
                formatter.write_dl([(f"{e.name:<{width}}", e.summary) for e in entries])

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the commands first, because few calls need a global option."""
        self.format_commands(ctx, formatter)
        click.Command.format_options(self, ctx, formatter)


def _rename_program_in_help(command: click.Command, name: str) -> None:
    """Replace `./strake` in help texts with the program name that the user typed."""
    command.help = (command.help or "").replace("./strake", name)
    if isinstance(command, click.Group):
        for subcommand in command.commands.values():
            _rename_program_in_help(subcommand, name)


def _print_version(ctx: click.Context, option: click.Parameter, requested: bool) -> None:
    if not requested or ctx.resilient_parsing:
        return
    root = repo_root()
    try:
        commit = f", commit {WorkTree(root).head()[:12]}"
    except GitError:
        commit = ""  # not a git repository
    click.echo(f"strake {versions.load(root).version}{commit}")
    ctx.exit()


@click.group(cls=LazyGroup, context_settings={"help_option_names": ["-h", "--help"]})
@click.option(
    "--version",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=_print_version,
    help="Show the version and commit of this source tree.",
)
@remote_options
@click.pass_context
def strake(context: click.Context) -> None:
    """Build, test, release and benchmark Strake.

    \b
    ./strake doctor                         check that this host can build and boot
    ./strake boot                           build the image, boot it, and log in
    ./strake brand new acme                 give the system your own name
    ./strake cut alpha --brand acme         publish a release of the current commit

    Build results are cached by content in $XDG_CACHE_HOME/strake (~/.cache/strake). The cache can
    be deleted at any time.
    """
    check_options(context)
    # Generated CI pipelines set this, so that cloud clients log in with the job's identity token.
    if os.environ.get("STRAKE_CLOUD_LOGIN"):
        context.with_resource(logged_in())
