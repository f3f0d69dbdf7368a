"""The names of the environment variables that the command lines of both APIs read."""

ENV_PREFIX = "ETCDCTL_"
API_VARIABLE = "ETCDCTL_API"
GRPC_VERBOSITY = "GRPC_VERBOSITY"
QUIET = "None"
"""The value of `GRPC_VERBOSITY` that keeps gRPC from logging every failed handshake.

The usual spelling is `NONE`. With this one, `programs` can tell etcdctl's setting from the user's.
"""
