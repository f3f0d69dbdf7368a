"""Jepsen-style fault injection for etcd clusters: `./strake torture etcd --minutes N`.

    run              runs a test and reports the result
    processes        local clusters of our server or upstream etcd
    workload         clients that read, write, compare-and-swap, delete and watch, in v3 and v2
    stubs            gRPC calls without automatic retries
    v2_stub          the same for `/v2/keys`
    nemesis          injects process, disk and network faults
    history          the record of client operations
    indeterminate    decides which writes without a response took effect
    linearizability  the checker for histories
    namespaces       a network namespace per member, for partitions
    disks            small file systems, for disk-full tests
    raft             deterministic simulations of the Raft core
    update_server    kills of two update servers and their database

No fault may cause a lost acknowledged write or a stale linearizable read. The linearizability
checker verifies this, and is itself tested against histories that are known to be invalid.
"""
