"""The credentials in rkt's `auth.d` directories."""

from __future__ import annotations

import base64
import json
from typing import Any

from services.containers.rkt.flags import Settings, Unsupported
from services.containers.trust import names
from services.lib.errors import StrakeError
from services.lib.text import textfile

_HOSTS = {"auth": "domains", "dockerAuth": "registries"}


def authorization(settings: Settings, kind: str, host: str) -> str:
    """Return the value of the Authorization header for a host, or nothing.

    `kind` is `dockerAuth` for a registry, and `auth` for a server of ACI files.
    """
    found = ""
    for config in settings.configs:
        for path in sorted(config.glob("auth.d/*.json")):
            try:
                document = json.loads(textfile.read(path))
                if document["rktKind"] == kind and host in map(_host, document[_HOSTS[kind]]):
                    found = _header(document.get("type", "basic"), document["credentials"])
            except (ValueError, KeyError, TypeError, AttributeError):
                raise StrakeError(f"{path} is not a valid file of credentials") from None
    return found


def _host(text: str) -> str:
    return "docker.io" if text in names.HUB_ALIASES else text


def _header(kind: str, credentials: dict[str, Any]) -> str:
    if kind == "oauth":
        return f"Bearer {credentials['token']}"
    if kind != "basic":
        raise Unsupported(f"the credential type {kind}", "download the file first")
    pair = f"{credentials['user']}:{credentials['password']}"
    return f"Basic {base64.b64encode(pair.encode()).decode()}"
