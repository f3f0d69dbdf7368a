"""`./strake bench update`: measure the cost of an update on a machine.

The parts, from top to bottom:

    suite                                 runs all measurements
    machine                               in a VM: idle memory, and etcd's write latency during an
                                          update
    deltas                                delta size compared with other delta tools; time and
                                          memory to apply a delta
    checks                                the cost of an update check against a channel with 300
                                          releases
    without_delta, slow_link              the download of an update that has no delta; the
                                          simulated network
    apply_probe, check_probe, etcd_probe  the processes that are measured
"""
