"""fleet: a distributed init system that schedules systemd units across a cluster.

It is compatible with the commands, unit files and HTTP API of CoreOS fleet 1.0.
`services.cluster` assembles the programs `fleetd` and `fleetctl` from these parts and its own.

The *registry* is the cluster's state in etcd. The *engine* is the scheduler. It writes an
*assignment* that tells a machine to load or run a unit, and that machine's *agent* *releases* the
assignment once it has been told to, and has stopped the unit. A *copy* is one unit on one machine,
and a unit's *holder* is the one machine that owns it. A *goal* is a drain, a rolling update or a
rebalancing that an operator has asked for.

The parts, from top to bottom:

    ctl            the scheduler's commands in fleetctl
    client         the API's client and fleet.conf: all that services other than `cluster` import
    api            the HTTP API
    engine, agent  assign units to machines; run them through the local systemd
    registry       the cluster's state in etcd
    unit           unit files, including their `[X-Fleet]` section
    architecture   the metadata by which a unit asks for x86-64 or arm64
    events, goals  the engine's input; drains, updates and rebalancing, and their progress
    unit_state     the state of a unit on a machine, as it is stored and sent
    model          the other data types
    interfaces, addresses, reachability
                   this machine's IP addresses; those of members; whether a port responds
    scoped_tasks   work that runs only while a leadership or a lease lasts
    metrics        Prometheus metrics
"""
