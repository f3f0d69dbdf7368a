"""The options that name architectures, for the commands that publish or read releases."""

from __future__ import annotations

from collections.abc import Callable

import click

from services.lib.release import architectures, flavors


class _Architecture(click.Choice[str]):
    """Accepts every usual name of an architecture, such as amd64 or aarch64, and gives ours."""

    def convert(
        self, value: object, param: click.Parameter | None, ctx: click.Context | None
    ) -> str:
        return super().convert(architectures.named(str(value)).name, param, ctx)


ARCHITECTURE = _Architecture(architectures.NAMES)

_drop_architecture = click.option(
    "--drop-architecture",
    "dropped",
    multiple=True,
    type=_Architecture(architectures.NAMES[1:]),
    help="The same as --waive architecture:NAME, but needs no reason.",
)


_drop_flavor = click.option(
    "--drop-flavor",
    "dropped_flavors",
    multiple=True,
    type=click.Choice(flavors.ALL),
    help="The same as --waive flavor:NAME, but needs no reason.",
)


def drop_option(function: Callable[..., None]) -> Callable[..., None]:
    """Add the options that end an architecture or a flavor in a channel."""
    return _drop_architecture(_drop_flavor(function))
