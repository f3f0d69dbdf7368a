"""The commands, flags, output and exit codes of fleet 1.0's `fleetctl`, plus extensions.

`services.cluster.ctl` adds the cluster manager's commands to these.

The parts, from top to bottom:

    program               parses a command line, and runs its command
    lifecycle, containers, draining, metadata, maintenance, rolling_restart
                          the commands that change units and machines
    lists, inspection     the commands that show units and machines
    remote, help          the commands that run on a machine over SSH; `help` and `version`
    unit_sources          finds unit files
    command_table, flags  declare the commands; parse their flags

The commands reach the cluster through `services.fleet.client`.

Commands and slow imports are loaded on demand, because scripts call `fleetctl` many times.
"""
