"""The Raft consensus algorithm, implemented as a pure state machine.

This package uses no clock, socket, file or thread. The host (the application that embeds a node)
feeds ticks and messages to `node.Node` and processes each `Ready` that it returns. The only source
of randomness is `Config.random_below`.

The behaviour follows etcd-io/raft, including its message type numbers and its recorded traces
(tests/compatibility/raft). It covers elections with PreVote and CheckQuorum, log replication with
flow control, snapshots, leadership transfer, learners, joint consensus, ReadIndex and lease-based
reads, and asynchronous storage writes. `tests.simulators.raft` tests it with fault injection.

The parts, from top to bottom:

    node                         the public API: `Node`, the equivalent of etcd-io/raft's RawNode
    dispatch                     routes ticks and messages to their handlers
    leader, candidate, follower  message handlers for each role
    membership                   applies configuration changes and restores snapshots
    commit                       advances the leader's commit index
    election                     campaigns, voting, and messages from other terms
    read_index                   handles read requests
    status                       a read-only copy of a node's state
    replication                  sends appends, snapshots and heartbeats
    state                        a node's mutable state and its role transitions
    config                       node settings
    log, storage, unstable       the log: the stable entries, followed by the unstable ones
    confchange                   configuration changes and their encoding
    sizes                        entry sizes and size limits
    tracker                      the leader's replication progress for each follower
    reads                        tracks the heartbeat rounds of read requests
    model                        entries, messages, snapshots, hard and soft state, `Ready`
    quorum                       majority and joint quorum calculations
    errors                       exceptions

Import from the modules: `from services.etcd.raft.node import Node`.
"""
