"""A Remote Execution API server that stores, caches and runs actions on one host.

`server` implements the gRPC services, and `credentials` creates their certificate and token.
`storage` holds blobs and results. `scheduler` queues the actions, and `runner` runs each of them in
the namespaces that `confine` creates.
"""
