"""The page of all benchmark results, and the figures that other pages quote from it.

`./strake docs generate` calls this module with the runs that `./strake bench --record` has stored.

A page quotes a figure as a link to reference/benchmarks.md or start/measured.md. The link's title
is the figure's name, and the link's text is replaced with the figure's range or its value:

    [562 kB](../start/measured.md "Root slot delta, a month of Debian updates")

With the title `note of NAME`, the text becomes the figure's note. With a title such as `FIRST NAME
+ SECOND NAME`, it becomes the sum of those figures, which must be sizes in kB.
"""

import re
import statistics
from collections.abc import Sequence
from decimal import Context
from itertools import compress

from cli.reference.markdown import GenerateError, code, page, table
from services.lib.text.sizes import format_size
from tests.bench.results import Figure, Run

PAGE = "reference/benchmarks.md"
_HEADINGS = ("Measurement", "Value", "Range", "Note")
_NOTE = "note of "
_QUOTE = re.compile(r"\[[^]]*\](\([^) ]*(?:measured|benchmarks)\.md[^) ]* \"([^\"]+)\"\))")
"""A quoted figure. The groups are the link's part in parentheses, and the title within that."""
_QUANTITY = re.compile(r"\d[\d.]*(?=(?: to -?[\d.]+)?(?:/s| [µm]?s\b| min| times| %| (kB|MB|MiB)))")
"""A measured number, or the first of a range. The group is its unit if it is a size."""


def measurements(runs: Sequence[Run]) -> str:
    """Return the page that has every figure."""
    usual_origin = statistics.mode(map(_origin, runs))
    parts = [
        f"[Measurements](../start/measured.md) has a summary. {usual_origin}"
        " Guests ran in QEMU without KVM, so a real machine is faster. Where a measurement was"
        " repeated, its value is the median, and its range has the lowest and the highest result.",
        'In the name of a row, "beside X" marks a ratio to X: "0.55 times as long" beside mkosi'
        " means 55 % of mkosi's time. The *root slot* is the image of the root file system, and the"
        " *UKI* is the unified kernel image. The *metal* flavor is the default image."
        " *p99* is the time within which 99 % of the requests were answered.",
    ]
    for run in runs:
        rows = [
            (figure.name, _rounded(figure.value), _range(figure), _note(figure))
            for figure in run.figures
        ]
        is_column_used = [any(column) for column in zip(*rows, strict=True)]
        origin = "" if _origin(run) == usual_origin else f" {_origin(run)}"
        parts += [
            f"## {run.title}",
            f"{code(run.command)}.{origin} {run.method}",
            table(
                tuple(compress(_HEADINGS, is_column_used)),
                (tuple(compress(row, is_column_used)) for row in rows),
            ),
        ]
    return page("Benchmark results", *parts)


def _origin(run: Run) -> str:
    return f"The results were measured at {run.source}, on a host with {run.host}."


def _rounded(text: str) -> str:
    """Round each size in a text to three significant digits, and any other quantity to two.

    Further digits would differ from one run of the benchmark to the next.
    """

    def shorten(number: re.Match[str]) -> str:
        return f"{Context(prec=3 if number[1] else 2).create_decimal(number[0]):,f}"

    return _QUANTITY.sub(shorten, text)


def _range(figure: Figure) -> str:
    """Return the rounded range, or "" if its ends are then alike."""
    text = _rounded(figure.range)
    return "" if re.match(r"(\S+) to \1[ /]", text) else text


def _note(figure: Figure) -> str:
    """Leave out the parts of a note that are for developers: limits, targets and raw series."""
    parts = _rounded(figure.note).split("; ")
    return "; ".join(part for part in parts if not re.search(r"\b(limit|target|by tenth)\b", part))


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
            return f"[{_note(named(title.removeprefix(_NOTE)))}]{link}"
        if " + " not in title:
            return f"[{_range(named(title)) or _rounded(named(title).value)}]{link}"
        values = [named(name).value for name in title.split(" + ")]
        if not all(value.endswith(" kB") for value in values):
            raise GenerateError(f'{path} quotes "{title}", but only sizes in kB can be added')
        kilobytes = sum(float(value.removesuffix(" kB")) for value in values)
        return f"[{format_size(round(kilobytes * 1000))}]{link}"

    return _QUOTE.sub(current, text)
