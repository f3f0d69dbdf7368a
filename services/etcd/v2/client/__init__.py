"""A synchronous client for etcd's v2 HTTP API.

    cluster = FailoverClient(["http://127.0.0.1:2379"])
    Keys(cluster).set("/message", "Hello", ttl=60)

The parts, from top to bottom:

    keys, members, auth  the three parts of the API
    failover             chooses the endpoint, follows redirects and fails over
    wire                 the encoding of requests and responses
    transport            sends one request to one URL, over TCP, TLS, a Unix socket or an HTTP proxy
    sockets              the socket operations
    errors               defines the exceptions. Their messages are those of upstream's Go client,
                         because etcdctl prints them

Units run `etcdctl set` in loops, so these modules must be quick to import. They use no asyncio,
dataclasses or protobuf, and import `ssl` only for TLS.
"""
