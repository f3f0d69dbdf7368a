"""The page of all benchmark results, and the figures that other pages quote from it.

`./strake docs generate` calls this module with the runs that `./strake bench --record` has stored.

A page quotes a figure as a link to reference/benchmarks.md or start/measured.md. The link's title
is the figure's name, and the link's text is replaced with the figure's current value:

    [562 kB](../start/measured.md "Root slot delta, a month of Debian updates")

With the title `note of NAME`, the text becomes the figure's note. With a title such as `FIRST NAME
+ SECOND NAME`, it becomes the sum of those figures, which must be sizes in kB.
"""

from __future__ import annotations

import re
import statistics
from collections.abc import Sequence
from itertools import compress

from cli.reference.markdown import GenerateError, code, page, table
from services.lib.text.sizes import format_size
from tests.bench.results import Figure, Run

PAGE = "reference/benchmarks.md"
_HEADINGS = ("Measurement", "Value", "Note")
_NOTE = "note of "
_QUOTE = re.compile(r"\[[^]]*\](\([^) ]*(?:measured|benchmarks)\.md[^) ]* \"([^\"]+)\"\))")
"""A quoted figure. The groups are the link's part in parentheses, and the title within that."""


def measurements(runs: Sequence[Run]) -> str:
    """Return the page that has every figure."""
    usual_host = statistics.mode(run.host for run in runs)
    parts = [
        "[Measurements](../start/measured.md) has a summary. Each table here comes from one run of"
        " the command above it, at the commit that it names, so compare figures only within a"
        f" table. Unless it names another host, the host had {usual_host}."
        " Guests run in QEMU without KVM, so a real machine is faster.",
        'In the name of a row, "beside X" marks a ratio to X: "0.55 times as long" beside mkosi'
        " means 55 % of mkosi's time. The *root slot* is the image of the root file system, and the"
        " *UKI* is the unified kernel image. The *metal* flavor is the default image."
        " *p99* is the time within which 99 % of the requests were answered.",
    ]
    for run in runs:
        rows = [
            (figure.name, _rounded(figure.value), _without_goal(figure.note))
            for figure in run.figures
        ]
        is_column_used = [any(column) for column in zip(*rows, strict=True)]
        host = "" if run.host == usual_host else f" Host: {run.host}."
        parts += [
            f"## {run.title}",
            f"{code(run.command)}.{host} Source: {run.source}. {run.method}",
            table(
                tuple(compress(_HEADINGS, is_column_used)),
                (tuple(compress(row, is_column_used)) for row in rows),
            ),
        ]
    return page("Benchmark results", *parts)


def _rounded(value: str) -> str:
    """Keep at most three digits, because no measurement repeats more exactly than that."""

    def three_digits(number: re.Match[str]) -> str:
        if len(number[0].replace(".", "").lstrip("0")) <= 3:
            return number[0]
        return f"{float(f'{float(number[0]):.3g}'):,g}"

    return re.sub(r"^[\d.]+", three_digits, value)


def _without_goal(note: str) -> str:
    """Leave out the parts of a note that are for developers: limits, targets and raw series."""
    return "; ".join(
        part for part in note.split("; ") if not re.search(r"\b(limit|target|by tenth)\b", part)
    )


def with_current_figures(path: str, text: str, runs: Sequence[Run]) -> str:
    """Return a page with the recorded value of each figure that it quotes.

    Raises:
        GenerateError: no run, or more than one, has a quoted figure.
    """

    def named(name: str) -> Figure:
        found = [figure for run in runs for figure in run.figures if figure.name == name]
        if len(found) != 1:
            raise GenerateError(
                f'{path} quotes "{name}", which is recorded {len(found)} times',
                "use a name that is once in tests/bench/results.json",
            )
        return found[0]

    def current(quote: re.Match[str]) -> str:
        link, title = quote.groups()
        if title.startswith(_NOTE):
            return f"[{named(title.removeprefix(_NOTE)).note}]{link}"
        values = [named(name).value for name in title.split(" + ")]
        if len(values) == 1:
            return f"[{_rounded(values[0])}]{link}"
        if not all(value.endswith(" kB") for value in values):
            raise GenerateError(f'{path} quotes "{title}", but only sizes in kB can be added')
        kilobytes = sum(float(value.removesuffix(" kB")) for value in values)
        return f"[{format_size(round(kilobytes * 1000))}]{link}"

    return _QUOTE.sub(current, text)
