"""The figures of /v2/stats/store as upstream's `etcd_debugging_store_*` metrics."""

# Long lines keep the table readable, with one metric per line.
# ruff: noqa: E501
from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

from services.etcd.v2.store.service import V2Store
from services.lib.metrics import COUNTER, GAUGE, Family, Registry, Sample


def register_store_metrics(registry: Registry, store: V2Store) -> None:
    """Replace the families that are zero while v2 is not served."""
    # fmt: off
    families = {family.name: family for family in (
        Family("etcd_debugging_store_reads_total", COUNTER, "v2 reads received by this member.", lambda: _total(store.reads, "getRecursive")),
        Family("etcd_debugging_store_reads_failed_total", COUNTER, "v2 reads that failed.", lambda: _failed(store.reads)),
        Family("etcd_debugging_store_writes_total", COUNTER, "v2 writes received by this member.", lambda: _total(store.writes, "create", "set")),
        Family("etcd_debugging_store_writes_failed_total", COUNTER, "v2 writes that failed.", lambda: _failed(store.writes)),
        Family("etcd_debugging_store_expires_total", COUNTER, "v2 nodes that expired.", lambda: store.stats()["expireCount"]),
        Family("etcd_debugging_store_watch_requests_total", COUNTER, "v2 watches that were requested.", lambda: store.watch_requests),
        Family("etcd_debugging_store_watchers", GAUGE, "Open v2 watches.", lambda: store.stats()["watchers"]),
    )}
    # fmt: on
    registry.families = [families.get(family.name, family) for family in registry.families]


def _total(counts: Mapping[tuple[str, bool], int], *always: str) -> list[Sample]:
    """Return one sample for each action. Upstream has those in `always` from the start."""
    totals = Counter(dict.fromkeys(always, 0))
    for (action, _), count in counts.items():
        totals[action] += count
    return [("", {"action": action}, count) for action, count in sorted(totals.items())]


def _failed(counts: Mapping[tuple[str, bool], int]) -> list[Sample]:
    return _total({(action, ok): count for (action, ok), count in counts.items() if not ok})
