"""Warn that a cluster is open, and secure it while it runs; see docs/cluster/close.md.

Securing a cluster adds TLS and authentication.

`fleetctl secure` runs the `procedure`, which has no state of its own. It asks the machines for
their `facts`, refuses a cluster that fails the `checks`, and runs one step after another over SSH.
Every step may be repeated, so the procedure resumes by starting again.

On a machine, `services.cluster.securing` runs a step.

The parts, from top to bottom:

    machine_steps  the steps that examine or change one machine
    procedure      the order of the steps that secure a cluster
    etcd_steps     the steps that work on etcd's contents, up to the audit
    checks         the reasons not to begin securing a cluster
    local          the services of the machine that runs a step: their settings, their restart, and
                   its etcd
    feature        the part of fleetd that warns of an open cluster at login
    facts          what the machines report before anything is changed
    audit          what strangers may have written while the cluster was open, for its owner to
                   review
"""
