"""Updates of one virtual machine.

`update` installs the next release, optionally with a fault. `progress` tracks the stages of an
update, and `power_cuts` interrupts them. `upgrade` updates and rolls back the machine that
`used_machine` describes, and `previous` does so from the release that a channel has now. `history`
returns to kept releases, after the updates of `registry_updates`.
"""
