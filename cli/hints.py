"""Suggested commands that can be pasted into a shell.

A suggested command is always separate from the sentence that introduces it: it is the `command` of
an error or the `command` argument of `suggest`. This module appends the caller's `--repository`,
`--keys` and `--brand` to it, so that it operates on the same repository and keys.
"""

__lazy_modules__ = ["cli.app"]

import os
import shlex
from collections.abc import Callable, Mapping
from functools import wraps
from pathlib import Path
from typing import TypeVar, cast

import click

from cli.app import strake
from cli.paths import with_product_paths
from services.lib.errors import StrakeError

_Command = TypeVar("_Command", bound=Callable[..., object])

_POSITIONAL_EQUIVALENTS = {"--repository": "location", "--keys": "directory", "--brand": "name"}
"""Each propagated option, and the positional argument that some commands accept in its place.

For example, `./strake brand lock acme` has the argument `name`, which means `--brand acme`.
"""

_KEYS_INIT = "./strake keys init"
"""The trust library suggests this short form. A release engineer also needs `--generate`."""

_DEFAULTS = (None, os.environ.get("STRAKE_BRAND", "strake"))
"""Values that a suggested command need not repeat: an unset option, and the default brand."""
_URL_PREFIXES = ("http://", "https://")


def propagate_options(function: _Command) -> _Command:
    """Decorate a command so that the commands suggested by its errors inherit its options."""

    @wraps(function)
    def wrapper(*args: object, **options: object) -> object:
        try:
            return function(*args, **options)
        except StrakeError as error:
            error.command = with_caller_options(error.command, options)
            raise

    return cast(_Command, wrapper)


def suggest(text: str, *, command: str, err: bool = False) -> None:
    """Print `TEXT: COMMAND`, where the command inherits the options of the running command."""
    options = click.get_current_context().params
    click.echo(f"{text}: {with_caller_options(command, options)}", err=err)


def with_caller_options(command: str, options: Mapping[str, object]) -> str:
    """Return `command` with the caller's repository, key directory and brand appended.

    An option is added only if the command accepts it and does not set it already, and only if its
    value is not the default. Anything that is not a `./strake` command is returned unchanged.

    Args:
        options: the click parameters of the running command.
    """
    if not command.startswith("./strake "):
        return command
    values = {
        option: options.get(argument) or options.get(option.removeprefix("--"))
        for option, argument in _POSITIONAL_EQUIVALENTS.items()
    }
    if str(values["--repository"]).startswith(_URL_PREFIXES):
        # `channels` needs a directory. Only `verify` can read a remote repository.
        command = command.replace("./strake channels", "./strake verify")
    if command == _KEYS_INIT:
        command += " --generate"
    return _with_accepted(command, values)


def _with_accepted(command: str, values: Mapping[str, object]) -> str:
    """Append those of the options in `values` that a command accepts and lacks."""
    try:
        subcommand, args = resolve_command(shlex.split(command)[1:])
    except ValueError:
        return command  # An unbalanced quote must not hide the error that is being reported.
    # `accepted` has the suggested command's options, such as "--brand", and also the names of its
    # positional arguments, such as "name".
    accepted = {name for param in subcommand.params for name in param.opts} if subcommand else set()
    has_positional = bool(args) and not args[0].startswith("-")
    for option, argument in _POSITIONAL_EQUIVALENTS.items():
        value = values[option]
        already_set = option in args or (has_positional and argument in accepted)
        if option in accepted and not already_set and value not in _DEFAULTS:
            command += f" {option} {_quote(value)}"
    return command


def resolve_command(args: list[str]) -> tuple[click.Command | None, list[str]]:
    """Return the command that the arguments of `./strake` select, and the remaining arguments."""
    command: click.Command | None = strake
    context = click.Context(strake)
    remaining = list(args)
    while isinstance(command, click.Group) and remaining:
        command = command.get_command(context, remaining.pop(0))
    return command, remaining


def _quote(value: object) -> str:
    return shell_path(value) if isinstance(value, Path) else shlex.quote(str(value))


def shell_path(path: Path) -> str:
    """Quote a path for the shell, relative to the caller's directory if it is below it.

    In a product, commands run on a copy of the user's files in the cache. A path in that copy is
    replaced with the path of the user's own file.
    """
    path = Path(with_product_paths(str(path)))
    here = Path(os.environ.get("STRAKE_CALLER_DIR", ".")).absolute()
    return shlex.quote(str(path.relative_to(here) if path.is_relative_to(here) else path))
