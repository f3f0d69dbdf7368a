"""A Python implementation of etcd: a consistent key-value store with the v3 and v2 APIs.

    server     the `etcd` program, which combines the packages below into one member
    raft       the Raft consensus algorithm
    storage    the write-ahead log (WAL), snapshot files and the data directory
    mvcc       the multi-version key-value store, with watchers and leases
    auth       users, roles, permissions and tokens
    api        the replicated state machine, the gRPC services and the JSON gateway
    v2         the v2 API on the same store, its client, and the import of upstream's v2 data
    proxy      the proxy mode, `etcd grpc-proxy` and `etcd gateway`
    discovery  the discovery service
    client     the v3 client library
    ctl        the `etcdctl` program
    utl        the `etcdutl` program
    nodejs     interoperability tests with Node.js clients

`urls` and `srv` parse and discover member URLs. `entry_point` starts the packaged server with
the modules that `compiled_modules` lists.
"""
