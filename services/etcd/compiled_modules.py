"""The list of server modules that are compiled with mypyc (see `tools.native`).

These modules are on the hot path of a request: HTTP framing, raft, entry encoding, the store, the
v2 keys API, peer communication and responses. With them compiled, a put costs a little more than
half as much as in the interpreter. A change to one of them, or to a module that they import,
compiles all of them again, so modules that only wire components together are not listed.

mypyc imposes three rules:

- No class outside this list may derive from a class in it.
- A slice of bytes must not end before it starts. CPython returns an empty result for such a
  slice, but compiled code fails.
- An `except` block must not await or yield. The exception would stay active and become the
  context of all later exceptions.

In compiled code, `b"%b%b" % (a, b)` is one allocation and costs much less than `join`. A
constant is looked up at each use unless it is `Final`.

Compiled functions cannot be monkeypatched, so the raft tests that inject bugs by replacing
functions run only against the sources.
"""

from __future__ import annotations

from typing import Final

MODULES: Final = (
    "services.etcd.member.applier",
    "services.etcd.member.ids",
    "services.etcd.member.replication.batch_delay",
    "services.etcd.member.replication.commit_delay",
    "services.etcd.member.replication.replica",
    "services.etcd.member.replication.waiters",
    "services.etcd.member.replication.wal_writer",
    "services.etcd.mvcc.churn",
    "services.etcd.mvcc.compaction",
    "services.etcd.mvcc.events",
    "services.etcd.mvcc.fanout",
    "services.etcd.mvcc.hashing",
    "services.etcd.mvcc.index",
    "services.etcd.mvcc.keyspace",
    "services.etcd.mvcc.lessor",
    "services.etcd.mvcc.ranges",
    "services.etcd.mvcc.record",
    "services.etcd.mvcc.store",
    "services.etcd.mvcc.txn",
    "services.etcd.mvcc.version_log",
    "services.etcd.mvcc.versions",
    "services.etcd.mvcc.view",
    "services.etcd.mvcc.watch_hub",
    "services.etcd.mvcc.watcher",
    "services.etcd.mvcc.watcher_groups",
    "services.etcd.peers.append_stats",
    "services.etcd.peers.hub",
    "services.etcd.peers.receiver",
    "services.etcd.peers.sender",
    "services.etcd.peers.wire",
    "services.etcd.raft.candidate",
    "services.etcd.raft.commit",
    "services.etcd.raft.dispatch",
    "services.etcd.raft.election",
    "services.etcd.raft.follower",
    "services.etcd.raft.leader",
    "services.etcd.raft.log",
    "services.etcd.raft.membership",
    "services.etcd.raft.model",
    "services.etcd.raft.node",
    "services.etcd.raft.quorum.majority",
    "services.etcd.raft.read_index",
    "services.etcd.raft.reads",
    "services.etcd.raft.replication",
    "services.etcd.raft.sizes",
    "services.etcd.raft.state",
    "services.etcd.raft.storage",
    "services.etcd.raft.tracker.inflights",
    "services.etcd.raft.tracker.progress",
    "services.etcd.raft.tracker.tracker",
    "services.etcd.raft.unstable",
    "services.etcd.rpc.batched",
    "services.etcd.rpc.json_responses",
    "services.etcd.rpc.json_schema",
    "services.etcd.rpc.json_values",
    "services.etcd.rpc.kv",
    "services.etcd.rpc.range_responses",
    "services.etcd.rpc.service_base",
    "services.etcd.rpc.watch",
    "services.etcd.state.keys",
    "services.etcd.state.proposed_txns",
    "services.etcd.state.results",
    "services.etcd.state.state_machine",
    "services.etcd.state.transactions",
    "services.etcd.state.txn_request",
    "services.etcd.state.validation",
    "services.etcd.state.wire",
    "services.etcd.storage.entries",
    "services.etcd.storage.files",
    "services.etcd.storage.records",
    "services.etcd.storage.syncer",
    "services.etcd.storage.wal",
    "services.etcd.v2.admin.access",
    "services.etcd.v2.keys_api.documents",
    "services.etcd.v2.keys_api.form",
    "services.etcd.v2.keys_api.handler",
    "services.etcd.v2.keys_api.metrics",
    "services.etcd.v2.keys_api.parameters",
    "services.etcd.v2.responses",
    "services.etcd.v2.store.events",
    "services.etcd.v2.store.layout",
    "services.etcd.v2.store.model",
    "services.etcd.v2.store.plan",
    "services.etcd.v2.store.service",
    "services.etcd.v2.store.transaction",
    "services.etcd.v2.store.tree",
    "services.etcd.v2.store.watches",
    "services.etcd.v2.store.writer",
    "services.lib.metrics",
    "services.lib.transport.call_stats",
    "services.lib.transport.calls",
    "services.lib.transport.connection",
    "services.lib.transport.deadlines",
    "services.lib.transport.dispatch",
    "services.lib.transport.flood_guard",
    "services.lib.transport.frames",
    "services.lib.transport.grpc",
    "services.lib.transport.hpack",
    "services.lib.transport.http",
    "services.lib.transport.http1",
    "services.lib.transport.http1_head",
    "services.lib.transport.http1_response",
    "services.lib.transport.http1_session",
    "services.lib.transport.http2_exchange",
    "services.lib.transport.link",
    "services.lib.transport.receive_windows",
    "services.lib.transport.request_headers",
    "services.lib.transport.router",
    "services.lib.transport.sender",
    "services.lib.transport.stream_calls",
    "services.lib.transport.stream_context",
    "services.lib.transport.streams",
)

SOURCES: Final = (
    "services/etcd/api",
    "services/etcd/auth",
    "services/etcd/daemon",
    "services/etcd/member",
    "services/etcd/mvcc",
    "services/etcd/peers",
    "services/etcd/raft",
    "services/etcd/rpc",
    "services/etcd/state",
    "services/etcd/storage",
    "services/etcd/v2",
    "services/lib",
)
"""The directories that the compiled modules import from. mypyc inlines their constants."""
