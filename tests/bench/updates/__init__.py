"""`./strake bench update`: measure the cost of an update on a machine.

    suite     runs all measurements
    deltas    delta size compared with other delta tools; time and memory to apply a delta
    checks    the cost of an update check against a channel with 300 releases
    machine   in a VM: idle memory, and etcd's write latency during an update

The `*_probe` modules are the processes that are measured.
"""
