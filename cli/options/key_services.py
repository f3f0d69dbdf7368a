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
    """Parse a URI from the command line, to store it in a file in `base`. Raises KeysError.

    A URI such as `command:./sign?key=acme` names a program relative to the caller's directory. In
    the result, that path is relative to `base` if both are in the source tree, and else absolute.
    """
    uri = ServiceUri.parse(text)
    has_relative_path = "/" in uri.path and not uri.path.startswith("/")
    if uri.scheme != COMMAND or not has_relative_path:
        return uri
    program = Path(os.path.normpath(resolve_from_caller(Path(uri.path))))
    product = assembled_product()
    if product and program.is_relative_to(product):
        # In the source tree, a product's files are in the directory of its brand.
        program = repo_root() / BRANDS / os.environ["STRAKE_BRAND"] / program.relative_to(product)
    if not (program.is_relative_to(repo_root()) and base.is_relative_to(repo_root())):
        return replace(uri, path=str(program))
    path = os.path.relpath(program, base)
    # Without a slash, the URI would name a program on PATH.
    return replace(uri, path=path if "/" in path else f"./{path}")
