"""`fleetctl`: the commands of `services.fleet.ctl`, and those of the cluster manager.

The parts, from top to bottom:

    members, recovery           the commands that change the members, and recover their quorum
    restores, backups           the commands that restore backups, and that make them
    new_member                  what a restore and a recovery share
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
