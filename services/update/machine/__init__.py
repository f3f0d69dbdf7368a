"""The machine that is updated: its disk, its current boot, and what the agent has stored.

From top to bottom:

    disk            reads the slots and the ESP, and applies steps; writes through `write_behind`
    slots           pure logic: the next step on the disk
    status          state.json and status.json
    system_disk     finds the disk; `space` checks the free space
    boot, cmdline   the boot ID and the running release; `support` is the end of its support
"""
