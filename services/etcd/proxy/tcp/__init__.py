"""`etcd gateway`: a TCP proxy that gives clients one fixed address for a cluster.

It copies bytes without interpreting them, so it carries every API, and TLS ends at the members.

The parts, from top to bottom:

    __main__  the flags and the entry point
    gateway   accepts connections, connects each to an endpoint, and retries failed endpoints
    balancer  chooses an endpoint by priority and weight
    relay     copies bytes between two sockets
"""
