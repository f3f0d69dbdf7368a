"""The options that name architectures, for the commands that publish or read releases."""

from __future__ import annotations

import click

from services.lib.release import architectures


class _Architecture(click.Choice[str]):
    """Accepts every usual name of an architecture, such as amd64 or aarch64, and gives ours."""

    def convert(
        self, value: object, param: click.Parameter | None, ctx: click.Context | None
    ) -> str:
        return super().convert(architectures.named(str(value)).name, param, ctx)


ARCHITECTURE = _Architecture(architectures.NAMES)

drop_option = click.option(
    "--drop-architecture",
    "dropped",
    multiple=True,
    type=_Architecture(architectures.NAMES[1:]),
    help="Publish although the release lacks this architecture, which the channel has.",
)
