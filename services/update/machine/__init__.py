"""The machine that is updated: its disk, its current boot, and what the agent has stored.

The parts, from top to bottom:

    disk, write_behind      read the slots and the ESP, and apply steps; write to a slot
    slots                   pure logic: the next step on the disk
    system_disk, space      find the disk; check the free space
    boot, cmdline, support  the boot ID, the running release, and the end of its support
    base                    the date by which the upgrade notes go
    status                  state.json and status.json
"""
