"""Proxies that give clients one stable address for a cluster.

    http  `etcd --proxy on|readonly`, which follows the membership and forwards requests
    grpc  `etcd grpc-proxy`, which coalesces watches and lease renewals
    tcp   `etcd gateway`, which forwards connections

`command` and `targets` hold what the last two share: the command line, and finding and dialling
endpoints. `errors` words connection errors for all three.
"""
