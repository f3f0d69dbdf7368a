"""The `etcd` server, which runs one cluster member. Start it with `python -m services.etcd.server`.

Configuration and startup:

    options, flags, config        the flag table, its parser, and the validated configuration
    serve                         startup as a member or a proxy, and graceful shutdown
    process                       the event loop and the limit of open files
    bootstrap, initial_cluster    creating, joining or restarting in a cluster
    discovery_srv                 finding the initial members through DNS
    discovery_protocol            finding them through a discovery service
    discovery_url, discovery_v3   the clients of a v2 and of a v3 discovery service
    force_new_cluster             recovery from permanent quorum loss
    ids, resolver, errors         member and request IDs; name resolution; errors

Replication:

    node                          connects all components and implements `api.backend.Backend`
    replica, interfaces           drives raft on the event loop; the interfaces that it uses
    wal_writer                    batches raft's storage requests into WAL writes
    waiters                       pending proposals and linearizable reads
    applier                       applies committed entries to the state machine
    snapshotter, backup           raft snapshots; snapshots for clients in bbolt format
    batch_delay                   lets a few concurrent clients share one sync
    commit_delay                  piggybacks commit index updates on later messages
    keepalive, step_down          heartbeats during long operations; handover on disk failure
    members, reconfiguration      validation and proposal of membership changes
    periodic_tasks                lease expiry, auto-compaction, quota alarm, cluster version
    corruption                    compares store hashes between members
    peer_rpc, leader_leases       RPCs between members; lease requests forwarded to the leader
    peers/                        the peer transport

Client endpoints and observability:

    client_ports, listeners       the listening sockets
    tls, certificates             TLS contexts; self-signed certificates
    http, debug_vars              /health, /livez, /readyz, /version, /metrics, /debug/vars
    http_access, path_redirect    CORS and host whitelist; redirects to canonical paths
    node_metrics, observed_metrics, process_metrics   the definitions of the Prometheus metrics
    logs, log_rotation            structured logging
"""
