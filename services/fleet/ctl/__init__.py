"""`fleetctl`: the commands, flags, output and exit codes of fleet 1.0, plus extensions.

The parts, from top to bottom:

    members, recovery, backups  the commands that change and repair a secure cluster
    eviction, users, tokens, grants, rotation, join, secure
                                the commands for access to a secure cluster
    lifecycle, containers, draining, metadata, maintenance, rolling_restart
                                the commands that change units and machines
    lists, inspection, health, discovery
                                the commands that show units, machines, problems and DNS records
    config, config_arguments, config_progress, config_files
                                the commands for group configs
    remote, help                the commands that run on a machine over SSH; `help` and `version`
    credentials, expiry         renew fleetctl's certificate; warn of its end
    unit_sources                finds unit files
    arguments, local            what the commands for a secure cluster, and for the local machine,
                                share
    command_table, flags        declare the commands; parse the command line

The commands reach the cluster through `services.fleet.client`.

Commands and slow imports are loaded on demand, because scripts call `fleetctl` many times.
"""
