"""Applies a desired state to this machine.

The parts, from top to bottom:

    perform                    executes the steps, and rolls them back if an all-or-nothing config
                               fails
    shell                      runs a script as a transient unit
    plan                       compares the desired state with a `MachineView`, and returns steps or
                               refusals before anything is written
    first_boot                 orders the records of a first-boot config, so that no disk is wiped
                               twice
    wipes                      remembers which entries have used their permission to wipe
    accounts, privileges       plan users, groups and SSH keys; passwords and sudo rules
    core_ids                   plans the IDs that `core` has on Flatcar
    scripts                    plans the scripts of user data
    units, presets, quadlets   plan systemd units and networkd files
    nodes, reloads             plan files, directories and links; the commands that make them take
                               effect
    disks, arrays, volumes     plan partitions and file systems; RAID arrays; encrypted volumes
    mirrored_disk              mirrors the system disk
    system_disk, separate_var  plan changes to the system disk; a file system for /var
    record, once               store the result; keep actions from being repeated
    steps                      the step types
"""
