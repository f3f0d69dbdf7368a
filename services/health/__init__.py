"""The machine's one list of problems, and the commands that show it.

The list is worked out whenever it is asked for, so no process keeps running. Other services add to
it through `services.lib.machine.problems`.

The layers, from top to bottom:

    __main__, status       `strakectl health`, with the login message; `strakectl status`
    metrics, bundle        `strakectl metrics`, with its socket; `strakectl support-bundle`
    workloads              the check that what ran before an update runs again
    licences               `strakectl licences`
    report                 the list, and its formats
    privileged             the socket of the checks that need root
    docker                 the check of Docker Engine
    user_units, containers, essential_units, firewall, network, sshd   the checks that need root
    public_keys            the test keys that a physical machine trusts
    network_files          the lines, addresses and MTUs that systemd-networkd has left out
    arrays, bonds, sysctls   the checks of RAID, of bonded links and of kernel settings
    mirrored_disk          the check of a mirrored system disk
    system_units           applies the checks of units to the system's manager
    quadlets, unit_links   Quadlet files without a unit; finds the enabled units
    enabled_units          compares what is enabled with what runs
    dependencies, unit_history   why a unit cannot start; who has stopped it
    clock, shares          the checks of the date and of network file systems
    storage, system, certificates   the checks of disks, units and certificates
    service_manager        asks systemd about units
    kernel_modules         the check of a vendor's kernel modules
    secrets                removes secrets from text
    unit_list              asks for the list of units while the commands load
"""
