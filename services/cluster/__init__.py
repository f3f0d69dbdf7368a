"""The cluster manager: what a cluster needs besides its scheduler, which is `services.fleet`.

It imports fleet, and assembles `fleetd` and `fleetctl` from the parts of both. The part of a
package that runs in fleetd is called its *feature*.

A *secure* cluster has its own CA, and requires TLS and authentication. An *open* cluster does not.
A *member* runs etcd and has the CA's key, and any other machine is a *worker*. A *seed* is the
secret file from which a machine sets itself up: a join token for a worker, or the cluster's
settings and CA for a member.

The parts, from top to bottom:

    daemon, ctl          fleetd; fleetctl
    securing             runs one step of `fleetctl secure` on a machine
    health               finds what stops the cluster's writes or its scheduling
    secure               turns an open cluster into a secure one while it runs
    backup               saves and restores a secure cluster, and recovers its quorum
    setup                creates a secure cluster's files, and sets a machine up from its seed
    group_config, dns    configs for groups of machines, and their rollout; service discovery
    flannel              the container network
    ca                   admits machines and people, renews their certificates, and evicts them
    hosting              what fleetd offers to a feature
    member_client        asynchronous calls to the API of the members
    supervision, child   run a feature again after an error; run heavy work in a child process
"""
