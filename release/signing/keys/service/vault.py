"""A key in the transit secrets engine of Vault or OpenBao, through their HTTP API.

The variables are those of the `vault` and `bao` commands, and for a JWT login those of GitLab.
"""

import base64
import json
import os
import ssl
import time
from collections.abc import Mapping
from dataclasses import replace
from http import HTTPStatus
from pathlib import Path
from typing import Any
from urllib.parse import urljoin

from release.signing.keys.service import identity
from release.signing.keys.service.key import KeyType, NoSuchKeyError, ServiceError, one_line
from release.signing.keys.service.uri import ServiceUri
from services.lib.http.client import Client
from services.lib.http.errors import HttpError, StatusError
from services.lib.http.tls import client_context
from services.lib.runtime.retry import Backoff
from services.lib.text.redaction import without_secrets

CREDENTIALS = ("VAULT_TOKEN", "VAULT_ID_TOKEN", "BAO_TOKEN", "BAO_ID_TOKEN")
RETRY_DELAYS_S = tuple(Backoff(1.0).delays(3))
_MAX_BYTES = 4 << 20
_REDIRECTS = (301, 302, 307, 308)


def setting(name: str) -> str:
    """Return the variable BAO_NAME or VAULT_NAME. OpenBao prefers them in this order too."""
    return (os.environ.get(f"BAO_{name}") or os.environ.get(f"VAULT_{name}") or "").strip()


class TransitKey:
    """The backend for `vault:MOUNT/NAME?version=N`.

    Without a version, the key must have only one, unless `newest` is set. Otherwise a rotation in
    Vault would silently change the key, and machines would reject its signatures.
    """

    def __init__(self, uri: ServiceUri, newest: bool = False) -> None:
        self._uri = uri
        self._newest = newest
        self._mount, _, self._name = uri.path.rpartition("/")
        self._version = uri.parameters.get("version", "")
        self._server = _Server(str(uri))

    def public_key(self) -> bytes:
        """Return the public key of the URI's version."""
        data = _field(self._server.call(f"{self._mount}/keys/{self._name}"), "data")
        versions = _field(data, "keys")
        latest = _field(data, "latest_version")
        if not isinstance(versions, dict) or not isinstance(latest, int):
            raise ServiceError(f"{self._uri} is not a key of a transit engine", "check the mount")
        if not self._version and latest > 1 and not self._newest:
            raise ServiceError(
                f"{self._uri} has {latest} versions, and the URI does not say which one signs",
                "append ?version=N, with the version that the signed metadata lists",
            )
        self._version = self._version or str(latest)
        if self._version not in versions:
            known = one_line(", ".join(versions))
            raise ServiceError(f"{self._uri}: no such version", f"the key's versions are {known}")
        return str(_field(versions[self._version], "public_key") or "").encode()

    def sign(self, digest: bytes, key_type: KeyType) -> bytes:
        """Sign a digest."""
        request = {
            "input": base64.b64encode(digest).decode(),
            "prehashed": True,
            "hash_algorithm": "sha2-256",
            "key_version": int(self._version),
        }
        if key_type is KeyType.RSA:
            request["signature_algorithm"] = "pkcs1v15"
        data = _field(self._server.call(f"{self._mount}/sign/{self._name}", request), "data")
        try:  # The signature is like vault:v1:BASE64.
            return base64.b64decode(str(_field(data, "signature")).rpartition(":")[2])
        except ValueError as error:
            raise ServiceError(f"{self._uri}: the response contains no signature") from error

    def create(self, key_type: KeyType) -> None:
        """Create the key. It cannot be exported, and does not rotate by itself."""
        self._server.call(f"{self._mount}/keys/{self._name}", {"type": key_type.value})

    def pinned(self) -> ServiceUri:
        """Return the URI with the version."""
        return replace(self._uri, parameters={"version": self._version})


class _Server:
    """The server that the environment names. `key` begins each error message."""

    def __init__(self, key: str) -> None:
        self._key = key
        self._url = setting("ADDR").rstrip("/")
        if not self._url:
            hint = "set VAULT_ADDR or BAO_ADDR, as in https://vault.example.org:8200"
            raise ServiceError(f"{key}: the server's URL is not set", hint)
        self._client = Client(tls=self._tls, redirects=False)
        self._role = setting("AUTH_ROLE")  # If it is set, a JWT login provides the token.
        self._token = ""

    def call(self, path: str, body: Mapping[str, object] | None = None) -> Any:
        """Send a request with a token, and return the response's JSON."""
        had_token = bool(self._token)
        self._token = self._token or self._log_in()
        try:
            return self._request(path, body, self._token)
        except StatusError as error:
            if error.status == HTTPStatus.FORBIDDEN and had_token and self._role:
                self._token = ""  # A build can outlast the token.
                return self.call(path, body)
            raise self._refusal(error, path, is_read=body is None) from error

    def _refusal(self, error: StatusError, path: str, is_read: bool) -> ServiceError:
        reasons = _reasons(error)
        # A missing key gives 404 without a message. A missing mount gives 404 with one.
        if error.status == HTTPStatus.NOT_FOUND and is_read and not reasons:
            return NoSuchKeyError(f"{self._key}: no such key at {without_secrets(self._url)}")
        hints: dict[int, str] = {
            HTTPStatus.FORBIDDEN: "the token must be valid, and have the capability "
            f"{'read' if is_read else 'update'} on {path}",
            HTTPStatus.NOT_FOUND: "check the mount; vault secrets enable transit creates one",
        }
        return ServiceError(f"{self._key}: {reasons or error}", hints.get(error.status, ""))

    def _log_in(self) -> str:
        if not self._role:
            return setting("TOKEN") or self._saved_token()
        jwt = setting("ID_TOKEN") or identity.github_token(setting("AUDIENCE") or self._url)
        if not jwt:
            raise ServiceError(
                f"{self._key}: there is no JWT to log in with as the role {self._role}",
                "set VAULT_ID_TOKEN, or give the GitHub job the permission id-token: write",
            )
        path = f"auth/{setting('AUTH_PATH').strip('/') or 'jwt'}/login"
        try:
            response = self._request(path, {"role": self._role, "jwt": jwt}, token="")
        except StatusError as error:
            raise ServiceError(
                f"{self._key}: cannot log in as the role {self._role}: {_reasons(error) or error}",
                "check VAULT_AUTH_PATH, and the role's bound audiences and claims",
            ) from error
        token = _field(_field(response, "auth"), "client_token")
        if not isinstance(token, str):
            raise ServiceError(f"{self._key}: the login as the role {self._role} gave no token")
        return token

    def _saved_token(self) -> str:
        try:
            return (Path.home() / ".vault-token").read_text("ascii").strip()
        except (OSError, RuntimeError, ValueError) as error:
            hint = "run vault login, or set VAULT_TOKEN, or VAULT_AUTH_ROLE in a CI job"
            raise ServiceError(f"{self._key}: there is no token", hint) from error

    def _request(self, path: str, body: Mapping[str, object] | None, token: str) -> Any:
        """Send a request, and repeat it while the server is busy. Raises StatusError too."""
        delays = list(RETRY_DELAYS_S)
        while True:
            try:
                return self._send_to_active_node(f"{self._url}/v1/{path}", body, token)
            except HttpError as error:
                # 412 is from a replica that has not yet seen the login or the new key.
                is_lagging = isinstance(error, StatusError) and error.status == 412
                if (error.transient or is_lagging) and delays:
                    time.sleep(delays.pop(0))
                elif isinstance(error, StatusError):
                    raise
                else:
                    raise ServiceError(f"{self._key}: {error}", _hint(error)) from error
            except ValueError as error:
                message = f"{self._key}: {without_secrets(self._url)} does not respond with JSON"
                raise ServiceError(message, "check VAULT_ADDR") from error

    def _send_to_active_node(self, url: str, body: Mapping[str, object] | None, token: str) -> Any:
        """Follow a standby's redirect with the token, as Vault's client does: once, and in TLS."""
        try:
            return self._send(url, body, token)
        except StatusError as error:
            if error.status not in _REDIRECTS or not error.headers.get("Location"):
                raise
            active = urljoin(url, error.headers["Location"])
        if url.lower().startswith("https:") and not active.lower().startswith("https:"):
            reason = f"it redirects to {without_secrets(active)}, which is not HTTPS"
            raise HttpError(url, reason, "correct the active node's api_addr")
        return self._send(active, body, token)

    def _send(self, url: str, body: Mapping[str, object] | None, token: str) -> Any:
        headers = {"Content-Type": "application/json", "X-Vault-Request": "true"}
        if namespace := setting("NAMESPACE"):
            headers["X-Vault-Namespace"] = namespace
        with self._client.open(
            url,
            headers=headers,
            secret_headers={"X-Vault-Token": token} if token else {},
            body=None if body is None else json.dumps(body).encode(),
        ) as response:
            return json.loads(response.read_all(_MAX_BYTES) or b"{}")

    def _tls(self) -> ssl.SSLContext:
        try:
            return client_context(
                ca_file=setting("CACERT"),
                ca_directory=setting("CAPATH"),
                cert_file=setting("CLIENT_CERT"),
                key_file=setting("CLIENT_KEY"),
            )
        except OSError as error:
            raise ServiceError(
                f"{self._key}: cannot load the TLS files: {one_line(error)}",
                "VAULT_CACERT, VAULT_CLIENT_CERT and VAULT_CLIENT_KEY must be absolute paths",
            ) from error


def _hint(error: HttpError) -> str:
    if isinstance(error.__cause__, ssl.SSLCertVerificationError):
        return f"{error.hint}; VAULT_CACERT names a private CA's file"
    return error.hint


def _field(document: object, name: str) -> Any:
    return document.get(name) if isinstance(document, dict) else None


def _reasons(error: StatusError) -> str:
    try:
        return one_line("; ".join(json.loads(error.body)["errors"]))
    except ValueError, LookupError, TypeError:
        return ""
