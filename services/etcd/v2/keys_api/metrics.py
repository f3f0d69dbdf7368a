"""Upstream's metrics of `/v2/keys` requests. The method of a quorum read is `QGET`."""

from __future__ import annotations

from services.lib.metrics import COUNTER, HISTOGRAM, Family, ObservedFamily, buckets


class RequestMetrics:
    """Counts the requests that were parsed and permitted, except for watches."""

    def __init__(self) -> None:
        self._received = ObservedFamily(("method",), ())
        self._failed = ObservedFamily(("code", "method"), ())
        self._durations = ObservedFamily(("method",), buckets(0.0005, 13))

    def received(self, method: str) -> None:
        """Count a request that goes to the store."""
        self._received.observe(1, (method,))

    def succeeded(self, method: str, seconds: float) -> None:
        """Record the duration of a successful request."""
        self._durations.histograms[(method,)].observe(seconds)

    def failed(self, method: str, status: int) -> None:
        """Count a request that the store rejected."""
        self._failed.observe(1, (str(status), method))

    def families(self) -> tuple[Family, ...]:
        """Return the metric families, for a registry."""
        return (
            Family(
                "etcd_http_received_total",
                COUNTER,
                "The number of v2 requests that were parsed and permitted, without watches.",
                self._received.samples,
            ),
            Family(
                "etcd_http_failed_total",
                COUNTER,
                "The number of v2 requests that failed, by method and HTTP status.",
                self._failed.samples,
            ),
            Family(
                "etcd_http_successful_duration_seconds",
                HISTOGRAM,
                "The duration of successful v2 requests, without watches.",
                self._durations.samples,
            ),
        )
