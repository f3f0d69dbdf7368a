"""Configuration from etcd: configs that are stored for groups of machines, and rolled out.

A *group* is `all`, or the machines that have some metadata. Each group has numbered *revisions* of
its config, which name their file by a digest. The newest may be *pending*, and the newest whose
rollout has succeeded is the *good* one. A machine runs one *layer*, which is such a revision, for
each of its groups. The engine's leader changes the layers by writing the machine's *target*, and
the machine's *status* repeats the serial number of the last target that it took.

The parts, from top to bottom:

    feature           hosts the API and the leader in fleetd
    routes            the API
    claims            the setting by which workers cannot choose their own groups
    leader, rollout   the leader's loop, and its state machine, which decides on targets
    store             edits the stored configs for the API
    report, snapshot  what each machine should have, and its description for clients
    machine           the machine's side, which applies a target, checks health and reverts
    texts             gets a config to a machine
    history, groups   what is stored: the revisions, and the names of groups
    keys, model       the contract between the leader and the machines
    validation        checks a config in a child process
    readers           finds the keys of templates for which workers need a grant
    timers            timeouts for a state machine that looks at its whole state in every step
"""
