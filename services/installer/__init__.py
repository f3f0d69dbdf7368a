"""The unattended installer, which runs when a live ISO boots.

A released ISO has a file INSTALL.TAR that is filled with zeros. `./strake installer` copies the ISO
and writes settings into that file, which leaves all signed parts unchanged. If the live system
finds such settings, it runs `coreos-install` with them.

The parts, from top to bottom:

    __main__    the program, for unattended-install.service
    decision    whether to install on a disk, given what is on it
    settings    the settings, and their place in the ISO
"""
