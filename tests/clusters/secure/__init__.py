"""Clusters with TLS and authentication.

The parts, from top to bottom:

    scenario     a secure cluster of three members and two workers, with its network, DNS and group
                 configs
    access       checks who can use a secure cluster: its administrator can, and nobody else
    network      checks the services of a secure cluster: the container network, DNS and configs
                 from etcd
    conversion   secures an open cluster with `fleetctl secure` while units and a writer run, and
                 reboots it
    provisioned  a cluster as `./strake cluster init` creates it, and a workstation that administers
                 it
"""
