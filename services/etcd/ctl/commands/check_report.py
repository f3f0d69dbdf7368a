"""Latency statistics and the PASS/FAIL report of `check perf`. Does no I/O."""

from __future__ import annotations

import math
from collections import Counter
from dataclasses import dataclass, field

MAX_LATENCY_S = 0.5
MAX_DEVIATION_S = 0.1
MIN_RATE_FRACTION = 0.9
"""The fraction of the target rate that the throughput must exceed."""


@dataclass(slots=True)
class RequestStats:
    """The latencies of successful requests, and error counts by message."""

    latencies: list[float] = field(default_factory=list)
    errors: Counter[str] = field(default_factory=Counter)

    def error_lines(self) -> list[str]:
        """Return the report lines for the errors, or an empty list if there were none."""
        lines = [f"FAIL: ERROR({text}) -> {count}" for text, count in self.errors.items()]
        return ["FAIL: too many errors", *lines] if lines else []


def verdict(stats: RequestStats, took: float, target_rate: int) -> tuple[list[str], bool]:
    """Return the report lines for a run that lasted `took` seconds, and whether it passed."""
    latencies = stats.latencies or [0.0]
    mean = sum(latencies) / len(latencies)
    deviation = math.sqrt(sum((each - mean) ** 2 for each in latencies) / len(latencies))
    slowest = max(latencies)
    per_second = len(stats.latencies) / took
    lines = stats.error_lines()
    rate = int(per_second) + 1  # Upstream rounds in this way.
    throughput_ok = per_second / target_rate > MIN_RATE_FRACTION
    lines.append(
        f"PASS: Throughput is {rate} writes/s"
        if throughput_ok
        else f"FAIL: Throughput too low: {rate} writes/s"
    )
    latency_ok = slowest <= MAX_LATENCY_S
    lines.append(
        f"PASS: Slowest request took {slowest:f}s"
        if latency_ok
        else f"Slowest request took too long: {slowest:f}s"
    )
    stddev_ok = deviation <= MAX_DEVIATION_S
    lines.append(
        f"PASS: Stddev is {deviation:f}s" if stddev_ok else f"Stddev too high: {deviation:f}s"
    )
    passed = throughput_ok and latency_ok and stddev_ok and not stats.errors
    return [*lines, "PASS" if passed else "FAIL"], passed
