"""What the firmware loads.

The parts, from top to bottom:

    loaders       collects and signs the boot files in a UKI: the shim, systemd-boot and the key
                  lists
    initrd        the contents of an initrd: its directories, and programs of the image with their
                  libraries
    signatures    detached Secure Boot signatures, for keys that are not available to the build
    authenticode  reproducible Authenticode signing of PE files for Secure Boot
    bios          the formats with which a BIOS boots the same disk, and the same UKIs, as UEFI
                  firmware
    cmdline       the kernel command line, rendered from the argument templates in `cmdline.toml`
    cpio          writer for the cpio "newc" format of a Linux initramfs (the kernel's
                  buffer-format.rst)
    lz4_legacy    compresses an initrd, in a format that delta updates can decompress
    splash        checks the boot logo
    key_lists     the signed key lists that systemd-boot enrolls in setup mode (UEFI 2.10, 8.2.6)
"""
