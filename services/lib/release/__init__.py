"""The names and versions of releases and of their parts.

The parts, from top to bottom:

    development       the marks of a machine that `./strake push` has modified
    debian_changelog  extracts versions, and the CVEs that each version fixes, from a Debian
                      changelog
    variants          the variants of a release: its bootable systems, each one flavor for one
                      architecture
    architectures     the CPU architectures that a release can have, under the names that each
                      outside system uses
    debian_version    Debian versions, `[epoch:]upstream[-revision]`, ordered as in Debian Policy
                      5.6.12
    extension_names   the system extensions that a release publishes, and the files that name them
    flavors           the flavors of a release: builds of one version for different hardware
    notices           the archives of copyright notices that the image and its extensions carry
    rebuilders        how many independent parties must have reproduced a release before a machine
                      installs it, as set in update.conf, and their public keys
    running_version   the version of the release that a machine is running
    version           release versions, BUILD.BRANCH.PATCH, and the file `release/version.toml` that
                      stores one
"""
