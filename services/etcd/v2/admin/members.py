"""/v2/members and /v2/machines: the same membership as v3's Cluster service."""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.state.backend import Backend
from services.etcd.state.membership import Member
from services.etcd.urls import parse_url
from services.etcd.v2.admin.documents import Struct, decode
from services.etcd.v2.admin.errors import Refused
from services.lib.text.gotext import GoError, parse_int, quote
from services.lib.transport.http import HttpRequest

_REQUEST_TYPE = r'struct { PeerURLs []string "json:\"peerURLs\"" }'
_CONFLICTS = {
    ErrorCode.MEMBER_EXISTS: "membership: ID exists",
    ErrorCode.PEER_URL_EXISTS: "membership: peerURL exists",
}
_URL_SYNTAX = (
    (r"[^#]*[\0-\x1f\x7f]", "net/url: invalid control character in URL"),
    (r":", "missing protocol scheme"),
    (r"(?![A-Za-z][A-Za-z0-9+.-]*:)[^/?#]*:", "first path segment in URL cannot contain colon"),
    (r"\w+://\[[^\]/?#]*(?:$|[/?#])", "missing ']' in host"),
    (r"\w+://[^/?#]*(:[0-9]*[^0-9:/?#@\]][^:/?#@\]]*)(?:$|[/?#])", "invalid port {} after host"),
    (r"\w+://(?:[^/?#]*@)?+[^/?#]*?([ \\^`{|}])", "invalid character {} in host name"),
)
"""The mistakes that Go's URL parser reports before etcd looks at a URL.

Each has a pattern that detects it, and Go's message. A pattern's group fills the message's `{}`.
"""


class Members:
    """The operations on members. They raise Refused or EtcdError."""

    def __init__(self, backend: Backend, timeout: float) -> None:
        self._backend = backend
        self._timeout = timeout

    def list(self) -> dict[str, object]:
        """Return all members, including learners."""
        return {"members": [_document(member) for member in self._backend.machine.cluster.members]}

    def leader(self) -> dict[str, object]:
        """Return the leader."""
        member = self._backend.machine.cluster.get(self._backend.consensus.leader)
        if member is None:
            raise Refused(503, "During election")
        return _document(member)

    def machines(self) -> str:
        """Return the client URLs of all members."""
        members = self._backend.machine.cluster.members
        return ", ".join(sorted(url for member in members for url in member.client_urls))

    async def add(self, urls: tuple[str, ...]) -> dict[str, object]:
        """Add a voting member, and return it."""
        async with self._change():
            return _document(await self._backend.membership.add(urls, False))

    async def update(self, member_id: int, urls: tuple[str, ...]) -> None:
        """Replace a member's peer URLs."""
        async with self._change(member_id):
            await self._backend.membership.update(member_id, urls)

    async def remove(self, member_id: int) -> None:
        """Remove a member."""
        if member_id in self._backend.machine.cluster.removed:
            raise Refused(410, f"Member permanently removed: {member_id:x}")
        async with self._change(member_id):
            await self._backend.membership.remove(member_id)

    @asynccontextmanager
    async def _change(self, member_id: int = 0) -> AsyncIterator[None]:
        try:
            async with asyncio.timeout(self._timeout):
                yield
        except TimeoutError:
            raise EtcdError(ErrorCode.TIMEOUT) from None
        except EtcdError as error:
            code = error.error_code
            if code in _CONFLICTS:
                raise Refused(409, _CONFLICTS[code]) from None
            # For a removed member, upstream reports an internal error.
            removed = self._backend.machine.cluster.removed
            if code is ErrorCode.MEMBER_NOT_FOUND and member_id not in removed:
                raise Refused(404, f"No such member: {member_id:x}") from None
            raise


def parse_member_id(text: str) -> int:
    """Parse a hexadecimal member ID. Raises Refused."""
    try:
        return parse_int(text, 16, signed=False)
    except GoError:
        raise Refused(404, f"No such member: {text}") from None


async def read_peer_urls(request: HttpRequest) -> tuple[str, ...]:
    """Return the sorted URLs of a body `{"peerURLs": [...]}`. Raises Refused."""
    kind, semicolon, _ = request.header("content-type").partition(";")
    if semicolon:  # As upstream, a type without parameters must match exactly.
        kind = kind.lower().strip()
    if kind != "application/json":
        raise Refused(415, f"Bad Content-Type {kind}, accept application/json")
    body = await request.body.read()
    try:
        texts = Struct(decode(body, whole=True), _REQUEST_TYPE).strings("peerURLs")
        if not texts:
            raise GoError("no valid URLs given")
        return tuple(sorted(_peer_url(text.strip()) for text in texts))
    except ValueError as error:
        raise Refused(400, str(error)) from None


def _peer_url(text: str) -> str:
    for pattern, problem in _URL_SYNTAX:
        if found := re.match(pattern, text):
            parts = (quote(part.encode()) for part in found.groups())
            raise GoError(f"parse {quote(text.encode())}: {problem.format(*parts)}")
    return parse_url(text)[0]


def _document(member: Member) -> dict[str, object]:
    return {
        "id": f"{member.member_id:x}",
        "name": member.name,
        "peerURLs": member.peer_urls,
        "clientURLs": member.client_urls,
    }
