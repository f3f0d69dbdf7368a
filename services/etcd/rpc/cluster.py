"""The Cluster service: listing and changing members."""

from __future__ import annotations

from collections.abc import Sequence

from google.protobuf.message import Message

from services.etcd.api import rpc_pb2
from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.rpc.service_base import Caller, ServiceBase
from services.etcd.state.membership import Member
from services.etcd.urls import parse_urls


class ClusterService:
    """The Cluster service. Membership changes require the root role."""

    def __init__(self, base: ServiceBase) -> None:
        self._base = base

    async def member_add(self, request: rpc_pb2.MemberAddRequest, call: Caller) -> bytes:
        """Add a member, and return it with the new member list."""
        urls = _peer_urls(request.peerURLs)
        await self._admit(call)
        member = await self._base.backend.membership.add(urls, request.isLearner)
        return self._response(
            rpc_pb2.MemberAddResponse(member=member_message(member), members=self._members())
        )

    async def member_remove(self, request: rpc_pb2.MemberRemoveRequest, call: Caller) -> bytes:
        """Remove a member, and return the new member list."""
        await self._admit(call)
        await self._base.backend.membership.remove(request.ID)
        return self._response(rpc_pb2.MemberRemoveResponse(members=self._members()))

    async def member_update(self, request: rpc_pb2.MemberUpdateRequest, call: Caller) -> bytes:
        """Change a member's peer URLs, and return the new member list."""
        await self._admit(call)
        try:
            urls = _peer_urls(request.peerURLs)
        except EtcdError:
            if self._base.machine.cluster.get(request.ID) is None:
                # This is the answer of upstream, which checks no URLs.
                raise EtcdError(ErrorCode.MEMBER_NOT_FOUND) from None
            raise
        await self._base.backend.membership.update(request.ID, urls)
        return self._response(rpc_pb2.MemberUpdateResponse(members=self._members()))

    async def member_promote(self, request: rpc_pb2.MemberPromoteRequest, call: Caller) -> bytes:
        """Promote a learner, and return the new member list."""
        await self._admit(call)
        await self._base.backend.membership.promote(request.ID)
        return self._response(rpc_pb2.MemberPromoteResponse(members=self._members()))

    async def member_list(self, request: rpc_pb2.MemberListRequest, call: Caller) -> bytes:
        """Return the member list."""
        self._base.admit(call)
        if request.linearizable:
            await self._base.barrier()
        return self._response(rpc_pb2.MemberListResponse(members=self._members()))

    async def _admit(self, call: Caller) -> None:
        self._base.admit(call)
        await self._base.check_admin(call)

    def _members(self) -> list[rpc_pb2.Member]:
        return [member_message(member) for member in self._base.machine.cluster.members]

    def _response(self, message: Message) -> bytes:
        # Upstream etcd leaves the revision out of these headers.
        return self._base.header(0) + message.SerializeToString()


def member_message(member: Member) -> rpc_pb2.Member:
    """Convert a member to its client-facing protobuf message."""
    return rpc_pb2.Member(
        ID=member.member_id,
        name=member.name,
        peerURLs=member.peer_urls,
        clientURLs=member.client_urls,
        isLearner=member.is_learner,
    )


def _peer_urls(urls: Sequence[str]) -> tuple[str, ...]:
    """Validate and sort peer URLs. Raises EtcdError (MEMBER_BAD_URLS)."""
    try:
        return parse_urls(urls)
    except ValueError:
        raise EtcdError(ErrorCode.MEMBER_BAD_URLS) from None
