"""Google's workload identity federation, which obstore lacks.

A credential file of the type `external_account` (AIP-4117) says where a CI job finds its OpenID
Connect token. The token is exchanged for an access token (RFC 8693), and that one optionally for
the token of a service account.
"""

import datetime
import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from release.repository.bucket.errors import BucketError
from services.lib.http.client import Client
from services.lib.http.errors import HttpError

_SCOPE = "https://www.googleapis.com/auth/cloud-platform"
_LIMIT = 1 << 20


def exchange(account: Mapping[str, Any]) -> tuple[str, datetime.datetime]:
    """Return an access token and its expiry time. Raises BucketError."""
    try:
        return _exchange(account, Client(redirects=False))
    except HttpError as error:
        raise BucketError(
            f"Google gave no access token: {error.message}",
            "check that the workload identity pool admits this job",
        ) from error
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise BucketError(
            f"the external account in GOOGLE_APPLICATION_CREDENTIALS cannot be used: {error!r}",
            "its credential_source must be a file or a URL that has the job's token",
        ) from error


def _exchange(account: Mapping[str, Any], client: Client) -> tuple[str, datetime.datetime]:
    form = {
        "grant_type": "urn:ietf:params:oauth:grant-type:token-exchange",
        "requested_token_type": "urn:ietf:params:oauth:token-type:access_token",
        "audience": account["audience"],
        "scope": _SCOPE,
        "subject_token_type": account["subject_token_type"],
        "subject_token": _subject_token(account["credential_source"], client),
    }
    headers = {"Content-Type": "application/x-www-form-urlencoded"}
    started = datetime.datetime.now(datetime.UTC)
    reply = json.loads(
        client.read(account["token_url"], _LIMIT, headers=headers, body=urlencode(form).encode())
    )
    if not (url := account.get("service_account_impersonation_url")):
        return reply["access_token"], started + datetime.timedelta(seconds=reply["expires_in"])
    headers = {
        "Content-Type": "application/json",
        "Authorization": f"Bearer {reply['access_token']}",
    }
    body = json.dumps({"scope": [_SCOPE]}).encode()
    reply = json.loads(client.read(url, _LIMIT, headers=headers, body=body))
    return reply["accessToken"], datetime.datetime.fromisoformat(reply["expireTime"])


def _subject_token(source: Mapping[str, Any], client: Client) -> str:
    if "environment_id" in source:  # Its URL is that of AWS's metadata service.
        raise ValueError("AWS is not supported as a source")
    if "file" in source:
        data = Path(source["file"]).read_bytes()
    else:
        data = client.read(source["url"], _LIMIT, headers=source.get("headers"))
    layout = source.get("format", {})
    if layout.get("type") == "json":
        return str(json.loads(data)[layout["subject_token_field_name"]])
    return data.decode().strip()
