"""The OpenID Connect token with which a job of GitHub Actions proves who it is."""

import json
import os
from urllib.parse import quote

from release.signing.keys.service.key import ServiceError
from services.lib.http.client import Client
from services.lib.http.errors import HttpError

_URL = "ACTIONS_ID_TOKEN_REQUEST_URL"
_TOKEN = "ACTIONS_ID_TOKEN_REQUEST_TOKEN"
GITHUB_VARIABLES = (_URL, _TOKEN)
_MAX_BYTES = 1 << 16


def github_token(audience: str) -> str | None:
    """Request a token, which lasts minutes. Return None unless the job is allowed to have one.

    Raises:
        ServiceError: the request failed.
    """
    url = os.environ.get(_URL)
    bearer = os.environ.get(_TOKEN)
    if not url or not bearer:
        return None
    url += f"{'&' if '?' in url else '?'}audience={quote(audience, safe='')}"
    try:
        body = Client().read(url, _MAX_BYTES, headers={"Authorization": f"Bearer {bearer}"})
        return str(json.loads(body)["value"])
    except HttpError as error:
        raise ServiceError(f"cannot get the job's identity token: {error}", error.hint) from error
    except (ValueError, LookupError, TypeError) as error:
        raise ServiceError("GitHub's response contains no identity token") from error
