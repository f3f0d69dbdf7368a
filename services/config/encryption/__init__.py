"""Disk encryption with LUKS2, for STATE and for additional disks.

The parts, from top to bottom:

    __main__    `strakectl encryption`
    volumes     creates and opens the volumes of additional disks
    recovery    gets an additional disk back with its recovery key
    change      keeps the volumes that are bound to PCR 7 unlocking by themselves across one change
                of it
    state       asks preinit to encrypt STATE, and manages its keys afterwards
    clevis      the key of a volume that needs the network, in Clevis's format
    tang, jwe   the client of the server that helps to decrypt such a key; its encryption
    cryptsetup  options and keys for cryptsetup
"""
