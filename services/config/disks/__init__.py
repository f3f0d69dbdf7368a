"""`strakectl disk`: list, format, encrypt and mount the additional disks of a running machine.

The parts, from top to bottom:

    actions      carries the changes out, with the code that applies configs
    host         the edge to the machine
    rules        decides what may be done with a device, without I/O
    tables       reads and edits what mounts and unlocks devices at boot
    hook, guard  keep containers and writers off the mount point of a disk that is absent
    devices      models the block devices, and finds the system disk
"""
