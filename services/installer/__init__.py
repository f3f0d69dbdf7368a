"""The unattended installer, which runs when a live ISO boots.

A released ISO has an empty file. `./strake installer` writes settings into a copy, and changes no
signed byte. If the live system finds such settings, it runs `coreos-install` with them.

The parts, from top to bottom:

    __main__    the program, for unattended-install.service
    decision    whether to install on a disk, given what is on it
    boot_entry  makes UEFI firmware start the installed system
    settings    the settings, and their place in the ISO
"""
