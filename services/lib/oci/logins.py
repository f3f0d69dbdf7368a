"""The login for a registry, as containers-auth.json(5) and Docker's credential helpers give it."""

from __future__ import annotations

import base64
import json
import os
import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from services.lib import proc
from services.lib.errors import StrakeError
from services.lib.oci import endpoints
from services.lib.oci.endpoints import Places
from services.lib.oci.reference import OciError, Reference
from services.lib.text import textfile

TOKEN_USER = "<token>"
"""The user name that marks the password as an OAuth 2 refresh token."""

_AUTH_FILES = "containers-auth.json"
"""The name that stands for the files in the list `credential-helpers`."""
_DOCKER_HUB = ("docker.io", "index.docker.io", "registry-1.docker.io")
_HELPER_TIMEOUT_S = 60


@dataclass(frozen=True, slots=True)
class Login:
    """A user name and password. `origin` says where they were found, for error messages."""

    user: str
    password: str = field(repr=False)
    origin: str


def find(wanted: Reference, places: Places) -> Login | None:
    """Return the first login that podman would use for a repository.

    Raises:
        OciError: a file is malformed, or a credential helper failed.
    """
    helpers = [_AUTH_FILES]
    for _, document in endpoints.settings(places):
        helpers = document.get("credential-helpers") or helpers
    for helper in helpers:
        found = (
            _from_files(wanted, places)
            if helper == _AUTH_FILES
            else _from_helper(helper, wanted.host, places)
        )
        if found:
            return found
    return None


def _from_files(wanted: Reference, places: Places) -> Login | None:
    for path in _files(places):
        text = textfile.read(path, OciError)
        try:
            found = _from_document(json.loads(text.strip() or "{}"), wanted, str(path), places)
        except (ValueError, TypeError, AttributeError) as error:
            raise OciError(
                f"{path} is not a valid auth.json",
                "remove it, and log in again",
                command=f"podman login --authfile {path} {wanted.host}",
            ) from error
        if found:
            return found
    return None


def _files(places: Places) -> Iterator[Path]:
    variables = places.environment
    uid = os.getuid()
    if named := places.auth_file or variables.get("REGISTRY_AUTH_FILE"):
        yield Path(named)
        return
    candidates = (
        Path(
            variables.get("XDG_RUNTIME_DIR") or places.run / f"user/{uid}", "containers/auth.json"
        ),
        places.run / f"containers/{uid}/auth.json",
        places.user_config / "auth.json",
        Path(variables.get("DOCKER_CONFIG") or places.home / ".docker", "config.json"),
        places.etc / "containers/auth.json",
        places.etc / "ostree/auth.json",
    )
    yield from (path for path in candidates if os.access(path, os.R_OK))


def _from_document(document: Any, wanted: Reference, origin: str, places: Places) -> Login | None:
    if helper := (document.get("credHelpers") or {}).get(wanted.host):
        return _from_helper(helper, wanted.host, places)
    auths = document.get("auths") or {}
    keys = {_normalized(key): key for key in auths}
    name = _normalized(wanted.repository)
    while name and name not in keys:  # The most specific key wins: host/a/b, host/a, then host.
        name = name.rpartition("/")[0]
    if not name:
        return None
    entry = auths[keys[name]]
    if entry.get("identitytoken"):
        return Login(TOKEN_USER, str(entry["identitytoken"]), origin)
    if entry.get("auth"):
        user, password = base64.b64decode(entry["auth"]).decode().split(":", 1)
        return Login(user, password.rstrip("\0\n"), origin)
    if entry.get("username"):
        return Login(str(entry["username"]), str(entry.get("password", "")), origin)
    # Docker leaves the entry empty if the login is with its default helper.
    store = document.get("credsStore")
    return _from_helper(store, keys[name], places) if store else None


def _normalized(key: str) -> str:
    """Reduce a key that is a URL, as older clients write it, to its host."""
    if "://" in key:
        key = key.partition("://")[2].partition("/")[0]
    host, slash, path = key.rstrip("/").partition("/")
    return f"{_DOCKER_HUB[0] if host in _DOCKER_HUB else host.lower()}{slash}{path}"


def _from_helper(name: str, server: str, places: Places) -> Login | None:
    program = f"docker-credential-{name}"
    try:
        if not re.fullmatch(r"[\w.-]+", program):
            raise ValueError("that is not the name of a program")
        done = proc.run(
            [program, "get"],
            base=places.environment,
            stdin=server.encode(),
            timeout=_HELPER_TIMEOUT_S,
            check=False,
        )
        if done.returncode and "credentials not found" in done.text:
            return None
        if done.returncode:
            raise ValueError(f"exit status {done.returncode}")
        fields = json.loads(done.text)
        return Login(str(fields["Username"]), str(fields["Secret"]), program)
    except (StrakeError, ValueError, KeyError, TypeError) as error:
        raise OciError(
            f"{program} gave no login for {server}: {error}",
            "check the credential helper, or remove it from the settings",
        ) from error
