"""Atomic A/B updates: install a release from a signed repository into the inactive slot.

The layers, from top to bottom:

    client               the state of updates, for `strakectl status` and the list of problems
    ctl, locksmithctl    `strakectl`, `update_engine_client`, `rpm-ostree` and `locksmithctl`
    push                 what `./strake push` sends to a machine and runs there; no image has it
    agent                the service: checks, the update server's orders, and the reboot
    install, locksmith   stage one release; take and release the cluster's reboot lock
    mirrored_disk        a mirrored system disk: its array, and the copies of the slots and the ESP
    history              earlier releases that stay on the machine
    extensions           system extensions that follow updates
    repository           where releases are fetched from; `services.lib.trust` verifies them
    settings             the owner's settings, in all their forms
    machine              the slots, the ESP, the current boot and the stored state
    delta                applies the delta updates that `release.contents.delta` generates
    errors               the exceptions
"""
