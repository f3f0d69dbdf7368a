"""Numbers that may be written with their unit: percentages and sizes."""

from typing import Any

import click

from services.lib.text.sizes import parse_size

_MIB = 1 << 20


class Percentage(click.IntRange):
    """A whole percentage, such as `50` or `50%`."""

    name = "percentage"

    def __init__(self) -> None:
        super().__init__(0, 100)

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> int:
        """Return the number. Raises click.BadParameter."""
        number: Any = str(value).removesuffix("%")  # click parses text, despite its annotation.
        return int(super().convert(number, param, ctx))


class Mebibytes(click.ParamType[int]):
    """A size such as `2G`. A number without a unit counts MiB, as in QEMU."""

    name = "size"

    def __init__(self, minimum: int) -> None:
        self._minimum = minimum

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> int:
        """Return the size in MiB, rounded down. Raises click.BadParameter."""
        text = str(value).strip()
        try:
            size = parse_size(f"{text}M" if text[-1:].isdecimal() else text) // _MIB
        except ValueError as error:
            self.fail(str(error), param, ctx)
        if size < self._minimum:
            self.fail(f"{text} is less than {self._minimum} MiB", param, ctx)
        return size
