"""Clusters of machines with etcd and fleet.

The parts, from top to bottom:

    life            takes a secure cluster through random changes, faults and restores
    secure          clusters with TLS and authentication
    single_writer   checks with real containers that a unit never runs twice
    cluster_update, cluster_update_client
                    roll a release out while a client writes to etcd
    faults          injects power loss, network partitions and killed daemons
    interactive     hands a cluster to the user
    unit_history    reads from the journals where each unit ran
    cluster         starts a cluster
"""
