"""The discovery service, through which the members of a new etcd cluster find each other.

It implements etcd's discovery protocol, with the routes of discovery.etcd.io. A token is the
directory `/_etcd/registry/TOKEN` in etcd's v2 API, whose TTL makes it expire.

The parts, from top to bottom:

    serve           startup and shutdown
    grpc_api        v3 discovery, confined to the caller's token
    cluster_store   keeps the keys in a cluster
    settings        the flags and environment variables
    http_api        the routes, and their metrics
    embedded_store  keeps the keys in a member that runs in this process
    public_url      the URL under which a caller reaches the service
    registry        the tokens, and the limits on what callers store in them
"""
