"""The Raft consensus algorithm, implemented as a pure state machine.

This package uses no clock, socket, file or thread. The host (the application that embeds a node)
feeds ticks and messages to `node.Node` and processes each `Ready` that it returns. The only source
of randomness is `Config.random_below`.

The behaviour follows etcd-io/raft, including its message type numbers and its recorded traces
(tests/compatibility/raft). It covers elections with PreVote and CheckQuorum, log replication with
flow control, snapshots, leadership transfer, learners, joint consensus, ReadIndex and lease-based
reads, and asynchronous storage writes.

    node          the public API: `Node`, the equivalent of etcd-io/raft's RawNode
    config        node settings
    model         entries, messages, snapshots, hard and soft state, `Ready`
    status        a read-only copy of a node's state
    errors        exceptions
    state         a node's mutable state and its role transitions
    dispatch      routes ticks and messages to their handlers
    leader, candidate, follower
                  message handlers for each role
    election      campaigns, voting, and messages from other terms
    replication   sends appends, snapshots and heartbeats
    commit        advances the leader's commit index
    membership    applies configuration changes and restores snapshots
    read_index    handles read requests; `reads` tracks their heartbeat rounds
    log           the log: `storage` (stable entries) followed by `unstable`
    sizes         entry sizes and size limits
    quorum        majority and joint quorum calculations
    tracker       the leader's replication progress for each follower
    confchange    configuration changes and their encoding
    sim           a deterministic cluster simulator with fault injection

Import from the modules: `from services.etcd.raft.node import Node`.
"""
