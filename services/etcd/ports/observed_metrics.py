"""Metrics that components report through an `Observer`.

This module also registers upstream metrics that do not apply to this implementation. They stay at
zero, so that existing dashboards and recording rules still find them.
"""

# Long lines keep the table readable, with one metric per line.
# ruff: noqa: E501
from __future__ import annotations

from services.lib.metrics import COUNTER, GAUGE, HISTOGRAM, Registry, buckets

DISK_BUCKETS = buckets(0.001, 14)
"""Upstream etcd's buckets for disk latency, in seconds."""
_TRANSFER = buckets(0.1, 10)
_HASH = buckets(0.01, 15)

_V2 = "Zero, because this member runs without --enable-v2."
_BBOLT = "Always zero: this implementation has no bbolt backend."
_PROXY = "Always zero in a member: see /proxy/metrics of `etcd grpc-proxy`."


def register(registry: Registry) -> None:
    """Add the observed families to a registry."""
    add = registry.observable
    observe = registry.observe
    # fmt: off
    add("etcd_debugging_lease_granted_total", COUNTER, "Leases that were granted.")
    add("etcd_debugging_lease_renewed_total", COUNTER, "Lease renewals seen by the leader.")
    add("etcd_debugging_lease_revoked_total", COUNTER, "Leases that were revoked.")
    add("etcd_debugging_lease_ttl_total", HISTOGRAM, "TTLs of granted leases, in seconds.", (), buckets(1, 24))
    add("etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds", HISTOGRAM, "Pause caused by each compaction step.", (), buckets(1, 13))
    add("etcd_debugging_mvcc_db_compaction_total_duration_milliseconds", HISTOGRAM, "Total duration of compactions.", (), buckets(100, 14))
    add("etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds", HISTOGRAM, "Pause caused by each compaction step; index and store are compacted together.", (), buckets(0.5, 14))
    add("etcd_debugging_server_lease_expired_total", COUNTER, "Leases that expired.")
    add("etcd_debugging_snap_save_total_duration_seconds", HISTOGRAM, "Latency of saving a local snapshot.", (), DISK_BUCKETS)
    add("etcd_disk_backend_commit_duration_seconds", HISTOGRAM, "Latency of applying a batch of entries to the in-memory store.", (), DISK_BUCKETS)
    add("etcd_disk_backend_defrag_duration_seconds", HISTOGRAM, "Latency of defragmentation.", (), buckets(0.1, 13))
    add("etcd_disk_backend_snapshot_duration_seconds", HISTOGRAM, "Latency of preparing a snapshot for a client.", (), buckets(0.01, 17))
    add("etcd_disk_defrag_inflight", GAUGE, "Defragmentations in progress.")
    add("etcd_disk_wal_fsync_duration_seconds", HISTOGRAM, "Latency of writing and syncing a WAL batch.", (), DISK_BUCKETS)
    add("etcd_mvcc_hash_duration_seconds", HISTOGRAM, "Latency of hashing the entire store.", (), _HASH)
    add("etcd_mvcc_hash_rev_duration_seconds", HISTOGRAM, "Latency of hashing the store up to a revision.", (), _HASH)
    add("etcd_network_peer_received_failures_total", COUNTER, "Peer connections closed because received data could not be processed.", ("From",))
    add("etcd_network_snapshot_receive_failures", COUNTER, "Snapshots that could not be received.", ("From",))
    add("etcd_network_snapshot_receive_inflights_total", GAUGE, "Snapshots that are being received.", ("From",))
    add("etcd_network_snapshot_receive_success", COUNTER, "Snapshots that were received.", ("From",))
    add("etcd_network_snapshot_receive_total_duration_seconds", HISTOGRAM, "Latency of receiving a snapshot.", ("From",), _TRANSFER)
    add("etcd_network_snapshot_send_failures", COUNTER, "Snapshots that could not be sent.", ("To",))
    add("etcd_network_snapshot_send_inflights_total", GAUGE, "Snapshots that are being sent.", ("To",))
    add("etcd_network_snapshot_send_success", COUNTER, "Snapshots that were sent.", ("To",))
    add("etcd_network_snapshot_send_total_duration_seconds", HISTOGRAM, "Latency of sending a snapshot.", ("To",), _TRANSFER)
    add("etcd_server_apply_duration_seconds", HISTOGRAM, "Latency of applying a request.", ("op", "success", "version"), buckets(0.0001, 20))
    add("etcd_server_learner_promote_failures", COUNTER, "Failed learner promotions while this member was the leader.", ("Reason",))
    add("etcd_server_learner_promote_successes", COUNTER, "Successful learner promotions while this member was the leader.")
    add("etcd_snap_db_fsync_duration_seconds", HISTOGRAM, "Latency of syncing a received snapshot.", (), DISK_BUCKETS)
    add("etcd_snap_db_save_total_duration_seconds", HISTOGRAM, "Latency of saving a received snapshot.", (), _TRANSFER)
    add("etcd_snap_fsync_duration_seconds", HISTOGRAM, "Latency of syncing a local snapshot.", (), DISK_BUCKETS)

    # Not applicable to this implementation.
    add("etcd_debugging_disk_backend_commit_rebalance_duration_seconds", HISTOGRAM, _BBOLT, (), DISK_BUCKETS)
    add("etcd_debugging_disk_backend_commit_spill_duration_seconds", HISTOGRAM, _BBOLT, (), DISK_BUCKETS)
    add("etcd_debugging_disk_backend_commit_write_duration_seconds", HISTOGRAM, _BBOLT, (), DISK_BUCKETS)
    add("etcd_debugging_mvcc_pending_events_total", GAUGE, "Always zero: slow watchers reread events from the store instead of queueing them.")
    add("etcd_debugging_snap_save_marshalling_duration_seconds", HISTOGRAM, "Always zero: snapshots are written while they are encoded.", (), DISK_BUCKETS)
    add("etcd_debugging_store_expires_total", COUNTER, _V2)
    add("etcd_debugging_store_reads_failed_total", COUNTER, _V2, ("action",))
    add("etcd_debugging_store_reads_total", COUNTER, _V2, ("action",))
    add("etcd_debugging_store_watch_requests_total", COUNTER, _V2)
    add("etcd_debugging_store_watchers", GAUGE, _V2)
    add("etcd_debugging_store_writes_failed_total", COUNTER, _V2, ("action",))
    add("etcd_debugging_store_writes_total", COUNTER, _V2, ("action",))
    add("etcd_disk_wal_write_duration_seconds", HISTOGRAM, "Always zero: writes are included in etcd_disk_wal_fsync_duration_seconds.", (), DISK_BUCKETS)
    add("etcd_grpc_proxy_cache_hits_total", GAUGE, _PROXY)
    add("etcd_grpc_proxy_cache_keys_total", GAUGE, _PROXY)
    add("etcd_grpc_proxy_cache_misses_total", GAUGE, _PROXY)
    add("etcd_grpc_proxy_events_coalescing_total", COUNTER, _PROXY)
    add("etcd_grpc_proxy_watchers_coalescing_total", GAUGE, _PROXY)
    add("etcd_mvcc_db_open_read_transactions", GAUGE, _BBOLT)
    add("etcd_network_server_stream_failures_total", COUNTER, "Not recorded: see grpc_server_handled_total.", ("API", "Type"))
    # fmt: on
    # A labelled counter has no series until it is observed, so create these at zero.
    for action in ("create", "set"):
        observe("etcd_debugging_store_writes_total", 0, action)
    observe("etcd_debugging_store_reads_total", 0, "getRecursive")
