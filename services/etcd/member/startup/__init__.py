"""How a member finds its cluster and its initial state.

The parts, from top to bottom:

    force_new_cluster                 recovery from permanent quorum loss
    bootstrap, initial_cluster        creating, joining or restarting in a cluster
    discovery_protocol, discovery_v3  finding the initial members through a discovery service
    discovery_srv, resolver           finding them through DNS
    second_founding                   keeping a member out of a new cluster with its old IDs
    lost_data                         refusing a member that has run before, but has no data
"""
