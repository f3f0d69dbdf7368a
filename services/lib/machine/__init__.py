"""The state and settings of a machine that several services read.

The parts, from top to bottom:

    etcdctl_hint    finds units that were written for etcdctl's v2 commands, but would get the v3
                    ones
    identity        a machine's place in a secure cluster, and the files that store it
    image_policy    reads podman's signature policy (containers-policy.json(5))
    label_table     the table in /usr/lib/selinux/labels, which assigns SELinux types to paths
    mounts          what is mounted, and what the owner has set up to be mounted or unlocked at
                    every boot
    unused_images   the rule that says which of podman's images may be removed
    podman          runs podman
    problems        how a service adds to the machine's list of problems
    reboot_windows  reboot windows as in locksmith: daily or weekly, in a given time zone
    secret_settings
                    which settings hold a password or a token
    virtualization  whether this is a virtual machine
    workloads       what ran before an update, and what did not come back after it
    zincati         the node ID by which Zincati, and the update agent, are known to a FleetLock
                    server
"""
