"""Clusters of machines with etcd and fleet.

`cluster` starts one, and `interactive` hands it to the user. `faults` injects faults, and
`unit_history` reads from the journals where each unit ran. `single_writer` checks with real
containers that a unit never runs twice. `cluster_update` rolls a release out while
`cluster_update_client` writes to etcd.

`secure` starts the cluster of `secure_cluster` from the files of `cluster init`. `secure_access`
checks who is refused, and `secure_services` checks its network, DNS and group configs. `securing`
turns an open cluster into a secure one while a client writes. `life` takes a secure cluster through
random changes, faults and restores.
"""
