"""Deterministic simulation of a Raft cluster with fault injection, in a single process.

Messages are dropped, delayed, duplicated and reordered. The network is partitioned, in one
direction or both. Hosts crash and lose unsynced writes, clocks drift, and nodes are added, removed,
promoted and demoted. The same seed always produces the same run.

The parts, from top to bottom:

    parallel_runs, run   run many seeds, or one
    clients              the simulated clients
    world                the event loop in virtual time, and fault injection
    host, disk, network  the other simulated components
    plan                 the parameters of a run, drawn from the seed
    invariants           checks Raft's safety properties and raises `SafetyError`
    broken_rules         deliberate bugs that the simulator must detect

`./strake torture raft` runs many seeds and prints the failures.
"""
