"""Coordinated reboots: locksmith's semaphore in etcd, and the FleetLock protocol.

`services.update.agent.reboot` decides when to reboot. This package decides whether the cluster can
spare the machine, and gives the lock back afterwards. No process waits in between: `reboot_record`
carries what is needed across the reboot.

The parts, from top to bottom:

    preparation                   takes the lock and drains the machine
    release                       undoes both once the machine is healthy again
    downgrade, downgrade_script   release the lock from an OS release that lacks this package
    reboot_record                 a file that says what a machine must undo after a reboot
    locks                         the choice of the lock
    etcd_lock, fleet_lock         the lock in etcd, and on a FleetLock server
    http_reads                    reads of the reboot lock over plain HTTP, which spare a short
                                  command the import of gRPC
    semaphore                     the keys and documents in etcd. It does no I/O
    member, quorum                the state of the local etcd member's cluster, and whether it may
                                  leave
    discovery, units, connection  where etcd is configured, and how to reach it
    inhibitors                    what blocks a shutdown
    notices                       the reasons for waiting that `strakectl status` shows
    errors                        the errors of the reboot lock

gRPC is slow to import, so it is loaded only when etcd is contacted.
"""
