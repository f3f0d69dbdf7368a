"""Member lists: the proxies that clients are told about, and the members that the proxy uses.

A client that updates its endpoints from the member list must not bypass the proxy, so the list
shows proxies. With `--resolver-prefix`, each proxy stores its address under that prefix, in the
format of upstream's naming package and attached to a lease.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import socket

from services.etcd.api import kv_pb2, rpc_pb2
from services.etcd.client.endpoints import Endpoint
from services.etcd.client.ops import prefix_end
from services.etcd.proxy.command import fields, log
from services.etcd.proxy.errors import describe
from services.etcd.proxy.grpc.keepalives import Keepalives
from services.etcd.proxy.grpc.reads import RANGE
from services.etcd.proxy.grpc.upstream import Upstream
from services.lib.errors import StrakeError
from services.lib.transport.errors import GrpcError
from services.lib.transport.stream_calls import StreamCall

MEMBER_LIST = "/etcdserverpb.Cluster/MemberList"

_RETRY_DELAY = 1.0
_TIMEOUT = 5.0


class Registration:
    """This proxy's entry among the proxies. `prefix` is empty if proxies do not register."""

    def __init__(self, cluster: Upstream, address: str, prefix: bytes) -> None:
        self._cluster = cluster
        self._address = address
        self._prefix = prefix

    async def member_list(self, request: bytes, call: StreamCall) -> bytes:
        """List the registered proxies that the caller may read, or else this proxy."""
        found = rpc_pb2.RangeResponse()
        if self._prefix:
            query = rpc_pb2.RangeRequest(
                key=self._prefix, range_end=prefix_end(self._prefix), serializable=True
            ).SerializeToString()
            with contextlib.suppress(GrpcError):
                found.ParseFromString(
                    await self._cluster.call(RANGE, query, call.metadata, repeatable=True)
                )
        members = [member for kv in found.kvs if (member := _member(kv)) is not None]
        own = rpc_pb2.Member(name=socket.gethostname(), clientURLs=[self._address])
        response = rpc_pb2.MemberListResponse(header=found.header, members=members or [own])
        return response.SerializeToString()

    async def keep_registered(self, keepalives: Keepalives, ttl: int) -> None:
        """Register, again whenever the lease is lost, and deregister when cancelled."""
        while True:
            try:
                await self._hold_lease(keepalives, ttl)
            except (GrpcError, TimeoutError) as error:
                log.warning("failed to register the proxy", extra=fields(error=describe(error)))
            await asyncio.sleep(_RETRY_DELAY)

    async def _hold_lease(self, keepalives: Keepalives, ttl: int) -> None:
        """Register under a new lease, and renew it until a renewal reports that it has expired."""
        grant = rpc_pb2.LeaseGrantRequest(TTL=ttl).SerializeToString()
        granted = await self._call("Lease/LeaseGrant", grant, _TIMEOUT)
        lease = rpc_pb2.LeaseGrantResponse.FromString(granted).ID
        try:
            await self._call("KV/Put", self._entry(lease).SerializeToString(), _TIMEOUT)
            log.info("registered gRPC proxy", extra=fields(addr=self._address, lease_ttl=ttl))
            while ttl > 0:
                await asyncio.sleep(ttl / 3)
                renewed = await keepalives.renewals.get(((), lease))  # without credentials
                ttl = rpc_pb2.LeaseKeepAliveResponse.FromString(renewed).TTL
            log.warning("the proxy's registration expired")
        finally:
            revoke = rpc_pb2.LeaseRevokeRequest(ID=lease).SerializeToString()
            with contextlib.suppress(GrpcError, TimeoutError):  # then the lease expires
                await self._call("Lease/LeaseRevoke", revoke, _RETRY_DELAY)

    def _entry(self, lease: int) -> rpc_pb2.PutRequest:
        metadata = json.dumps({"name": socket.gethostname()}, separators=(",", ":"))
        entry = {"Op": 0, "Addr": self._address, "Metadata": metadata}  # Op 0 means "add".
        value = json.dumps(entry, separators=(",", ":")).encode()
        return rpc_pb2.PutRequest(
            key=self._prefix + self._address.encode(), value=value, lease=lease
        )

    async def _call(self, method: str, request: bytes, timeout: float) -> bytes:
        async with asyncio.timeout(timeout):
            return await self._cluster.call(f"/etcdserverpb.{method}", request)


def _member(kv: kv_pb2.KeyValue) -> rpc_pb2.Member | None:
    """Return the proxy that a key describes, or None if the key holds something else."""
    try:
        entry = json.loads(kv.value)
        name = json.loads(entry["Metadata"])["name"]
        return rpc_pb2.Member(name=name, clientURLs=[entry["Addr"]])
    except (ValueError, TypeError, KeyError, RecursionError):
        return None


async def sync_endpoints(cluster: Upstream, interval: float) -> None:
    """Replace the endpoints with the client URLs of the voting members, at every interval."""
    while True:
        await asyncio.sleep(interval)
        try:
            async with asyncio.timeout(_TIMEOUT):
                listed = await cluster.call(MEMBER_LIST, b"", repeatable=True)
            members = rpc_pb2.MemberListResponse.FromString(listed).members
            urls = [url for member in members if not member.isLearner for url in member.clientURLs]
            if urls:
                cluster.set_endpoints([Endpoint.parse(url) for url in urls])
        except (StrakeError, TimeoutError) as error:
            log.warning("failed to sync the endpoints", extra=fields(error=describe(error)))
