"""Applies the configs that a fleet cluster assigns to this machine, and takes them back.

fleetd decides when, and starts a unit for each job, so a config can restart or break fleetd without
ending its own application. `__main__` lists the jobs. `agent` is how a job reaches etcd.

The parts, from top to bottom:

    boot                     reverts a transaction that a reboot has interrupted, and restores the
                             files in /run
    transaction              writes an undo record, makes the changes, watches their health, and
                             then commits or reverts
    revert, health           take the changes back; judge the machine after them
    check                    validates one config for `fleetctl config set`
    layers                   parses the configs of the machine's groups into one desired state
    templates                renders files from etcd keys
    accounts, units, kernel  apply and restore the state that is not a file
    rules                    what a cluster's config must not contain
    diversion                shows the machine as it would be without the cluster's config
    draft                    runs the ordinary planner against that view. The result is the set of
                             *held* paths
    system                   runs all commands
    store, file_copies       keep the original and the desired version of each held path, so
                             whatever a later revision omits can be restored
    agent                    reads from etcd through fleetd
"""
