"""Service discovery: DNS names and etcd keys for the units that are running and healthy.

A unit's address takes three steps. `feature` runs them in fleetd.

1. The unit's machine adds the health, the address and the ports to the state that it reports.
   `local_units` does that, by the rules of `endpoints`. It learns about containers from
   `container_watch`, and runs `HealthCheck=` with `health_check`.
2. One elected machine runs the `publisher`. Its `catalog` checks that each reported unit is really
   assigned to the machine that reports it, and gives the unit a DNS name. The publisher stores the
   results in etcd as `records`.
3. Every machine keeps a `replica` of those records, from which its DNS `server` answers, with
   `zone` for the content and `wire` for the format. `resolver` makes the host and its containers
   ask that server.

The parts, from top to bottom:

    feature, routes                       the tasks in fleetd, and the API
    publisher, catalog                    write the records; the rules for them, without I/O
    resolver, server                      point the host and its containers at the DNS server; its
                                          sockets
    replica                               a machine's copy of the records
    local_units, endpoints, health_check  the health, address and ports of this machine's units
    container_watch, inspection, docker_events, inotify
                                          follow this machine's containers without polling
    zone, wire                            the names and their values; the DNS message format
    records, pages                        the keys in etcd; reading them a few at a time
"""
