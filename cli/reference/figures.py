"""The page of measurements, and the figures that other pages quote from it.

A page quotes a figure as a link to the measurements, with the figure's name as the title:

    [562 kB](../start/measured.md "Root slot delta, a month of Debian updates")
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from itertools import compress

from cli.reference.markdown import GenerateError, code, page, table
from tests.bench.results import Run

PAGE = "start/measured.md"
_HEADINGS = ("Measurement", "Value", "Goal", "Note")
_QUOTE = re.compile(r"\[[^]]*\](\([^) ]*measured\.md[^) ]* \"([^\"]+)\"\))")


def measurements(runs: Sequence[Run]) -> str:
    """Return the page that has every figure."""
    parts = [
        "Each table gives its command and its host. Guests run in QEMU without KVM, so a real"
        " machine is faster. With `--record`, a benchmark stores its results in"
        " `tests/bench/results.json`, from which this page is made."
    ]
    for run in runs:
        rows = [(each.name, each.value, each.goal, each.note) for each in run.figures]
        used = [any(column) for column in zip(*rows, strict=True)]
        parts += [
            f"## {run.title}",
            f"{code(run.command)}. Host: {run.host}. Source: {run.source}. {run.method}",
            table(tuple(compress(_HEADINGS, used)), (tuple(compress(row, used)) for row in rows)),
        ]
    return page("Measurements", *parts)


def with_current_figures(path: str, text: str, runs: Sequence[Run]) -> str:
    """Return a page with the recorded value of each figure that it quotes.

    Raises:
        GenerateError: no run, or more than one, has a quoted figure.
    """

    def current(quote: re.Match[str]) -> str:
        values = [each.value for run in runs for each in run.figures if each.name == quote[2]]
        if len(values) != 1:
            raise GenerateError(
                f'{path} quotes "{quote[2]}", which is recorded {len(values)} times',
                "use a name that is once in tests/bench/results.json",
            )
        return f"[{values[0]}]{quote[1]}"

    return _QUOTE.sub(current, text)
