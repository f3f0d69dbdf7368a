"""Metrics in Prometheus' text format, under etcd's names.

What somebody counts anyway is looked up there when it is asked for (`Family`); the rest is told to
`Registry.observe`.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import NamedTuple

GAUGE, COUNTER, HISTOGRAM = "gauge", "counter", "histogram"

Labels = Mapping[str, str]
Sample = tuple[str, Labels, float]
"""Suffix of the name, labels, value."""
Samples = Callable[[], Iterable[Sample]]


def buckets(first: float, count: int) -> tuple[float, ...]:
    """Upper bounds, each twice the one before."""
    return tuple(first * 2**i for i in range(count))


DISK_BUCKETS = buckets(0.001, 14)
"""Seconds; etcd's buckets of disk latencies."""
NETWORK_BUCKETS = buckets(0.0001, 16)
"""Seconds; etcd's buckets of round trips."""


class Histogram:
    """Counts of observations by upper bound."""

    __slots__ = ("_bounds", "_counts", "count", "total")

    def __init__(self, bounds: tuple[float, ...]) -> None:
        self._bounds = bounds
        self._counts = [0] * (len(bounds) + 1)
        self.count = 0
        self.total = 0.0

    def observe(self, value: float, times: int = 1) -> None:
        """Count a value."""
        self._counts[bisect_left(self._bounds, value)] += times
        self.count += times
        self.total += value * times

    def samples(self, labels: Labels) -> list[Sample]:
        """Cumulative, as the format wants them."""
        out: list[Sample] = []
        below = 0
        for bound, count in zip(self._bounds, self._counts, strict=False):
            below += count
            out.append(("_bucket", {**labels, "le": format_number(bound)}, below))
        out.append(("_bucket", {**labels, "le": "+Inf"}, self.count))
        return [*out, ("_sum", labels, self.total), ("_count", labels, self.count)]


class Family(NamedTuple):
    """One metric: `value` gives its value, or its samples where it has labels."""

    name: str
    kind: str
    help: str
    value: Callable[[], float | Iterable[Sample]]


class Observed:
    """A family that is told its values; without labels it is there from the start."""

    def __init__(self, names: tuple[str, ...], bounds: tuple[float, ...]) -> None:
        self._names, self._bounds = names, bounds
        self._values = defaultdict[tuple[str, ...], float](float)
        self.histograms = defaultdict[tuple[str, ...], Histogram](partial(Histogram, bounds))
        """By labels, where there are bounds."""
        if not names:
            self.observe(0, (), 0)

    def observe(self, value: float, labels: tuple[str, ...], times: int = 1) -> None:
        """Add a value, or count it where there are bounds."""
        if self._bounds:
            self.histograms[labels].observe(value, times)
        else:
            self._values[labels] += value

    def samples(self) -> Iterable[Sample]:
        """By their labels."""
        for values, value in sorted(self._values.items()):
            yield "", dict(zip(self._names, values, strict=True)), value
        for values, histogram in sorted(self.histograms.items()):
            yield from histogram.samples(dict(zip(self._names, values, strict=True)))


class Registry:
    """All metrics of a node."""

    def __init__(self) -> None:
        self.families: list[Family] = []
        self.observed: dict[str, Observed] = {}

    def observable(
        self,
        name: str,
        kind: str,
        meaning: str,
        labels: tuple[str, ...] = (),
        bounds: tuple[float, ...] = (),
    ) -> Observed:
        """Add a family whose values come by `observe`; with bounds, a histogram."""
        observed = self.observed[name] = Observed(labels, bounds)
        self.families.append(Family(name, kind, meaning, observed.samples))
        return observed

    def observe(self, name: str, value: float, *labels: str) -> None:
        self.observed[name].observe(value, labels)

    def render(self) -> str:
        """All families in Prometheus' text format."""
        lines: list[str] = []
        for family in sorted(self.families, key=lambda f: f.name):
            found = family.value()
            samples: Iterable[Sample] = found if isinstance(found, Iterable) else [("", {}, found)]
            rows = [
                f"{family.name}{suffix}{_labels(labels)} {format_number(value)}"
                for suffix, labels, value in samples
            ]
            if rows:
                lines.append(f"# HELP {family.name} {family.help}")
                lines.append(f"# TYPE {family.name} {family.kind}")
                lines += rows
        return "\n".join(lines) + "\n"


def format_number(value: float) -> str:
    """As Go prints it."""
    if value == int(value) and abs(value) < 1e21:
        return str(int(value)) if abs(value) < 1e6 else _exponent(value)
    return repr(value)


def _exponent(value: float) -> str:
    mantissa, _, power = f"{value:.17e}".partition("e")
    short = repr(float(mantissa)).removesuffix(".0")
    return f"{short}e{int(power):+03d}"


def _labels(labels: Labels) -> str:
    if not labels:
        return ""
    inside = ",".join(f'{key}="{_escape(value)}"' for key, value in labels.items())
    return "{" + inside + "}"


def _escape(value: str) -> str:
    return value.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
