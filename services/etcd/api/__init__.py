"""The messages and errors of the etcd v3 API, which clients and servers share.

The parts, from top to bottom:

    errors    etcd's error messages and gRPC status codes
    raw_text  strings that are not valid UTF-8

The `.proto` files are wire compatible with etcd 3.5. The build generates `rpc_pb2`, `kv_pb2` and
the other modules into this package. They are not checked in.
"""
