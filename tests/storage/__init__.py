"""Disks and file systems.

`encryption` takes the machine of `encrypted_machine` through its life, and `encrypted_disks` gives
it more disks. `database` fills its disk, and replaces its TPM under a database.
`metal` installs the metal flavor on the server of `metal_server`, and
`metal_volumes` uses its network storage.
"""
