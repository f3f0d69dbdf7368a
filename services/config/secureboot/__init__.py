"""Secure Boot on a machine: its state, the brand's key, and updates of the shim and the loader.

From top to bottom:

    __main__, install, after_boot   `strakectl secure-boot`; for `coreos-install`; for the unit
    status                          the state, and the next step
    enrollment                      makes the firmware trust the brand's key
    updates                         replaces the shim and the loader with the running release's
    host                            the firmware, the ESP and the release; writes to the ESP
"""
