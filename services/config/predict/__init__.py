"""Predicts what a config does to a machine, and finds the settings that will not work.

`check` runs the machine's own planner against a simulation. Each step that would fail is an error.
`review` then examines the result for settings that are accepted but do not work. The review needs
only the names that the config mentions, so `status` runs it on the real machine after provisioning
too. There, the check for an etcd that anybody can reach (`open_cluster`) is left out, because the
running etcd reports that more reliably.

The parts, from top to bottom:

    check, status           predict the result of a config; examine a provisioned machine
    execute                 applies the planned steps to a simulation
    review                  runs the checks below
    logins, sshd, sudoers   the checks of access to the machine
    open_cluster, etcdctl   the checks for an open etcd, and for units that need its v2 API
    commands, mounts, units, files, placeholders
                            the checks of units, scripts and files
    shell_code, network, foreign_settings
                            the checks of commands, interface names and files of other systems
    script_operands         the checks of the files, units and accounts that commands name
    tmpfiles                the check of the owners in tmpfiles.d
    bakery, kernel_features
                            the checks of Flatcar's extensions, and of modules and zram
    rebuilders, settings    the checks of the settings of updates, etcd and fleet
    setup                   what the checks examine: the provisioned machine, real or simulated
    scan                    generates the inventory of an image
    installation            a new installation, as the installer's machine sees it
    enable, shadow          models of `systemctl enable` and of the shadow tools
    unit_files, directives  read units; list the directives that systemd accepts
    networkd_keys           lists the keys that systemd-networkd accepts
    sshd_config, keys       read the SSH server's settings, and authorized keys
    simulation              an in-memory layer over the running system or over an inventory
    accounts                the user and group databases
    inventory               what an image has before it is provisioned
    intent, describe        the names that a config mentions; a summary of its desired state
"""
