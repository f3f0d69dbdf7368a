"""The driver that connects Raft to the WAL, the state machine and the peers.

The parts, from top to bottom:

    replica               drives Raft on the event loop
    commit_delay          piggybacks commit index updates on later messages
    keepalive, step_down  heartbeats during long operations; handover on disk failure
    interfaces            the interfaces that the driver uses
    wal_writer            batches Raft's storage requests into WAL writes
    waiters               pending proposals and linearizable reads
    batch_delay           lets a few concurrent clients share one sync
"""
