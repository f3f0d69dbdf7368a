"""Secure Boot on firmware as it is shipped, and in setup mode.

`parts` has the parts of `./strake try secure-boot`. `mok_manager` types into the shim's key
manager, and `releases` derives releases with another key, or with a newer shim and loader.
"""
