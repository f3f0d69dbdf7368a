"""Printable results that are not protobuf messages, and the context for rendering a response."""

from __future__ import annotations

from dataclasses import dataclass
from typing import NamedTuple

from services.etcd.api import rpc_pb2 as pb
from services.etcd.ctl.errors import CtlError, bad_feature


@dataclass(frozen=True, slots=True)
class RenderContext:
    """Display options, and request details that the output needs but the response lacks."""

    name: str = ""
    """The user or role name, or the action of `downgrade`."""
    role: str = ""
    """The role that is granted to or revoked from a user."""
    key: str = ""
    range_end: bytes = b""
    id: int = 0
    """The member or lease ID. For `move-leader`, the ID of the new leader."""
    leader: int = 0
    """For `move-leader`, the ID of the previous leader."""
    keys: bool = False
    """Whether to print the keys attached to a lease."""
    values_only: bool = False
    hex: bool = False


@dataclass(frozen=True, slots=True)
class Health:
    """The health check result of one endpoint. `error` is empty if the endpoint is healthy."""

    endpoint: str
    healthy: bool
    took: str
    error: str = ""


@dataclass(frozen=True, slots=True)
class HealthList:
    """The health check results of all endpoints."""

    rows: tuple[Health, ...]


@dataclass(frozen=True, slots=True)
class StatusList:
    """The (endpoint, Status response) pairs of all endpoints that responded."""

    rows: tuple[tuple[str, pb.StatusResponse], ...]


@dataclass(frozen=True, slots=True)
class HashList:
    """The (endpoint, HashKV response) pairs of all endpoints that responded."""

    rows: tuple[tuple[str, pb.HashKVResponse], ...]


@dataclass(frozen=True, slots=True)
class SnapshotStatus:
    """The summary of a snapshot file. `total_size` is in bytes."""

    hash: int
    revision: int
    total_keys: int
    total_size: int


class SnapshotHash(NamedTuple):
    """The HashKV of a snapshot file, the revision that was hashed, and the compacted one."""

    hash: int
    revision: int
    compacted: int


def unsupported(format_name: str) -> CtlError:
    """Return the error for a response type that the format does not support."""
    return bad_feature(f"{format_name} not supported as output format")
