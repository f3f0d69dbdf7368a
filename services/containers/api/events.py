"""The form in which gear's own client receives a response: one JSON object per line.

    {"Progress": "Pulling nginx", "Line": 0}      any number of these
    {"Status": 200, "Data": ..., "Text": ...}     the result, or
    {"Status": 404, "Message": "..."}             the failure

A result with `"Stream": MEDIA_TYPE` continues with `{"Bytes": N}` lines, each followed by N raw
bytes, and ends with a second result. In this way an error can follow any amount of output.
"""

from __future__ import annotations

import json
from typing import Any

from services.containers.api import errors
from services.containers.api.messages import Response
from services.lib.errors import StrakeError

MEDIA_TYPE = "application/vnd.gear.events"

Event = dict[str, Any]


def encode(event: Event) -> bytes:
    return f"{json.dumps(event)}\n".encode()


def from_response(response: Response) -> Event:
    fields = {
        "Data": response.data,
        "Text": response.text,
        "PreferText": response.prefer_text or None,
        "Headers": dict(response.headers) or None,
        "Stream": response.content_type if response.stream else None,
    }
    return {"Status": 200} | {name: value for name, value in fields.items() if value is not None}


def from_error(error: StrakeError) -> Event:
    return {"Status": errors.status_of(error), **errors.to_json(error)}


def to_response(result: Event) -> Response:
    """Return the response of a result, without its stream. Raises the ApiError of a failure."""
    if result["Status"] >= 400:
        raise errors.from_json(result["Status"], result)
    return Response(
        result.get("Data"),
        result.get("Text"),
        result.get("PreferText", False),
        result.get("Headers", {}),
        content_type=result.get("Stream", "text/plain"),
    )
