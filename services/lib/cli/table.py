"""Aligned columns."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence

from services.lib.text.controls import printable

_TAB = 8


def table_lines(
    rows: Iterable[Iterable[object]],
    *,
    tabs: bool = False,
    min_widths: Sequence[int] = (),
    right: Collection[int] = (),
    gap: int = 2,
) -> list[str]:
    """Return a line for each row. A heading is a row like any other, and cells are `printable`.

    Args:
        tabs: extend each column to the first tab stop after its longest cell, as the programs do
            that use Go's `text/tabwriter`.
        min_widths: the least widths of the first columns.
        right: the indexes of the columns that are aligned to the right.
        gap: the number of spaces between columns.
    """
    cells = [[printable(str(cell)) for cell in row] for row in rows]
    widths = [max(map(len, column)) for column in zip(*cells, strict=True)]
    widths[: len(min_widths)] = map(max, widths, min_widths)
    if tabs:
        return ["".join(map(_to_tab_stop, row[:-1], widths)) + row[-1] for row in cells]
    for row in cells:
        for column in right:
            row[column] = row[column].rjust(widths[column])
    return [(" " * gap).join(map(str.ljust, row, widths)).rstrip() for row in cells]


def table_row(
    cells: Iterable[object], widths: Sequence[int], *, right: Collection[int] = (), gap: int = 2
) -> str:
    """Return one line of a table with fixed widths, for output that is printed row by row."""
    return table_lines([cells], min_widths=widths, right=right, gap=gap)[0]


def format_table(rows: Iterable[Iterable[object]], *, tabs: bool = False) -> str:
    """Return `table_lines` as one string, without a final newline."""
    return "\n".join(table_lines(rows, tabs=tabs))


def _to_tab_stop(cell: str, width: int) -> str:
    next_column_stop = width // _TAB + 1
    stops_passed = len(cell) // _TAB
    return cell + "\t" * (next_column_stop - stops_passed)
