"""Pass the caller's registry login to a host that cannot pull an image without it.

The login is read from the files of `docker login` and `podman login`; see containers-auth.json(5).
"""

from __future__ import annotations

import json
import os
import pwd
import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

from services.containers.api.errors import Invalid, NotFound
from services.containers.api.messages import Response
from services.containers.model.names import registry_path


def retried(send: Callable[[dict[str, str]], Response], image: Callable[[], str]) -> Response:
    """Send a request, and if its pull is refused, send it again with the field `Login`.

    So a login goes only to a host that needs it. `send` gets the fields to add to the body.
    """
    try:
        return send({})
    except NotFound as error:
        login = find(image()) if "cannot be pulled" in error.message else ""
        if not login:
            raise
        try:
            return send({"Login": login})
        except Invalid as second:
            if "unknown field" in second.message:  # A host on base 2027-01-04 takes no login.
                raise error from None
            raise second from None


def find(image: str) -> str:
    """Return `USER:PASSWORD` in base64 for an image's registry, or "" if there is no login."""
    name = registry_path(image)
    for path in _files():
        with suppress(OSError, ValueError, LookupError, TypeError, AttributeError):
            entries = json.loads(path.read_bytes())["auths"].items()
            logins = {_scope(key): entry["auth"] for key, entry in entries if entry.get("auth")}
            if scopes := [scope for scope in logins if f"{name}/".startswith(f"{scope}/")]:
                return str(logins[max(scopes, key=len)])
    return ""


def _scope(key: str) -> str:
    """Return a registry, or a namespace in it. Docker's key for its hub is a URL."""
    scope = re.sub(r"^https?://([^/]*).*", r"\1", key)
    return "docker.io" if scope in ("index.docker.io", "registry-1.docker.io") else scope


def _files() -> Iterator[Path]:
    if path := os.environ.get("REGISTRY_AUTH_FILE"):
        yield Path(path)
    if runtime := os.environ.get("XDG_RUNTIME_DIR"):
        yield Path(runtime, "containers/auth.json")
    home = os.path.expanduser("~")
    yield Path(home, ".config/containers/auth.json")
    yield Path(os.environ.get("DOCKER_CONFIG") or f"{home}/.docker", "config.json")
    with suppress(KeyError):
        yield Path(pwd.getpwnam(os.environ["SUDO_USER"]).pw_dir, ".docker/config.json")
