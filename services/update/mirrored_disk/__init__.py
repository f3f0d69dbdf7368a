"""A mirrored system disk: several disks, of which each can boot the machine alone.

Every disk has an ESP, both slots and OEM of its own. Its fifth partition is a *member* of a RAID 1
that holds STATE. The disk that the firmware has booted is the *primary*: /boot shows its ESP, and
updates write its slots, as on a machine with one disk. The other disks are made copies of it.

1. The superblocks of the members decide which disks are *current*. The others are *stale*.
2. A current disk has the boot files too. A stale disk gets them before it rejoins the array, and a
   disk that cannot take them is failed in the array.
3. A release that was started from a stale disk does not open STATE, unless a current disk would
   have started it too. It repairs that disk, and reboots.
4. A member with writes that the array lacks is overwritten only on the owner's command.

The parts, from top to bottom:

    __main__   /usr/lib/strake/mirror
    boot       starts the array in preinit
    joining    turns one disk into a mirror, and takes further disks in
    upkeep     follows changes of the primary, and disks that fail or return
    root       lets the running root survive the loss of its disk
    array      the RAID 1, through mdadm and sysfs
    disks      finds the disks, and mounts their ESPs
    copying    reads the boot files of a disk, and applies steps to them
    members    pure logic: which members are current
    steps      pure logic: the next step that makes one disk's boot files a copy of another's
"""
