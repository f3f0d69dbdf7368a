"""Creating a secure cluster, and turning a machine into one of its members or workers.

A *founder* is one of the members with which a new cluster starts.

The parts, from top to bottom:

    boot                           the two services that turn a seed into a place in the cluster
    feature, watch                 the part of fleetd that starts those services again
    clones                         keeps a copy of a running member out
    roles, worker, member          change a machine's role; make it a worker, or a member
    membership                     enters etcd's membership
    discovery, survey              find the other members
    bootstrap_probe                tells the other founders that this one has no data yet
    system, etcd_api, calls        the access to systemd, to etcd and to the members' API
    etcd_settings, etcd_overrides  a member's etcd settings; the same after `fleetctl secure`
    creation                       makes the files of `cluster init`
    configs, env_file              the configs, which carry a seed; the administrator's shell file
    markers, lifetimes             record the progress of the two services; parse durations

The result is stored in the files of `services.lib.machine.identity`.
"""
