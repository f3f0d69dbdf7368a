"""What the costs at two sizes say about a job."""

from collections.abc import Mapping

from tests.harness.measurements import AS_LONG, Row

FACTOR = 10
"""The large size is this many times the usual one."""
_GROWTH_TARGET = 15
_NOISE_S = 0.01


def ratio(seconds: float, baseline: float) -> float:
    """Divide two times. Below 10 ms, they count as equal."""
    return max(seconds, _NOISE_S) / max(baseline, _NOISE_S)


def growth_rows(usual: Mapping[str, float], large: Mapping[str, float]) -> list[Row]:
    """Return how much longer each job takes at the large size, worst first."""
    rows = [
        Row(
            f"{job}: ten times the size",
            ratio(large[job], seconds),
            "times",
            note=f"{1000 * seconds:.0f} ms, then {1000 * large[job]:.0f} ms",
            target=_GROWTH_TARGET,
            display=AS_LONG,
        )
        for job, seconds in usual.items()
    ]
    return worst_first(rows)


def worst_first(rows: list[Row]) -> list[Row]:
    """Sort rows by how far they are from their targets."""
    return sorted(rows, key=lambda row: row.value / (row.target or 1), reverse=True)
