"""Aligned columns."""

from __future__ import annotations

from collections.abc import Iterable

from services.lib.text.controls import printable

_TAB = 8


def table_lines(rows: Iterable[Iterable[object]], *, tabs: bool = False) -> list[str]:
    """Return a line for each row. A heading is a row like any other, and cells are `printable`.

    Columns are two spaces apart. With `tabs`, each extends to the first tab stop after its longest
    cell, as in the programs that use Go's `text/tabwriter`.
    """
    cells = [[printable(str(cell)) for cell in row] for row in rows]
    widths = [max(map(len, column)) for column in zip(*cells, strict=True)]
    if tabs:
        return ["".join(map(_to_tab_stop, row[:-1], widths)) + row[-1] for row in cells]
    return ["  ".join(map(str.ljust, row, widths)).rstrip() for row in cells]


def format_table(rows: Iterable[Iterable[object]], *, tabs: bool = False) -> str:
    """Return `table_lines` as one string, without a final newline."""
    return "\n".join(table_lines(rows, tabs=tabs))


def _to_tab_stop(cell: str, width: int) -> str:
    return cell + "\t" * (width // _TAB + 1 - len(cell) // _TAB)
