"""The routes of /v2/members, /v2/machines, /v2/stats and /v2/auth.

As upstream, a request is checked in this order: path, method, credentials, body.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from typing import Protocol

from services.etcd.api.errors import EtcdError
from services.etcd.api.raw_text import decode_raw
from services.etcd.state.backend import Backend
from services.etcd.state.results import wait_for_callback
from services.etcd.v2.admin import auth_switch
from services.etcd.v2.admin.access import Caller
from services.etcd.v2.admin.changes import AuthChanges
from services.etcd.v2.admin.credentials import Authenticator
from services.etcd.v2.admin.documents import Struct, decode, shown
from services.etcd.v2.admin.errors import Refused, unauthorized
from services.etcd.v2.admin.members import Members, parse_member_id, read_peer_urls
from services.etcd.v2.admin.roles import Roles
from services.etcd.v2.admin.users import Users
from services.etcd.v2.responses import (
    JSON_TYPE,
    json_response,
    message_response,
    method_not_allowed,
)
from services.etcd.v2.store.service import V2Store
from services.lib.text.gotext import GoError
from services.lib.transport.http import HttpRequest, HttpResponse, text_response

log = logging.getLogger("strake.etcd.v2")

_Action = Callable[[HttpRequest, Caller], Awaitable[HttpResponse]]

_TEXT_TYPE = ("content-type", "text/plain; charset=utf-8")
_MEMBER_METHODS = ("GET", "POST", "DELETE", "PUT")
_AUTH_METHODS = ("GET", "PUT", "DELETE")


class RaftView(Protocol):
    """What the v2 API needs to know about a member's part in Raft."""

    @property
    def request_timeout(self) -> float:
        """The seconds that a proposal may take."""

    def own(self) -> object:
        """Return the document of /v2/stats/self."""

    def followers(self) -> object:
        """Return the document of /v2/stats/leader. Raises Refused unless the member leads."""


class AdminApi:
    """The handler of everything under /v2/ except keys."""

    def __init__(
        self, node: Backend, raft: RaftView, store: V2Store, authenticator: Authenticator
    ) -> None:
        self._node = node
        self._authenticator = authenticator
        self._cluster_header = ("x-etcd-cluster-id", f"{node.cluster_id:x}")
        self._members = Members(node, raft.request_timeout)
        self._changes = AuthChanges(node)
        self._accounts: dict[str, Users | Roles] = {
            "users": Users(self._changes),
            "roles": Roles(self._changes),
        }
        self._stats: dict[str, Callable[[], object]] = {
            "self": raft.own,
            "leader": raft.followers,
            "store": store.stats,
        }

    async def handle(self, request: HttpRequest) -> HttpResponse:
        """Handle a request whose path is clean. Cancelling this can leave a change half made."""
        return await _catching(request, self._route(request))

    async def _route(self, request: HttpRequest) -> HttpResponse:
        method = request.method
        match request.path.split("/")[2:]:  # the segments after /v2/
            case ["machines"]:
                if method not in ("GET", "HEAD"):
                    return method_not_allowed("GET", "HEAD")
                return HttpResponse(200, (_TEXT_TYPE,), self._members.machines().encode())
            case ["stats", name] if name in self._stats:
                if method != "GET":
                    return method_not_allowed("GET")
                return json_response(200, self._stats[name](), newline=False)
            case ["members", *_]:
                return await self._serve(request, _MEMBER_METHODS, self._member, public=True)
            case ["auth", "enable"]:
                return await self._serve(request, _AUTH_METHODS, self._switch, public=True)
            case ["auth", kind] | ["auth", kind, ""] if kind in self._accounts:
                return await self._serve(request, ("GET",), self._list)
            case ["auth", kind, _] | ["auth", kind, _, ""] if kind in self._accounts:
                return await self._serve(request, _AUTH_METHODS, self._account)
            case ["auth", kind, *_] if kind in self._accounts:
                raise Refused(400, "Invalid path")
        return text_response(404, "404 page not found")

    async def _serve(
        self, request: HttpRequest, methods: tuple[str, ...], action: _Action, public: bool = False
    ) -> HttpResponse:
        """Run `action` for an administrator. With `public`, anybody may GET."""
        if request.method not in methods:
            return method_not_allowed(*methods)
        reading = request.method == "GET"
        if reading and public:
            caller = self._authenticator.guest
        else:
            if not reading:
                # A change is checked against the newest users, roles and members.
                await wait_for_callback(self._node.consensus.read_barrier)
            caller = await self._authenticator.identify(request)
            if not caller.is_admin:
                raise unauthorized()
        response = await _catching(request, action(request, caller))
        return HttpResponse(
            response.status, (*response.headers, self._cluster_header), response.body
        )

    async def _member(self, request: HttpRequest, caller: Caller) -> HttpResponse:
        members = self._members
        name = request.path.removeprefix("/v2/members").removeprefix("/")
        if request.method == "GET":
            if name not in ("", "leader"):
                raise Refused(404, "Not found")
            return json_response(200, members.leader() if name else members.list())
        if request.method == "POST":
            return json_response(201, await members.add(await _peer_urls(request, caller)))
        if not name:
            return text_response(405, "Method Not Allowed")
        member_id = parse_member_id(name)
        if request.method == "PUT":
            await members.update(member_id, await _peer_urls(request, caller))
        else:
            await members.remove(member_id)
        return HttpResponse(204)

    async def _switch(self, request: HttpRequest, caller: Caller) -> HttpResponse:
        if request.method == "GET":
            return json_response(200, {"enabled": self._changes.auth.enabled})
        change = auth_switch.enable if request.method == "PUT" else auth_switch.disable
        await change(self._changes, caller)
        return HttpResponse(200, (JSON_TYPE,))

    async def _list(self, request: HttpRequest, caller: Caller) -> HttpResponse:
        kind = request.path.split("/")[3]  # /v2/auth/KIND
        return json_response(200, self._accounts[kind].list())

    async def _account(self, request: HttpRequest, caller: Caller) -> HttpResponse:
        kind, written = request.path.split("/")[3:5]  # /v2/auth/KIND/NAME
        accounts = self._accounts[kind]
        name = decode_raw(written.encode("utf-8", "surrogateescape"))
        if request.method == "GET":
            return json_response(200, accounts.get(name))
        if request.method == "DELETE":
            await accounts.delete(caller, name)
            return HttpResponse(200, (JSON_TYPE,))
        try:
            body = Struct(decode(await request.body.read()))
            return json_response(*await accounts.put(caller, name, body))
        except GoError:
            raise Refused(400, "Invalid JSON in request body.") from None


async def _peer_urls(request: HttpRequest, caller: Caller) -> tuple[str, ...]:
    urls = await read_peer_urls(request)
    # The client decides how long the body takes, and may have lost its role since.
    if not caller.is_admin:
        raise unauthorized()
    return urls


async def _catching(request: HttpRequest, response: Awaitable[HttpResponse]) -> HttpResponse:
    """Turn errors into responses. As upstream, only the log has the cause of an internal error."""
    try:
        return await response
    except Refused as refusal:
        return message_response(refusal.status, shown(refusal.message))
    except EtcdError as error:
        fields = {"request": f"{request.method} {request.target}", "error": error.message}
        log.warning("v2 response error", extra={"fields": fields})
        return message_response(500, "Internal Server Error")
