"""Stage one release in the inactive slot, so that it boots next.

The parts, from top to bottom:

    restore               install a release that is kept on the machine, without a repository
    attempt, preview      check the channel, and install from it; describe a dry run
    rebuilt               hold a release back until the owner's rebuilders have reproduced it
    download              download and verify a release before the disk is modified
    bootable, encryption  refuse a release that could not boot this machine
    architecture          choose only among the releases for this machine's architecture
    request, choice       an attempt's inputs and result, and the pure choice of a release
    secure_boot           refuses a release that Secure Boot would not start, or after which the TPM
                          would not unlock
"""
