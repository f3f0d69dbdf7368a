"""A Python implementation of etcd: a consistent key-value store with the v3 and v2 APIs.

The parts, from top to bottom:

    utl                            the `etcdutl` program
    ctl                            the `etcdctl` program
    offline                        operations on snapshot files and on the data directory of a
                                   stopped member
    discovery                      the discovery service
    server                         the `etcd` program, which runs a member or a proxy
    proxy                          the proxy mode, `etcd grpc-proxy` and `etcd gateway`
    ports                          the listeners for clients: TLS, HTTP endpoints and metrics
    member                         one member of a cluster: startup, replication and background
                                   tasks
    v2                             the v2 API on the same store, its client, and the import of
                                   upstream's v2 data
    rpc                            the gRPC services and the JSON gateway
    peers                          the transport between members
    state                          the replicated state machine
    daemon                         what the daemons share: configuration, logging and the event loop
    client                         the client library, and the reading of the server's options
    auth                           users, roles, permissions and tokens
    mvcc                           the multi-version key-value store, with watchers and leases
    api                            the messages and errors of the v3 API
    storage                        the write-ahead log (WAL), snapshot files and the data directory
    raft                           the Raft consensus algorithm
    urls, srv                      parsing and DNS discovery of member URLs
    nodejs                         interoperability tests with Node.js clients
    entry_point, compiled_modules  start the packaged server with the modules that mypyc has
                                   compiled
"""
