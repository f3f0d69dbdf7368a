"""`etcd grpc-proxy`: a proxy for the v3 API that merges similar requests of many clients.

The proxy has no rights of its own. Every request carries its caller's token, and the cluster
checks a caller's permission before the caller gets a shared watch or a cached response.

The parts, from top to bottom:

    __main__, serve     the flags; startup and shutdown
    monitoring          /health, /metrics and their counterparts under /proxy/
    registration        --resolver-prefix, and the member list that clients see
    watch               watch coalescing
    services            the method table. Most methods are forwarded without parsing
    reads               permission checks, the range cache and serializable ordering
    keepalives          lease renewals on shared streams
    upstream            calls to the current member, with retries where they are safe
    members             a connection to each member, and the choice of the current one
    connection, stream  a gRPC client on HTTP/2 that passes messages as bytes
    tls                 TLS towards clients and towards members
    namespace           --namespace
    coalescing          merges concurrent requests, and keeps the order of a stream's responses

`services`, `watch`, `reads`, `keepalives`, `coalescing` and `namespace` face the clients.
`upstream`, `members`, `connection` and `stream` face the cluster.
"""
