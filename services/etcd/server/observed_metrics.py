"""Metrics whose values are told by whoever knows them (`Observer`), and upstream's that have no
meaning here: these stay at zero, so that dashboards and recording rules find them."""

# One family per line reads as a table.
# ruff: noqa: E501
from __future__ import annotations

from services.etcd.server.metrics import COUNTER, DISK_BUCKETS, GAUGE, HISTOGRAM, Registry, buckets

_TRANSFER = buckets(0.1, 10)
_HASH = buckets(0.01, 15)

_V2 = "Of upstream's v2 store, which is not here."
_BBOLT = "Of upstream's database file, which is not here."
_PROXY = "Of upstream's gRPC proxy, which is not here."


def register(registry: Registry) -> None:
    """Add the observed families to a registry."""
    add, observe = registry.observable, registry.observe
    # fmt: off
    add("etcd_debugging_lease_granted_total", COUNTER, "Leases that were granted.")
    add("etcd_debugging_lease_renewed_total", COUNTER, "Renewals of leases, seen by the leader.")
    add("etcd_debugging_lease_revoked_total", COUNTER, "Leases that were revoked.")
    add("etcd_debugging_lease_ttl_total", HISTOGRAM, "Seconds that leases were granted for.", (), buckets(1, 24))
    add("etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds", HISTOGRAM, "Milliseconds of the steps in which compacted versions are freed.", (), buckets(1, 13))
    add("etcd_debugging_mvcc_db_compaction_total_duration_milliseconds", HISTOGRAM, "Milliseconds until compacted versions were freed.", (), buckets(100, 14))
    add("etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds", HISTOGRAM, "The same steps: index and versions are freed together.", (), buckets(0.5, 14))
    add("etcd_debugging_server_lease_expired_total", COUNTER, "Leases that ended without being renewed.")
    add("etcd_debugging_snap_save_total_duration_seconds", HISTOGRAM, "Seconds that own snapshots took.", (), DISK_BUCKETS)
    add("etcd_disk_backend_commit_duration_seconds", HISTOGRAM, "Seconds that batches took to be applied to the store, which is in memory.", (), DISK_BUCKETS)
    add("etcd_disk_backend_defrag_duration_seconds", HISTOGRAM, "Seconds that defragmentations took.", (), buckets(0.1, 13))
    add("etcd_disk_backend_snapshot_duration_seconds", HISTOGRAM, "Seconds until snapshots for clients could be sent.", (), buckets(0.01, 17))
    add("etcd_disk_defrag_inflight", GAUGE, "Defragmentations under way.")
    add("etcd_disk_wal_fsync_duration_seconds", HISTOGRAM, "Seconds that writes to the log and syncs took.", (), DISK_BUCKETS)
    add("etcd_mvcc_hash_duration_seconds", HISTOGRAM, "Seconds that hashes of the whole store took.", (), _HASH)
    add("etcd_mvcc_hash_rev_duration_seconds", HISTOGRAM, "Seconds that hashes of the history took.", (), _HASH)
    add("etcd_network_peer_received_failures_total", COUNTER, "Connections of members that were closed for what came on them.", ("From",))
    add("etcd_network_snapshot_receive_failures", COUNTER, "Snapshots of other members that did not arrive whole.", ("From",))
    add("etcd_network_snapshot_receive_inflights_total", GAUGE, "Snapshots that arrive.", ("From",))
    add("etcd_network_snapshot_receive_success", COUNTER, "Snapshots that arrived.", ("From",))
    add("etcd_network_snapshot_receive_total_duration_seconds", HISTOGRAM, "Seconds that snapshots took to arrive.", ("From",), _TRANSFER)
    add("etcd_network_snapshot_send_failures", COUNTER, "Snapshots that could not be sent.", ("To",))
    add("etcd_network_snapshot_send_inflights_total", GAUGE, "Snapshots that are being sent.", ("To",))
    add("etcd_network_snapshot_send_success", COUNTER, "Snapshots that were sent.", ("To",))
    add("etcd_network_snapshot_send_total_duration_seconds", HISTOGRAM, "Seconds that snapshots took to be sent.", ("To",), _TRANSFER)
    add("etcd_server_apply_duration_seconds", HISTOGRAM, "Seconds that requests took to be applied.", ("op", "success", "version"), buckets(0.0001, 20))
    add("etcd_server_learner_promote_failures", COUNTER, "Learners that could not be promoted, seen by the leader.", ("Reason",))
    add("etcd_server_learner_promote_successes", COUNTER, "Learners that were promoted, seen by the leader.")
    add("etcd_snap_db_fsync_duration_seconds", HISTOGRAM, "Seconds that received snapshots took to be synced.", (), DISK_BUCKETS)
    add("etcd_snap_db_save_total_duration_seconds", HISTOGRAM, "Seconds that received snapshots took to be saved.", (), _TRANSFER)
    add("etcd_snap_fsync_duration_seconds", HISTOGRAM, "Seconds that own snapshots took to be synced.", (), DISK_BUCKETS)

    # Without a meaning here.
    add("etcd_debugging_disk_backend_commit_rebalance_duration_seconds", HISTOGRAM, _BBOLT, (), DISK_BUCKETS)
    add("etcd_debugging_disk_backend_commit_spill_duration_seconds", HISTOGRAM, _BBOLT, (), DISK_BUCKETS)
    add("etcd_debugging_disk_backend_commit_write_duration_seconds", HISTOGRAM, _BBOLT, (), DISK_BUCKETS)
    add("etcd_debugging_mvcc_pending_events_total", GAUGE, "Events that wait for slow watchers; none is kept here: they are read again.")
    add("etcd_debugging_snap_save_marshalling_duration_seconds", HISTOGRAM, "Snapshots are written while they are encoded.", (), DISK_BUCKETS)
    add("etcd_debugging_store_expires_total", COUNTER, _V2)
    add("etcd_debugging_store_reads_failed_total", COUNTER, _V2, ("action",))
    add("etcd_debugging_store_reads_total", COUNTER, _V2, ("action",))
    add("etcd_debugging_store_watch_requests_total", COUNTER, _V2)
    add("etcd_debugging_store_watchers", GAUGE, _V2)
    add("etcd_debugging_store_writes_failed_total", COUNTER, _V2, ("action",))
    add("etcd_debugging_store_writes_total", COUNTER, _V2, ("action",))
    add("etcd_disk_wal_write_duration_seconds", HISTOGRAM, "Writing is measured with the sync, in etcd_disk_wal_fsync_duration_seconds.", (), DISK_BUCKETS)
    add("etcd_grpc_proxy_cache_hits_total", GAUGE, _PROXY)
    add("etcd_grpc_proxy_cache_keys_total", GAUGE, _PROXY)
    add("etcd_grpc_proxy_cache_misses_total", GAUGE, _PROXY)
    add("etcd_grpc_proxy_events_coalescing_total", COUNTER, _PROXY)
    add("etcd_grpc_proxy_watchers_coalescing_total", GAUGE, _PROXY)
    add("etcd_mvcc_db_open_read_transactions", GAUGE, _BBOLT)
    add("etcd_network_server_stream_failures_total", COUNTER, "Streams end with their calls: see grpc_server_handled_total.", ("API", "Type"))
    # fmt: on
    for action in ("create", "set"):
        observe("etcd_debugging_store_writes_total", 0, action)
    observe("etcd_debugging_store_reads_total", 0, "getRecursive")
