"""Prometheus metrics that are read from the node and the gRPC server, under etcd's names.

Each `Family` has a function that is called on every scrape. It returns a number, or samples of the
form (suffix of the metric name, labels, value).
"""

# Long lines keep the table readable, with one metric per line.
# ruff: noqa: E501
from __future__ import annotations

import platform
from collections.abc import Callable, Iterable, Iterator
from itertools import count

from services.etcd.api import internal_pb2
from services.etcd.daemon import process_metrics
from services.etcd.member.node import Node
from services.etcd.member.periodic_tasks import CLUSTER_VERSION
from services.etcd.mvcc.index import TO_THE_END
from services.etcd.peers.sender import PeerStats
from services.etcd.ports import observed_metrics
from services.etcd.ports.http import HealthCounts
from services.etcd.state.backend import VERSION
from services.lib.metrics import (
    COUNTER,
    GAUGE,
    HISTOGRAM,
    Family,
    Labels,
    ObservedFamily,
    Registry,
    Sample,
    Samples,
    buckets,
)
from services.lib.transport.call_stats import MethodStats
from services.lib.transport.errors import Status
from services.lib.transport.methods import Kind
from services.lib.transport.server import Server

_HANDLING = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)
"""The buckets for the latency of RPCs, in seconds."""


def register(node: Node, server: Server, health: HealthCounts, extensive: bool) -> Registry:
    """Create the registry with all metrics. `extensive` adds gRPC latency histograms."""
    registry = Registry()
    observed_metrics.register(registry)
    process_metrics.register(registry)
    registry.families += (*_node(node, health), *_network(node), *_calls(server))
    _observe_batches(registry, node)
    if extensive:
        _observe_calls(registry, server)
    syncs = registry.observed["etcd_disk_wal_fsync_duration_seconds"]
    node.observe_sync = syncs.histograms[()].observe
    node.machine.observe = registry.observe
    node.hub.observe = registry.observe
    return registry


def _node(node: Node, health: HealthCounts) -> Iterable[Family]:
    replica = node.replica
    machine = node.machine
    snapshotter = node.snapshotter
    store = machine.store
    hub = machine.hub

    def info_sample(**labels: str) -> list[Sample]:
        return [("", labels, 1)]

    def cluster_version() -> list[Sample]:
        full_version = machine.cluster.version or CLUSTER_VERSION
        major_minor = full_version.rpartition(".")[0]
        return info_sample(cluster_version=major_minor)

    # fmt: off
    return (
        Family("etcd_server_has_leader", GAUGE, "Whether a leader is known.", lambda: replica.leader > 0),
        Family("etcd_server_is_leader", GAUGE, "Whether this member is the leader.", lambda: replica.is_leader),
        Family("etcd_server_is_learner", GAUGE, "Whether this member is a learner.", lambda: node.member_id in machine.cluster.learners),
        Family("etcd_server_leader_changes_seen_total", COUNTER, "Leader changes seen.", lambda: replica.leader_changes),
        Family("etcd_server_proposals_committed_total", GAUGE, "Entries committed.", lambda: replica.committed),
        Family("etcd_server_proposals_applied_total", GAUGE, "Entries applied.", lambda: replica.applied),
        Family("etcd_server_proposals_pending", GAUGE, "Pending proposals.", lambda: len(replica.proposals)),
        Family("etcd_server_proposals_failed_total", COUNTER, "Proposals that timed out.", lambda: replica.proposals_failed),
        Family("etcd_server_slow_apply_total", COUNTER, "Batches of entries that were slow to apply.", lambda: node.applier.slow_applies),
        Family("etcd_server_quota_backend_bytes", GAUGE, "Store size above which writes are rejected.", lambda: node.settings.quota_bytes),
        Family("etcd_server_heartbeat_send_failures_total", COUNTER, "Heartbeats that the leader sent late, probably because its CPU or disk is overloaded.", lambda: replica.late_heartbeats),
        Family("etcd_server_slow_read_indexes_total", COUNTER, "Read index requests that had to be retried.", lambda: replica.reads_retried),
        Family("etcd_server_read_indexes_failed_total", COUNTER, "Linearizable reads that timed out.", lambda: replica.reads_failed),
        Family("etcd_server_snapshot_apply_in_progress_total", GAUGE, "Whether a received snapshot is being loaded.", lambda: snapshotter.restoring),
        Family("etcd_server_go_version", GAUGE, "Version of Python.", lambda: info_sample(server_go_version=f"python{platform.python_version()}")),
        Family("etcd_server_version", GAUGE, "Version of the server.", lambda: info_sample(server_version=VERSION)),
        Family("etcd_cluster_version", GAUGE, "Version of the cluster.", cluster_version),
        Family("etcd_server_id", GAUGE, "Member ID, in hexadecimal.", lambda: info_sample(server_id=f"{node.member_id:x}")),
        Family("etcd_server_health_success", COUNTER, "Successful health checks.", lambda: health.success),
        Family("etcd_server_health_failures", COUNTER, "Failed health checks.", lambda: health.failures),

        Family("etcd_debugging_mvcc_current_revision", GAUGE, "Revision of the store.", lambda: store.revision),
        Family("etcd_debugging_mvcc_compact_revision", GAUGE, "Revision of the last compaction.", lambda: store.compacted),
        Family("etcd_debugging_mvcc_keys_total", GAUGE, "Number of keys.", lambda: store.keyspace.index.count(b"", TO_THE_END)),
        Family("etcd_mvcc_db_total_size_in_bytes", GAUGE, "Size of the store in bytes.", lambda: store.size),
        Family("etcd_mvcc_db_total_size_in_use_in_bytes", GAUGE, "Bytes of the store in use.", lambda: store.size_in_use),
        Family("etcd_mvcc_put_total", COUNTER, "Keys written.", lambda: store.keyspace.puts),
        Family("etcd_mvcc_delete_total", COUNTER, "Keys deleted.", lambda: store.keyspace.deletes),
        Family("etcd_mvcc_txn_total", COUNTER, "Transactions that changed several keys.", lambda: store.txns),
        Family("etcd_debugging_mvcc_total_put_size_in_bytes", GAUGE, "Bytes of keys and values written.", lambda: store.keyspace.put_bytes),
        Family("etcd_debugging_mvcc_db_compaction_keys_total", COUNTER, "Versions that compactions have freed.", lambda: store.keyspace.removed),
        Family("etcd_debugging_mvcc_db_compaction_last", GAUGE, "End of the last compaction, in Unix seconds.", lambda: node.periodic_tasks.compacted_at),
        Family("etcd_debugging_mvcc_watch_stream_total", GAUGE, "Open watch streams.", lambda: hub.streams),
        Family("etcd_debugging_mvcc_watcher_total", GAUGE, "Active watchers.", lambda: len(hub)),
        Family("etcd_debugging_mvcc_slow_watcher_total", GAUGE, "Unsynced, slow watchers.", lambda: hub.slow),
        Family("etcd_debugging_mvcc_events_total", COUNTER, "Events sent.", lambda: hub.events_sent),
        Family("etcd_debugging_auth_revision", GAUGE, "Revision of the auth store.", lambda: machine.auth.revision),
        Family("etcd_disk_wal_write_bytes_total", GAUGE, "Bytes written to the WAL.", lambda: replica.wal_writer.bytes_written),
        Family("etcd_debugging_snapshots_made_total", GAUGE, "Snapshots saved since startup.", lambda: snapshotter.saved_count),
    )
    # fmt: on


def _network(node: Node) -> Iterable[Family]:
    hub = node.hub
    own = f"{node.member_id:x}"
    trips = ObservedFamily(("To",), buckets(0.0001, 16))

    def per_peer(value: Callable[[PeerStats], float], label: str, **labels: str) -> Samples:
        """Return a sampler with one value per peer. The label `label` holds the peer's ID."""
        return lambda: [
            ("", {**labels, label: f"{member:x}"}, value(peer))
            for member, peer in hub.stats().items()
        ]

    def received() -> Iterator[Sample]:
        for member, size in hub.received_bytes.items():
            yield "", {"From": f"{member:x}"}, size

    def round_trips() -> Iterable[Sample]:
        """Record one observation per peer on each scrape."""
        for member, seconds in hub.round_trips().items():
            trips.observe(seconds, (f"{member:x}",))
        return trips.samples()

    # fmt: off
    return (
        Family("etcd_network_peer_round_trip_time_seconds", HISTOGRAM, "Round-trip time to peers.", round_trips),
        Family("etcd_network_peer_sent_bytes_total", COUNTER, "Bytes sent to peers.", per_peer(lambda peer: peer.sent_bytes, "To")),
        Family("etcd_network_peer_sent_failures_total", COUNTER, "Messages to peers that were dropped.", per_peer(lambda peer: peer.sent_failures, "To")),
        Family("etcd_network_active_peers", GAUGE, "Active peer connections.", per_peer(lambda peer: peer.active_since > 0, "Remote", Local=own)),
        Family("etcd_network_disconnected_peers_total", COUNTER, "Peer connections that were lost.", per_peer(lambda peer: peer.disconnects, "Remote", Local=own)),
        Family("etcd_network_peer_received_bytes_total", COUNTER, "Bytes received from peers.", received),
    )
    # fmt: on


_KINDS = {Kind.BATCH: "unary", Kind.BIDI: "bidi_stream"}
"""Upstream's `grpc_type` label values, where they differ from the transport's names."""


def _methods(server: Server) -> Iterator[tuple[Labels, bool, MethodStats]]:
    """Yield each gRPC method's labels, whether the method is batched, and its counters.

    A batched method is unary, and the transport passes its calls to the handler in groups. Its
    numbers of messages are reported from its numbers of calls.
    """
    for path, method in server.router.methods.items():
        _, service, name = path.decode().split("/")
        kind = _KINDS.get(method.kind, method.kind.value)
        labels = {"grpc_method": name, "grpc_service": service, "grpc_type": kind}
        yield labels, method.kind is Kind.BATCH, server.stats[path]


def _calls(server: Server) -> Iterable[Family]:
    dispatcher = server.dispatcher
    methods = tuple(_methods(server))
    ranges = server.stats[b"/etcdserverpb.KV/Range"]
    scrapes = count()

    def handled() -> Iterator[Sample]:
        for labels, _, stats in methods:
            for status in Status:
                calls = stats.ok if status is Status.OK else stats.failed.get(status, 0)
                yield "", {"grpc_code": _go_name(status), **labels}, calls

    def clients() -> Iterator[Sample]:
        for (kind, version), stats in server.router.clients.items():
            yield "", {"client_api_version": version, "type": kind}, stats.calls

    def requests() -> Iterator[Sample]:
        """Yield the scrape counts. The current scrape is counted in the next response."""
        yield "", {"code": "200"}, next(scrapes)
        yield "", {"code": "500"}, 0
        yield "", {"code": "503"}, 0

    # fmt: off
    return (
        Family("etcd_network_client_grpc_received_bytes_total", COUNTER, "Bytes received from clients.", lambda: dispatcher.bytes_in),
        Family("etcd_network_client_grpc_sent_bytes_total", COUNTER, "Bytes sent to clients.", lambda: dispatcher.bytes_out),
        Family("etcd_mvcc_range_total", COUNTER, "Range requests received by this member.", lambda: ranges.started),
        Family("etcd_debugging_mvcc_range_total", COUNTER, "Range requests received by this member.", lambda: ranges.started),
        Family("etcd_server_client_requests_total", COUNTER, "Client requests by reported API version.", clients),
        Family("grpc_server_started_total", COUNTER, "RPCs started.", lambda: [("", labels, stats.started) for labels, _, stats in methods]),
        Family("grpc_server_handled_total", COUNTER, "RPCs completed, by status code.", handled),
        Family("grpc_server_msg_received_total", COUNTER, "Messages received.", lambda: [("", labels, stats.started if batched else stats.messages_in) for labels, batched, stats in methods]),
        Family("grpc_server_msg_sent_total", COUNTER, "Messages sent.", lambda: [("", labels, stats.ok if batched else stats.messages_out) for labels, batched, stats in methods]),
        Family("promhttp_metric_handler_requests_in_flight", GAUGE, "Scrapes in progress.", lambda: 1),
        Family("promhttp_metric_handler_requests_total", COUNTER, "Scrapes, by HTTP status code.", requests),
    )
    # fmt: on


def _observe_calls(registry: Registry, server: Server) -> None:
    names = ("grpc_method", "grpc_service", "grpc_type")
    help_text = "Latency of RPCs handled by the server."
    family = registry.observable(
        "grpc_server_handling_seconds", HISTOGRAM, help_text, names, _HANDLING
    )
    for labels, _, stats in _methods(server):
        stats.observe_latency = family.histograms[tuple(labels.values())].observe


def _observe_batches(registry: Registry, node: Node) -> None:
    """Record apply latencies. Each entry is counted with the mean latency of its batch."""
    fields = internal_pb2.InternalRaftRequest.DESCRIPTOR.fields
    operation_names = {field.number: _camel_case(field.name) for field in fields}
    family = registry.observed["etcd_server_apply_duration_seconds"]
    commits = registry.observed["etcd_disk_backend_commit_duration_seconds"].histograms[()]
    applied_counts = node.machine.applied_counts
    applied_counts.clear()

    def applied(seconds: float) -> None:
        commits.observe(seconds)
        if not applied_counts:
            return
        mean = seconds / sum(applied_counts.values())
        for (field_number, ok), times in applied_counts.items():
            family.observe(
                mean, (operation_names[field_number], "true" if ok else "false", "v3"), times
            )
        applied_counts.clear()

    node.applier.observe = applied


def _go_name(status: Status) -> str:
    irregular = {Status.OK: "OK", Status.CANCELLED: "Canceled"}
    return irregular.get(status) or _camel_case(status.name)


def _camel_case(name: str) -> str:
    return "".join(word.capitalize() for word in name.split("_"))
