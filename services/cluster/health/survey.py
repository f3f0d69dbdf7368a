"""Asks every etcd member for its state, over a connection of its own.

fleetd's usual client is of no use here: it fails over, and it refuses a member without a leader.

The survey asks the configured servers first, takes etcd's member list from a reply, and then asks
the other members at the URLs in that list.
"""

from __future__ import annotations

import asyncio
import re
import ssl
import time
from collections.abc import Iterable, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field, replace
from enum import StrEnum
from urllib.parse import urlsplit

from services.etcd.client import json_api
from services.etcd.client.errors import ResponseError
from services.etcd.client.gateway import GatewayConfig, reason
from services.etcd.client.json_api import Json, Request
from services.fleet.reachability import can_connect
from services.fleet.registry.members import usable_urls
from services.lib.http.http1 import AsyncConnection, Response
from services.lib.http.reloading_tls import ClientTls
from services.lib.machine.identity import CLIENT_PORT, PEER_PORT
from services.lib.runtime.tasks import until_first_error

_ALARM = re.compile(r"alarm:(\w+)")
_QUOTA = re.compile(rb"^etcd_server_quota_backend_bytes ([\d.e+]+)$", re.MULTILINE)
_FAILURES = (OSError, ValueError, LookupError, TypeError, ResponseError)
_DENIED = (401, 403)
"""The HTTP statuses by which etcd refuses a client."""


class State(StrEnum):
    """How a member looks from here."""

    HEALTHY = "healthy"
    """It is part of a quorum or, as a learner, follows a leader."""
    NO_QUORUM = "no-quorum"
    DOWN = "down"
    UNSTARTED = "unstarted"
    """It was added to the cluster, and has never run."""
    FOREIGN = "foreign"
    """Another member responds at its address."""
    DENIED = "denied"
    """It does not accept this client, or this client does not accept its certificate."""
    UNKNOWN = "unknown"
    """It has no URL that this client may use."""


@dataclass(frozen=True, slots=True)
class EtcdMember:
    """A member's state. The ID is in hexadecimal, as `etcdctl` prints it. Sizes are in bytes."""

    url: str = ""
    state: State = State.UNKNOWN
    detail: str = ""
    id: str = ""
    name: str = ""
    host: str = ""
    learner: bool = False
    leader: bool = False
    version: str = ""
    size: int = 0
    quota: int = 0
    alarms: tuple[str, ...] = ()
    skew: int | None = None
    """By how many seconds its clock is ahead of this machine's."""

    def to_json(self) -> Json:
        return {name: getattr(self, name) for name in self.__dataclass_fields__}

    @classmethod
    def from_json(cls, fields: Json) -> EtcdMember:
        known = {name: fields[name] for name in cls.__dataclass_fields__ if name in fields}
        state = known["state"] if known.get("state") in tuple(State) else State.UNKNOWN
        known |= {"state": State(state), "alarms": tuple(fields.get("alarms", ()))}
        return cls(**known)


@dataclass(frozen=True, slots=True)
class _Reply:
    """The result of asking one URL."""

    member: EtcdMember
    listed: list[Json] = field(default_factory=list)
    """The entries of etcd's member list, if the member has sent one."""


def alarms_in(status: Json) -> tuple[str, ...]:
    """Return the types of the alarms in a member's status, such as `NOSPACE`."""
    return tuple(sorted(set(_ALARM.findall(" ".join(status.get("errors", ()))))))


class Surveyor:
    """Remembers the last list of members, for the time when none of them responds."""

    def __init__(self, config: GatewayConfig) -> None:
        self._config = config
        self._tls = ClientTls(config.cafile, config.certfile, config.keyfile)
        self._listed: list[Json] = []
        """The entries of etcd's member list."""
        self._quotas: dict[str, int] = {}

    async def survey(self, servers: Sequence[str], fresh: bool = True) -> list[EtcdMember]:
        """Return all members that `servers` know of. Without `fresh`, a known quota is reused."""
        if fresh:
            self._quotas.clear()
        replies = await self._ask_all(servers)
        healthy_first = sorted(
            replies.values(), key=lambda reply: reply.member.state is not State.HEALTHY
        )
        self._listed = next((reply.listed for reply in healthy_first if reply.listed), self._listed)
        advertised = (url for entry in self._listed for url in self._urls(entry))
        replies |= await self._ask_all(url for url in advertised if url not in replies)
        if self._listed:
            members = [self._match(entry, replies) for entry in self._listed]
            peer_ports = [urlsplit(_peer_url(entry)).port for entry in self._listed]
        else:
            members, peer_ports = _unlisted(replies)
        members = list(await until_first_error(*map(_with_peer_port, members, peer_ports)))
        return sorted(members, key=lambda member: (member.host, member.url))

    def _urls(self, entry: Json) -> list[str]:
        """Return a list with the URL at which to ask a listed member, or an empty list."""
        if not self._config.discover_members:
            return []
        # `usable_urls` leaves out learners, which serve no writes. Here they are asked too.
        return usable_urls(entry | {"isLearner": False}, self._config.servers)[:1]

    def _match(self, entry: Json, replies: dict[str, _Reply]) -> EtcdMember:
        """Return the state of an entry of the member list.

        `at_url` is the result at the member's advertised URL, and `member` is a reply with the
        member's ID from any URL. The cases are, in order:

        1. The member responds at its advertised URL.
        2. It responds only at another URL, such as the loopback address. `detail` says so.
        3. It responds nowhere, and another member responds at its URL.
        4. It responds nowhere, and its state is the failure at its URL. Without a URL that this
           client may use, it is `UNKNOWN`, or `UNSTARTED` if the list has no client URL for it.
        """
        member_id = f"{int(entry['ID']):x}"
        urls = self._urls(entry)
        at_url = replies[urls[0]].member if urls else None
        member = next(
            (reply.member for reply in replies.values() if reply.member.id == member_id), None
        )
        if at_url and at_url.id == member_id:
            member = at_url
        elif at_url and member:
            member = replace(member, detail=f"it responds at {member.url}, but not at {at_url.url}")
        elif at_url and at_url.id:
            detail = f"the member {at_url.id} responds in its place"
            member = EtcdMember(at_url.url, State.FOREIGN, detail)
        elif not member:
            state = State.UNKNOWN if entry.get("clientURLs") else State.UNSTARTED
            member = at_url or EtcdMember(state=state)
        host = urlsplit(_peer_url(entry, default=member.url)).hostname or ""
        name = entry.get("name", "")
        learner = bool(entry.get("isLearner"))
        return replace(member, id=member_id, name=name, host=host, learner=learner)

    async def _ask_all(self, urls: Iterable[str]) -> dict[str, _Reply]:
        unique = list(dict.fromkeys(urls))
        return dict(zip(unique, await until_first_error(*map(self._ask, unique)), strict=True))

    async def _ask(self, url: str) -> _Reply:
        """Return the state of the member at a URL, with its member list if it gives one."""
        member = EtcdMember(url, State.DOWN, host=urlsplit(url).hostname or "")
        try:
            async with asyncio.timeout(self._config.request_timeout):
                streams = await json_api.connect(url, self._tls)
        except _FAILURES as error:
            return _Reply(_failed(member, error))
        session = _Session(AsyncConnection(*streams), url, self._config)
        with closing(session.connection):
            try:
                status = await session.call("maintenance/status", {})
                member = replace(_described(member, status), skew=session.skew)
            except _FAILURES as error:
                return _Reply(_failed(member, error))
            listed: list[Json] = []
            has_leader = bool(int(status.get("leader", 0)))
            # A learner is asked nothing more. It is healthy if it follows a leader.
            if member.learner:
                return _Reply(replace(member, state=State.HEALTHY) if has_leader else member)
            with suppress(*_FAILURES):
                listed = (await session.call("cluster/member/list", {}))["members"]
                # A member may still name a leader that it has lost. A linearizable request settles
                # that, because it fails without a quorum.
                if has_leader:
                    await session.call("cluster/member/list", {"linearizable": True})
                    member = replace(member, state=State.HEALTHY)
                # Only the metrics have the quota. They are read if the quota is not known yet, and
                # on every survey once the database has reached half of the quota.
                if member.size * 2 >= self._quotas.get(url, 0):
                    quota_line = _QUOTA.search((await session.send("/metrics")).body)
                    self._quotas[url] = int(float(quota_line[1])) if quota_line else 0
        return _Reply(replace(member, quota=self._quotas.get(url, 0)), listed)


class _Session:
    """The requests on one connection. They raise one of `_FAILURES`."""

    def __init__(self, connection: AsyncConnection, url: str, config: GatewayConfig) -> None:
        self.connection = connection
        self.skew: int | None = None
        self._url = url
        self._config = config
        self._token = ""

    async def call(self, path: str, request: Json) -> Json:
        """Call the JSON gateway. Log in only if that is refused, because a login needs a quorum."""
        try:
            return await self._post(path, request)
        except ResponseError:
            if not self._config.username or self._token:
                raise
        login = {"name": self._config.username, "password": self._config.password}
        self._token = (await self._post("auth/authenticate", login))["token"]
        return await self._post(path, request)

    async def _post(self, path: str, request: Json) -> Json:
        return json_api.result(await self.send(f"/v3/{path}", request))

    async def send(self, target: str, body: Json | None = None) -> Response:
        """Return the response, which has the status 200."""
        request = Request(target, body, self._token)
        sent = time.time()
        async with asyncio.timeout(self._config.request_timeout):
            response = await json_api.send_on(self.connection, self._url, request)
        self.skew = _skew(response.headers.get("date", ""), sent, time.time())
        if response.status == 200:
            return response
        with suppress(ValueError):
            json_api.result(response)  # It raises etcd's own reason.
        raise ResponseError(response.status, f"status {response.status}")


def _unlisted(replies: dict[str, _Reply]) -> tuple[list[EtcdMember], list[int | None]]:
    # No member list has ever arrived, so each configured URL stands for one member. The
    # loopback address probably repeats one of the others, and is shown only if it is alone.
    # The peer port is assumed only beside the standard client port; 0 means unknown.
    members = [reply.member for reply in replies.values()]
    members = [member for member in members if member.host != "127.0.0.1"] or members
    peer_ports: list[int | None] = [
        PEER_PORT if urlsplit(member.url).port == CLIENT_PORT else 0 for member in members
    ]
    return members, peer_ports


def _peer_url(entry: Json, default: str = "") -> str:
    """Return the first peer URL of an entry of the member list, or `default` if it has none."""
    urls: Sequence[str] = entry.get("peerURLs", ())
    return urls[0] if urls else default


def _skew(date: str, sent: float, received: float) -> int | None:
    """Return by how many seconds a server's clock is ahead, or None if its `Date` is invalid.

    The server read its clock between `sent` and `received`, so a `Date` in that range gives 0. A
    later one gives its distance from `received`, and an earlier one its negative distance from
    `sent`.
    """
    try:
        # The date looks like `Sun, 06 Nov 1994 08:49:37 GMT`.
        _, day, month, year, clock, zone = date.split()
        # This parser is loaded already, while `email.utils` would cost memory.
        theirs = ssl.cert_time_to_seconds(f"{month} {day} {clock} {year} {zone}")
    except ValueError:
        return None
    ours = min(max(theirs, sent), received)  # The closest time during the request.
    return int(theirs - ours)


def _described(member: EtcdMember, status: Json) -> EtcdMember:
    """Fill in a member from its status. It counts as `NO_QUORUM` until a later request succeeds."""
    own = int(status["header"]["member_id"])
    return replace(
        member,
        state=State.NO_QUORUM,
        id=f"{own:x}",
        learner=bool(status.get("isLearner")),
        leader=int(status.get("leader", 0)) == own,
        version=str(status.get("version", "")),
        size=int(status.get("dbSize", 0)),
        alarms=alarms_in(status),
    )


def _failed(member: EtcdMember, error: Exception) -> EtcdMember:
    """Record why a request has failed. A refusal, by HTTP or by TLS, makes the member `DENIED`."""
    text = "connection refused" if isinstance(error, ConnectionRefusedError) else reason(error)
    is_denial = isinstance(error, ResponseError) and error.status in _DENIED
    if is_denial or re.search(r"CERTIFICATE|UNKNOWN_CA|DECRYPT_ERROR", text):
        # Drop the decorations of an SSL error, as in "[SSL: CODE] reason (_ssl.c:1000)".
        return replace(member, state=State.DENIED, detail=re.sub(r"\[.*?\] | \(_ssl.*", "", text))
    return replace(member, detail=text)


async def _with_peer_port(member: EtcdMember, port: int | None) -> EtcdMember:
    """Tell a member that waits for a quorum from one that is down, by trying its peer port.

    After a start, etcd opens its client port only once it has a quorum, but its peer port at once.
    """
    if member.detail == "connection refused" and port and await can_connect(member.host, port):
        return replace(member, state=State.NO_QUORUM, detail="it has not had one since it started")
    return member
