"""What the firmware loads.

`cmdline` renders the kernel command line, and `bios` has the formats for machines without UEFI.
`loaders` collects the shim, systemd-boot and the `key_lists` for setup mode. Secure Boot signatures
are made here (`authenticode`) or elsewhere (`signatures`).
"""
