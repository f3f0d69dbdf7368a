"""The machine's one list of problems, and the commands that show it.

The list is worked out whenever it is asked for, so no process keeps running. Other services add to
it through `services.lib.machine.problems`.

The layers, from top to bottom:

    __main__, status       `strakectl health`, with the login message; `strakectl status`
    metrics, bundle        `strakectl metrics`, with its socket; `strakectl support-bundle`
    licences               `strakectl licences`
    report                 the list, and its formats
    privileged             the socket of the checks that need root
    user_units, containers, docker, essential_units, firewall, network, sshd   those checks
    blocked_units          the check of enabled services that a dependency blocks
    clock, shares          the checks of the date and of network file systems
    storage, system, certificates   the checks of disks, units and certificates
    kernel_modules         the check of a vendor's kernel modules
    secrets                removes secrets from text
    startup                what the commands put off loading
"""
