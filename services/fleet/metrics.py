"""Prometheus metrics. The `fleet_engine_*` series have the same names as in fleet 1.0."""

from __future__ import annotations

from functools import partial

from services.lib.metrics import Family, Registry, Sample

SERIES = {
    "fleet_engine_leader_start_time": ("gauge", "Unix time when this engine became the leader."),
    "fleet_engine_task_count_total": ("counter", "Scheduling decisions, by type."),
    "fleet_engine_task_failure_count_total": ("counter", "Decisions that failed to commit."),
    "fleet_engine_reconcile_count_total": ("counter", "Reconciliation rounds."),
    "fleet_engine_reconcile_failure_count_total": ("counter", "Failed rounds, by reason."),
    "fleet_api_requests_total": ("counter", "API requests, by method and status code."),
    "fleet_machines": ("gauge", "Machines in the cluster."),
    "fleet_units": ("gauge", "Units, by desired state."),
    "fleet_unit_states": ("gauge", "Units on machines, by systemd's active state."),
}

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"

Labels = tuple[tuple[str, str], ...]


class Metrics:
    """The metric values of one process."""

    def __init__(self) -> None:
        self._values: dict[str, dict[Labels, float]] = {}
        self._registry = Registry()
        for name, (kind, description) in SERIES.items():
            self.declare(name, kind, description)

    def declare(self, name: str, kind: str, description: str) -> None:
        """Add a metric. `kind` is `gauge` or `counter`."""
        self._values[name] = {}
        self._registry.families.append(
            Family(name, kind, description, partial(self._samples, name))
        )

    def add(self, name: str, amount: float = 1, **labels: str) -> None:
        """Add `amount` to the sample with these labels."""
        series = self._values[name]
        key = tuple(sorted(labels.items()))
        series[key] = series.get(key, 0) + amount

    def set(self, name: str, value: float, **labels: str) -> None:
        """Set the value of a gauge."""
        self._values[name][tuple(sorted(labels.items()))] = value

    def clear(self, name: str) -> None:
        """Remove all samples of a metric."""
        self._values[name].clear()

    def render(self) -> str:
        """Return all metrics in the Prometheus text format."""
        return self._registry.render()

    def _samples(self, name: str) -> list[Sample]:
        return [("", dict(labels), value) for labels, value in sorted(self._values[name].items())]
