"""Jepsen-style fault injection for etcd clusters: `./strake torture etcd --minutes N`.

The parts, from top to bottom:

    run              runs a test and reports the result
    nemesis          the table of faults, and their schedule
    inject           the faults
    clients          runs the workloads and the watchers, and then their checkers
    workload         clients that read, write, compare-and-swap and delete, in v3 and v2
    transactions     clients with transactions on several keys and with ranges, and their checker
    leases           clients with leases and a lock, and their checker
    watchers         a watcher for each API
    indeterminate    decides which writes without a response took effect
    linearizability  the checker for histories of single keys
    namespaces       a network namespace per member, for partitions
    volatile_disks   a file system per member, for power cuts
    shifted_clock    a wall clock per member
    processes        local clusters of our server or upstream etcd
    stubs, v2_stub   calls of gRPC and of `/v2/keys` without automatic retries
    history          the record of client operations
    disks            small file systems, for disk-full tests
    raft             deterministic simulations of the Raft core
    update_server    kills of two update servers and their database

No fault may cause a lost acknowledged write or a stale linearizable read. The checkers verify this,
and are themselves tested against histories that are known to be invalid.
"""
