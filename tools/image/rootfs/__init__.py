"""What turns unpacked packages into a root file system, in place of their maintainer scripts.

config, apply, overlays                `tree.toml` and the overlay files
bytecode, certificates, linker_cache   generated files
sysusers, presets, units               systemd-sysusers and `systemctl preset-all`
modules                                the selection of kernel modules and firmware
licences                               the copyright notices of the tree's contents
additions                              a brand's Containerfile and carried container images
etc_snapshot                           the copy of /etc that machines merge into theirs
tree_checks, unit_checks, ordering     checks of the finished tree
"""
