"""The benchmark of growth: each job at a usual size and at ten times that. `./strake bench growth`.

The parts, from top to bottom:

    etcd           runs the scenarios on our server and on upstream's, and compares their costs
    other_jobs     the scenarios for leases, watchers, users, locks, members and the v2 API
    key_jobs       those for keys: several shapes of store, and every job on each
    meter          a server under test, and the cost of one job on it
    stall_probe    a client that notes the server's longest stall
    commands       the everyday commands of fleetctl, gear and strakectl, on a machine
    ratios         the rows of both parts
"""
