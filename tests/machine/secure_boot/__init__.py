"""Secure Boot on firmware as it is shipped, and in setup mode.

The parts, from top to bottom:

    parts        the parts of `./strake try secure-boot`
    mok_manager  operates MokManager, the shim's key manager, on a machine's serial console
    releases     releases with another Secure Boot key, or with a newer shim and boot loader
"""
