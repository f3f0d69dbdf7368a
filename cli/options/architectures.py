"""The options that name architectures and flavors, for the commands that handle releases."""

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
