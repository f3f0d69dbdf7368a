"""Static checks of the root file system overlay in `os/rootfs`, without building an image.

Units, presets, sysusers.d, tmpfiles.d and scripts refer to each other by name. A wrong name would
only show up at boot, or in a rare failure path. `lint` finds such errors in about a second. Checks
that need the packages' files run when the root file system is built. The tests in this package also
run the overlay's shell scripts against mock commands.
"""
