"""The options that name architectures and flavors, for the commands that handle releases."""

from __future__ import annotations

from collections.abc import Callable

import click

from services.lib.release import architectures, flavors


class _Architecture(click.Choice[str]):
    """Accepts any usual name of an architecture, and converts it: amd64 becomes x86-64."""

    def convert(
        self, value: object, param: click.Parameter | None, ctx: click.Context | None
    ) -> str:
        return super().convert(architectures.named(str(value)).name, param, ctx)


class _Flavor(click.Choice[str]):
    """Accepts a flavor's label or its stored name, and converts it to the stored name."""

    def convert(
        self, value: object, param: click.Parameter | None, ctx: click.Context | None
    ) -> str:
        return flavors.stored(super().convert(flavors.label(str(value)), param, ctx))


ARCHITECTURE = _Architecture(architectures.NAMES)
FLAVOR = _Flavor(flavors.LABELS)

_drop_architecture = click.option(
    "--drop-architecture",
    "dropped",
    multiple=True,
    type=_Architecture(architectures.NAMES[1:]),  # All but x86-64, which cannot be dropped.
    help="The same as --waive architecture:NAME, but needs no reason.",
)


_drop_flavor = click.option(
    "--drop-flavor",
    "dropped_flavors",
    multiple=True,
    type=FLAVOR,
    help="The same as --waive flavor:NAME, but needs no reason.",
)


def drop_option(function: Callable[..., None]) -> Callable[..., None]:
    """Add `--drop-architecture` and `--drop-flavor`.

    They let a release into a channel although it lacks an architecture or flavor that the channel
    has offered so far.
    """
    return _drop_architecture(_drop_flavor(function))
