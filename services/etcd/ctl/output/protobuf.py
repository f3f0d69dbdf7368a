"""Protobuf: the answer as it came over the wire, without any frame around it."""

from __future__ import annotations

from google.protobuf.message import Message

from services.etcd.api import rpc_pb2 as pb
from services.etcd.ctl.output.answers import About, unsupported

_HEADER_ONLY = (
    pb.LeaseGrantResponse
    | pb.LeaseKeepAliveResponse
    | pb.LeaseTimeToLiveResponse
    | pb.LeaseLeasesResponse
)
"""Answers of which upstream etcd, by an oversight that is now its format, prints the header."""


def render(answer: object, about: About) -> bytes:
    """The answer as it came over the wire."""
    if isinstance(answer, _HEADER_ONLY):
        return answer.header.SerializeToString(deterministic=True)
    if not isinstance(answer, Message):
        raise unsupported("protobuf")
    return answer.SerializeToString(deterministic=True)
