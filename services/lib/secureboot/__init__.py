"""UEFI Secure Boot, for both the image build and a running machine.

A machine boots in one of two ways. The firmware starts systemd-boot, whose key must then be in
`db`. Or it starts the shim, which Microsoft has signed, and which also accepts a machine owner key.

From top to bottom:

    pcr7              the volumes that a change of Secure Boot would lock
    esp               the boot chain that is installed
    boot_files        the shim, the loader and the key lists, which every UKI carries for the ESP
    boot_entry        the firmware's boot entries and their order
    firmware          the firmware's variables: the state of Secure Boot, and whom it trusts
    signed, sbat      the signatures of a UEFI program; its generations, by which a shim revokes it
    signature_lists   the format of `db` and of the other key databases
"""
