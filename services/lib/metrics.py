"""Metrics in the Prometheus text exposition format.

A `Registry` holds metric families of two kinds. A `Family` computes its value at each scrape. An
`ObservedFamily` accumulates the values that are passed to `observe`.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import NamedTuple

GAUGE = "gauge"
COUNTER = "counter"
HISTOGRAM = "histogram"

Labels = Mapping[str, str]
Sample = tuple[str, Labels, float]
"""The suffix of the metric name, the labels, and the value."""
Samples = Callable[[], Iterable[Sample]]


def buckets(first: float, count: int) -> tuple[float, ...]:
    """Return exponential bucket bounds: each is twice the previous bound."""
    return tuple(first * 2**i for i in range(count))


class Histogram:
    """Counts of observations in buckets with fixed upper bounds."""

    __slots__ = ("_bounds", "_counts", "count", "total")

    def __init__(self, bounds: tuple[float, ...]) -> None:
        self._bounds = bounds
        self._counts = [0] * (len(bounds) + 1)
        self.count = 0
        self.total = 0.0

    def observe(self, value: float, times: int = 1) -> None:
        """Record a value `times` times."""
        self._counts[bisect_left(self._bounds, value)] += times
        self.count += times
        self.total += value * times

    def samples(self, labels: Labels) -> list[Sample]:
        """Return the cumulative buckets, the sum and the count."""
        out: list[Sample] = []
        cumulative = 0
        for bound, count in zip(self._bounds, self._counts, strict=False):
            cumulative += count
            out.append(("_bucket", {**labels, "le": format_number(bound)}, cumulative))
        out.append(("_bucket", {**labels, "le": "+Inf"}, self.count))
        return [*out, ("_sum", labels, self.total), ("_count", labels, self.count)]


class Family(NamedTuple):
    """A metric family. `value` returns its value, or its samples if it has labels."""

    name: str
    kind: str
    help: str
    value: Callable[[], float | Iterable[Sample]]


class ObservedFamily:
    """A family that accumulates observations. Without labels, it is exported from the start.

    `names` are the names of its labels. With `bounds`, it is a histogram.
    """

    def __init__(self, names: tuple[str, ...], bounds: tuple[float, ...]) -> None:
        self._names = names
        self._bounds = bounds
        self._values = defaultdict[tuple[str, ...], float](float)
        self.histograms = defaultdict[tuple[str, ...], Histogram](partial(Histogram, bounds))
        """The histograms by label values, if the family has bucket bounds."""
        if not names:
            self.observe(0, (), times=0)  # This creates the only series, with nothing counted.

    def observe(self, value: float, labels: tuple[str, ...], times: int = 1) -> None:
        """Add a value to the counter or gauge, or record it in the histogram."""
        if self._bounds:
            self.histograms[labels].observe(value, times)
        else:
            self._values[labels] += value

    def samples(self) -> Iterable[Sample]:
        """Yield the samples, sorted by label values."""
        for labels, value in sorted(self._values.items()):
            yield "", dict(zip(self._names, labels, strict=True)), value
        for labels, histogram in sorted(self.histograms.items()):
            yield from histogram.samples(dict(zip(self._names, labels, strict=True)))


class Registry:
    """All metrics of a process."""

    def __init__(self) -> None:
        self.families: list[Family] = []
        self.observed: dict[str, ObservedFamily] = {}

    def observable(
        self,
        name: str,
        kind: str,
        description: str,
        labels: tuple[str, ...] = (),
        bounds: tuple[float, ...] = (),
    ) -> ObservedFamily:
        """Register a family that gets its values from `observe`. Bounds make it a histogram."""
        observed = self.observed[name] = ObservedFamily(labels, bounds)
        self.families.append(Family(name, kind, description, observed.samples))
        return observed

    def observe(self, name: str, value: float, *labels: str) -> None:
        self.observed[name].observe(value, labels)

    def render(self) -> str:
        """Return all families that have samples, in the text exposition format."""
        lines: list[str] = []
        for family in sorted(self.families, key=lambda f: f.name):
            current = family.value()
            samples: Iterable[Sample] = (
                current if isinstance(current, Iterable) else [("", {}, current)]
            )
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
    """Format a number as the Go client library does."""
    if abs(value) < 1e21 and value == int(value):
        return str(int(value)) if abs(value) < 1e6 else _exponent(value)
    return repr(value)


def _exponent(value: float) -> str:
    """Format a number with an exponent and without trailing zeros: 1500000 gives `1.5e+06`."""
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
