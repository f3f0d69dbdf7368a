"""Blocking calls to the members' API, for the routes below `cluster/`.

A member with an older release, or a cluster that is not secure, may lack such a route. The error
then gets a hint that says so.
"""

from __future__ import annotations

from contextlib import AbstractContextManager

from services.fleet.client.api import Client, Json
from services.fleet.client.endpoint import connect
from services.fleet.client.errors import ApiError
from services.fleet.client.options import Options
from services.lib.machine.identity import API_PORT, Identity, member_url

_TIMEOUT_S = 5.0
_WAIT_S = 60.0


def other_members(own: Identity) -> AbstractContextManager[Client]:
    """Connect to another member than this machine, with this machine's certificate."""
    urls = (member_url(host, API_PORT) for host in own.members if host != own.address)
    paths = own.paths
    return connect(
        Options(
            ",".join(urls),
            cert_file=str(paths.certificate),
            key_file=str(paths.key),
            ca_file=str(paths.ca),
            request_timeout=_TIMEOUT_S,
        )
    )


def call(client: Client, method: str, path: str, body: Json | None = None) -> Json:
    """Call a route below `cluster/`. Raises ApiError."""
    try:
        return client.call(method, f"cluster/{path}", body, wait=_WAIT_S)
    except ApiError as error:
        raise explained(error) from None


def explained(error: ApiError) -> ApiError:
    """Return a clearer error if the server lacks the route, and otherwise `error` itself.

    A 404 or 405 without a hint is taken for a missing route.
    """
    if error.code not in (404, 405) or error.hint:
        return error
    hint = "it needs a secure cluster from `cluster init`, with this release on all members"
    return ApiError("The cluster does not know this request", error.code, hint)
