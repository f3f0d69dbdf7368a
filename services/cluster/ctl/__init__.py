"""`fleetctl`: the commands of `services.fleet.ctl`, and those of the cluster manager.

The parts, from top to bottom:

    members, recovery, backups  the commands that change and repair a secure cluster
    eviction, users, tokens, grants, rotation, join, secure
                                the commands for access to a secure cluster
    health, discovery           the commands that show problems and DNS records
    config, config_arguments, config_progress, config_files
                                the commands for group configs
    credentials, expiry         renew fleetctl's certificate; warn of its end
    arguments, local            what the commands for a secure cluster, and for the local machine,
                                share
    command_table               declares the commands

Commands and slow imports are loaded on demand, because scripts call `fleetctl` many times.
"""
