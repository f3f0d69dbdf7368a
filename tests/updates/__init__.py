"""Updates of one virtual machine.

The parts, from top to bottom:

    device, device_sources
                      a vendor's shipped device takes three more releases; their files
    mirrored_disk, mirrored_server
                      the life of a mirrored system disk; the server that has it
    power_cuts        cuts the power during updates, and checks that an intact release boots and the
                      update completes
    history           returns to kept releases, after the updates of `registry_updates`
    previous          updates a machine from a channel's current release to the subject,
                      and rolls it back
    update            updates a virtual machine from a repository, optionally injects a fault, and
                      checks the result
    upgrade           updates and rolls back the machine that `tests.harness.used_machine` describes
    progress          tracks an update in a virtual machine through the D-Bus signals of the update
                      agent
    registry_updates  updates a machine from a stick that is 60 days old, and then from Debian's
                      docker-registry
    rollouts          rollouts through the update server
    routes            the releases that `./strake try update` takes a machine through
"""
