"""Builds the SELinux policy in os/selinux, and labels file system images.

The parts, from top to bottom:

    policy   compilation of the policy with secilc, and the files that go into the image
    archive  labelling of a tar archive, from which mkfs.erofs takes the labels
    labels   the table of paths and types, and what is derived from it

None of this needs root, or SELinux on the build host.
"""
