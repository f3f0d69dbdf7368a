"""Benchmark results and their formatting as a table."""

from collections.abc import Sequence
from dataclasses import dataclass
from statistics import median


@dataclass(frozen=True, slots=True)
class Display:
    """How people read a row's numbers: `scale` times the cost, or with `inverse`, divided by it."""

    unit: str
    scale: float = 1
    inverse: bool = False
    name: str = ""
    """The label, if the row's name does not fit this unit."""

    def convert(self, cost: float) -> float:
        """Return a cost in this unit."""
        return self.scale / cost if self.inverse else self.scale * cost


AS_LONG = Display("times as long")


@dataclass(frozen=True, slots=True)
class Row:
    """A measured cost. A limit must hold, whereas a target is only reported as met or missed.

    Lower values are better, and JSON has them as they are. For people, `display` can turn them into
    a rate or a ratio.
    """

    name: str
    value: float
    unit: str
    limit: float | None = None
    note: str = ""
    decimals: int = 1
    """The number of decimal places of `measured`."""
    target: float | None = None
    display: Display | None = None
    repeats: tuple[float, ...] = ()
    """The cost in each round, if there were several."""

    @property
    def met(self) -> bool | None:
        """Whether the value is within the limit, or None if there is no limit."""
        return None if self.limit is None else self.value <= self.limit

    @property
    def target_met(self) -> bool | None:
        """Whether the value reaches the target, or None if there is no target."""
        return None if self.target is None else self.value <= self.target

    @property
    def label(self) -> str:
        """The name that goes with `measured`."""
        return self._display.name or self.name

    @property
    def measured(self) -> str:
        """The value with its unit, for people."""
        return self._with_unit(f"{self._display.convert(self.value):.{self.decimals}f}")

    @property
    def range(self) -> str:
        """The lowest and the highest repeat in the unit of `measured`, or "" if they are alike."""
        shown = [f"{value:.{self.decimals}f}" for value in map(self._display.convert, self.repeats)]
        if len(set(shown)) < 2:
            return ""
        return self._with_unit(f"{min(shown, key=float)} to {max(shown, key=float)}")

    @property
    def goal(self) -> str:
        """The limit and the target in words, each with whether it is met."""
        bounds = (("limit", self.limit, self.met), ("target", self.target, self.target_met))
        return "; ".join(
            f"{kind} {self.format_bound(bound)}: {'met' if met else 'missed'}"
            for kind, bound, met in bounds
            if bound is not None
        )

    def format_bound(self, bound: float | None) -> str:
        """Return the limit or the target in the unit of `measured`."""
        if bound is None:
            return ""
        return self._with_unit(f"{round(self._display.convert(bound), 2):g}")

    def as_dict(self) -> dict[str, object]:
        """Return the row as a JSON object."""
        return {
            "name": self.name,
            "value": round(self.value, 2),
            "unit": self.unit,
            "limit": self.limit,
            "met": self.met,
            "note": self.note,
            "target": self.target,
            "target_met": self.target_met,
            "repeats": [round(cost, 2) for cost in self.repeats],
        }

    @property
    def _display(self) -> Display:
        return self.display or Display(self.unit)

    def _with_unit(self, number: str) -> str:
        unit = self._display.unit
        return f"{number}{unit}" if unit.startswith("/") else f"{number} {unit}".rstrip()


def median_row(
    name: str,
    repeats: Sequence[float],
    unit: str,
    limit: float | None = None,
    note: str = "",
    target: float | None = None,
) -> Row:
    """Return the median of a cost that was measured several times."""
    return Row(name, median(repeats), unit, limit, note, target=target, repeats=tuple(repeats))


def ratio_row(
    name: str, ours: Sequence[float], theirs: Sequence[float], target: float | None, note: str = ""
) -> Row:
    """Compare the median seconds of two programs that took turns. `note` follows those medians."""
    return Row(
        name,
        median(ours) / median(theirs),
        "times",
        note="; ".join(filter(None, (f"{median(ours):.2f} s and {median(theirs):.2f} s", note))),
        decimals=2,
        target=target,
        display=AS_LONG,
        repeats=tuple(our / their for our, their in zip(ours, theirs, strict=True)),
    )


_HEADINGS = ("name", "measured", "range", "limit", "", "target", "", "note")
_ALIGNMENTS = "<>>><><<"


def table(rows: Sequence[Row]) -> str:
    """Format rows as a text table with aligned columns. Columns that no row uses are left out."""
    body = [
        (
            row.label,
            row.measured,
            row.range,
            row.format_bound(row.limit),
            {True: "ok", False: "FAILED", None: ""}[row.met],
            row.format_bound(row.target),
            {True: "met", False: "missed", None: ""}[row.target_met],
            row.note,
        )
        for row in rows
    ]
    lines = [_HEADINGS, *body]
    used = [at for at in range(len(_HEADINGS)) if any(line[at] for line in body)]
    formats = {at: f"{_ALIGNMENTS[at]}{max(len(line[at]) for line in lines)}" for at in used}
    return "\n".join(
        "  ".join(format(line[at], spec) for at, spec in formats.items()).rstrip() for line in lines
    )
