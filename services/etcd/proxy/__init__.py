"""Proxies that give clients one stable address for a cluster.

The parts, from top to bottom:

    http              `etcd --proxy on|readonly`, which follows the membership and forwards requests
    grpc              `etcd grpc-proxy`, which coalesces watches and lease renewals
    tcp               `etcd gateway`, which forwards connections
    command, targets  what `grpc` and `tcp` share: the command line; finding and dialling endpoints
    errors            words connection errors for all three proxies
"""
