"""Disks and file systems.

The parts, from top to bottom:

    encryption         takes a machine with an encrypted STATE through its life, as an operator
                       would
    metal              installs the metal flavor on an emulated server, updates it, and loses a disk
                       of its RAID array
    database           fills an encrypted machine's disk, and replaces its TPM under a database
    metal_volumes      uses the metal flavor's network storage in containers
    encrypted_disks    encrypts additional disks by key file, TPM and Tang, against Debian's Tang
                       server
    encrypted_machine  a virtual machine with a TPM and an encrypted STATE, for the encryption
                       scenarios
    metal_server       an emulated server for the metal flavor: its devices, its storage config, and
                       checks of both
"""
