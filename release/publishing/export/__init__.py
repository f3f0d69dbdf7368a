"""Exports of a release repository in other formats. They need no signing keys.

The parts, from top to bottom:

    tree_image  each release's root file system as a container image
    oci         the repository as an OCI artifact, in a registry or a directory. Machines update
                from it
    ostree      each channel as an OSTree ref, for reading
"""
