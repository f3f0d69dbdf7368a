"""fleet: a distributed init system that schedules systemd units across a cluster.

It is compatible with the commands, unit files and HTTP API of CoreOS fleet 1.0.

- `model` defines the shared data types, and `metrics` the Prometheus metrics.
- `unit` parses and validates unit files, including their `[X-Fleet]` section.
- `registry` stores the cluster state in etcd.
- `engine` is the scheduler, which assigns units to machines.
- `agent` is the `fleetd` daemon, which runs the assigned units through the local systemd.
- `api` is the HTTP API, and `ctl` is its command-line client, `fleetctl`.
- `cluster` creates a secure cluster's files, and sets a machine up from its seed.
- `authority` admits machines and people to it, renews their certificates, and evicts them.
- `closing` turns an open cluster into a secure one.
- `flannel` is the container network, and `dns` is service discovery.
- `config` stores configs for groups of machines, and rolls them out.
- `sim` runs the real scheduler and reconciler in a deterministic simulation with fault injection.

`authority`, `closing`, `config`, `dns` and `flannel` are hosted in fleetd; see `agent.hosting`.
"""
