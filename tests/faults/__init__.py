"""Jepsen-style fault injection for etcd clusters: `./strake torture etcd --minutes N`.

The parts, from top to bottom:

    run              runs a test and reports the result
    workload         clients that read, write, compare-and-swap, delete and watch, in v3 and v2
    nemesis          injects process, disk and network faults
    indeterminate    decides which writes without a response took effect
    linearizability  the checker for histories
    namespaces       a network namespace per member, for partitions
    processes        local clusters of our server or upstream etcd
    stubs, v2_stub   calls of gRPC and of `/v2/keys` without automatic retries
    history          the record of client operations
    disks            small file systems, for disk-full tests
    raft             deterministic simulations of the Raft core
    update_server    kills of two update servers and their database

No fault may cause a lost acknowledged write or a stale linearizable read. The linearizability
checker verifies this, and is itself tested against histories that are known to be invalid.
"""
