"""A container network across machines, compatible with flannel's flags, etcd keys and devices.

Each machine leases a subnet in etcd, and routes the other subnets to their machines.

The parts, from top to bottom:

    __main__, feature                    flanneld, and fleetd's part
    restore                              applies the saved state early at boot
    session                              one process's turn at running the network
    handover                             decides whether flanneld or fleetd runs the controller
    controller                           follows etcd and keeps a state
    local                                applies a state
    links, wireguard, firewall, engines  apply it to the kernel's devices and routes, to nftables,
                                         and to podman and Docker
    state                                what a machine knows about the network, which also serves
                                         while etcd is away
    subnets, allocation                  read and write etcd; decide which subnet a machine gets
    uplink, monitor                      find the interface; notice changes
    options, leases, network_config      parse the flags and the two kinds of values in etcd
    moves                                tells the other parts of fleetd that running containers may
                                         have new addresses
    netlink                              requests over generic netlink (see netlink(7) and
                                         linux/genetlink.h)

networkd does not manage the devices. Whenever it applies a WireGuard netdev it replaces all peers,
which ends their sessions, and it never deletes a VXLAN forwarding entry.
"""
