"""What turns unpacked packages into a root file system, in place of their maintainer scripts.

The parts, from top to bottom:

    tree_checks, unit_checks, ordering    checks of the finished tree
    excerpt                               what `./strake push` needs to know of the tree
    installed                             the layer that dpkg made of a brand's packages
    first_boot                            the keys and databases that each machine makes
    removals                              the parts that a brand leaves out
    additions                             a brand's Containerfile and carried container images
    config, apply, overlays               `tree.toml` and the overlay files
    overlay_rules                         the owners, modes and symlinks of a brand's overlay
    state_files                           the files that a machine gets outside the image
    etc_snapshot                          the copy of /etc that machines merge into theirs
    sysusers, presets, units              systemd-sysusers and `systemctl preset-all`
    bytecode, certificates, linker_cache  generated files
    generated_code, generated_probe       the compiled methods of the services' dataclasses
    modules                               the selection of kernel modules and firmware
    stale_rules                           the report of all rules that match nothing
    licences                              the copyright notices of the tree's contents
"""
