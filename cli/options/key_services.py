"""The options `--service` and `--uri`, which name keys in a key service."""

import os
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import TypeVar

import click

from cli.paths import assembled_product, resolve_from_caller
from release.contents.artifacts import BRANDS
from release.signing.keys.service import ServiceUri
from release.signing.keys.service.uri import COMMAND
from tools.workspace import repo_root

_Command = TypeVar("_Command", bound=Callable[..., object])


def service_option(function: _Command) -> _Command:
    """Add `--service PREFIX`."""
    return click.option(
        "--service",
        metavar="PREFIX",
        help="Create keys in a key service, or adopt those of the same names: "
        "vault:transit/acme, awskms:alias/acme or command:PROGRAM?key=acme.",
    )(function)


def uri_option(function: _Command) -> _Command:
    """Add `--uri URI`."""
    return click.option("--uri", metavar="URI", help="Use this existing key of a key service.")(
        function
    )


def service_uri(text: str, base: Path) -> ServiceUri:
    """Parse a URI from the command line, for a file in `base`. Raises KeysError.

    A command's relative path starts at the caller's directory, and in the result at `base`.
    """
    uri = ServiceUri.parse(text)
    if uri.scheme != COMMAND or "/" not in uri.path or uri.path.startswith("/"):
        return uri
    program = Path(os.path.normpath(resolve_from_caller(Path(uri.path))))
    product = assembled_product()
    if product and program.is_relative_to(product):
        program = repo_root() / BRANDS / os.environ["STRAKE_BRAND"] / program.relative_to(product)
    if not (program.is_relative_to(repo_root()) and base.is_relative_to(repo_root())):
        return replace(uri, path=str(program))
    path = os.path.relpath(program, base)
    return replace(uri, path=path if "/" in path else f"./{path}")
