"""The encoding of requests to fleet's HTTP API, and the decoding of its responses."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from services.fleet.client.errors import ApiError
from services.lib.http.http1 import Response, encode_request

if TYPE_CHECKING:
    from services.fleet.unit_state import UnitState

Json = dict[str, Any]
Body = Json | list[Json] | None


def request(
    method: str, path: str, body: Body = None, headers: Mapping[str, str] | None = None
) -> bytes:
    """Encode a request for `/fleet/v1/PATH`."""
    fields = {"Host": "fleet", **(headers or {})}
    if body is not None:
        fields["Content-Type"] = "application/json"
    data = None if body is None else json.dumps(body).encode()
    return encode_request(method, f"/fleet/v1/{path}", fields, data)


def decode_state(sent: Json) -> UnitState:
    """Return the state of a unit in one of the API's objects."""
    # Dataclasses take long to import, and the commands that only print lists need none.
    from services.fleet.unit_state import UnitState

    return UnitState.from_api(sent)


def decode(data: bytes) -> Json:
    """Return the JSON object in a body, or an empty one if there is none."""
    try:
        found = json.loads(data)
    except (ValueError, RecursionError):
        return {}
    return found if isinstance(found, dict) else {}


def checked(response: Response) -> Response:
    """Return a successful response. Raises ApiError for any other."""
    if 200 <= response.status < 300:
        return response
    error = decode(response.body).get("error")
    data = response.body
    fields = error if isinstance(error, dict) else {}
    message = str(fields.get("message") or f"the server returned status {response.status}")
    if data and response.headers.get("content-type", "text/plain").startswith("text/plain"):
        message += f": {data.decode(errors='replace').strip()[:200]!r}"
    raise ApiError(message, response.status, str(fields.get("hint", "")))
