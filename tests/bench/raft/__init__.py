"""Proposal throughput benchmark for the Raft core: `python -m tests.bench.raft`.

Messages are delivered by function call and storage is in memory, so the benchmark measures only the
CPU cost of the Raft code. `group` runs the nodes, and `__main__` prints the results.
"""
