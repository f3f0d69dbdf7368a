"""The image builder, which turns Debian packages and the files in os/ into a bootable disk.

Each `*_step` module is a build step that runs in the sandbox. The image passes through `base_step`,
`tree_step`, `slot_step`, `uki_step` and `disk_step`, in that order.

The parts, from top to bottom:

    tree_step                           base.tar + overlay, brand, users, presets, services →
                                        the root tree as a layer on base.tar, checked
    payload_step                        the services' sources and wheels → payload.tar, with
                                        bytecode
    root_step                           base.tar + layer → root.tar
    metal_base_step, metal_kernel_step  the base with Debian's kernel; that kernel's initrd
    base_step                           locked packages → base.tar, merged and trimmed, with
                                        bytecode
    console_step                        Cockpit's packages + pages, backends, brand → the extension
                                        `cockpit`
    sysext_step                         packages → a system extension, as a discoverable disk image
                                        with dm-verity
    boot_disk_step                      `slot_step`, `uki_step` and `disk_step` for `./strake boot`
    development_step                    `slot_step` and `uki_step` for `./strake push`
    slot_step                           base.tar + layer → root.slot, an EROFS image with its
                                        dm-verity hash tree appended
    uki_step                            kernel + root hash → strake.efi, a signed unified kernel
                                        image (UKI)
    disk_step                           slot + UKI + partition layout → disk.raw.zst, image.json
    bios_step                           GRUB's modules + scripts → the loaders for machines with a
                                        BIOS
    toolbox_step                        packages → toolbox.tar, a container image with debugging
                                        tools
    rootfs                              what turns unpacked packages into a root file system, and
                                        its checks
    boot, disk                          the command line, boot loaders and signatures; partitions
                                        and file systems
    module_bundle                       the archive in which `tools.modules` delivers a brand's
                                        kernel modules
    tree                                file trees in memory, packages, tar archives and container
                                        images
    flavor                              lets one build step serve all flavors and architectures
    errors                              the exceptions

GPT and dm-verity are implemented in `services.lib.disk`.

The output is reproducible and does not depend on the number of CPUs. No step needs root, a mount or
a loop device. Maintainer scripts are never run. os/rootfs/maintainer-scripts.toml says what
replaces each of them.
"""
