"""A deterministic cluster simulation that runs the real scheduler and the real reconciler.

The parts, from top to bottom:

    maintenance      deploys, drains and reboots at random, and checks that services stay up
    workloads        adds health checks, broken versions and timers to a machine
    faults           injects network partitions, daemon crashes and power failures. The same seed
                     always produces the same run
    machine, engine  simulate systemd and an agent; simulate the leader
    world            the virtual clock, the registry with its leases, and the invariant checks
"""
