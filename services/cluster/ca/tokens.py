"""The routes that create, list and revoke join tokens."""

from __future__ import annotations

import time

from services.cluster.ca import admission, records, rotation, token, wire
from services.cluster.ca.member import Member
from services.cluster.ca.records import JoinToken
from services.fleet.api.routes import Json, Request, RequestError, no_content, reply
from services.fleet.unit.metadata import check as check_metadata
from services.lib.transport.http import HttpResponse

DEFAULT_TTL_S = 86400
_KEEP_EXPIRED_S = 7 * 86400
"""For this long, an expired token is listed, and a machine is told that it has expired."""


async def create(member: Member, request: Request) -> HttpResponse:
    """Create a join token.

    This also deletes the tokens that expired over `_KEEP_EXPIRED_S` ago.

    In the request, `ttl` is the token's lifetime in seconds, and `uses` is the number of machines
    that may join with it. For both, 0 means no limit. `network` in the response says whether the
    cluster has a container network.
    """
    fields = request.json()
    now = time.time()
    ttl = wire.count(fields, "ttl", DEFAULT_TTL_S)
    limit = wire.count(fields, "uses", 0)
    metadata = _metadata(fields)
    network = await admission.has_network(member)
    # `attempts` reads the records again for each try. The token names the CA and the members, so
    # the commit fails if `TRUST`, the record of those, has changed since it was read.
    async for state in member.attempts():
        rotation.require_none(state)  # No token is made while the CA is being rotated.
        new = token.generate(state.trust.issuer, state.trust.members)
        expires = now + ttl if ttl else 0.0
        stored = JoinToken(new.hash, created=now, expires=expires, metadata=metadata, limit=limit)
        values = {records.TOKENS + new.id: stored}
        if await records.commit(member.store, state.change(values, records.TRUST)):
            break
    await member.store.commit(
        [
            state.change({records.TOKENS + token_id: None})
            for token_id, old in state.tokens.items()
            if 0 < old.expires < now - _KEEP_EXPIRED_S
        ]
    )
    return reply({**_describe(new.id, stored, now), "token": new.encode(), "network": network}, 201)


async def list_all(member: Member, _request: Request) -> HttpResponse:
    """List the join tokens."""
    tokens = (await records.read(member.store)).tokens
    now = time.time()
    ordered = sorted(tokens, key=lambda token_id: tokens[token_id].created)
    return reply({"tokens": [_describe(token_id, tokens[token_id], now) for token_id in ordered]})


async def revoke(member: Member, request: Request) -> HttpResponse:
    """Revoke a join token."""
    key = records.TOKENS + request.name
    async for state in member.attempts(key):
        if not state.has(key):
            raise RequestError(404, "no token has this ID", "see `fleetctl token list`")
        if await records.commit(member.store, state.change({key: None})):
            break
    return no_content()


def _describe(token_id: str, stored: JoinToken, now: float) -> Json:
    return {
        "id": token_id,
        "state": stored.problem(now) or "valid",
        "created": wire.timestamp(stored.created),
        "expires": wire.timestamp(stored.expires),
        "uses": stored.limit or None,
        "used": stored.used,
        "metadata": stored.metadata,
    }


def _metadata(fields: Json) -> dict[str, str]:
    metadata = fields.get("metadata", {})
    if not isinstance(metadata, dict):
        raise RequestError(400, "metadata must be an object")
    for key, value in metadata.items():
        try:
            # A value that is not a string is checked as an empty one, which is refused.
            check_metadata(key, value if isinstance(value, str) else "")
        except ValueError as error:
            raise RequestError(400, str(error)) from None
    return metadata
