"""A client for one repository of a registry, after the OCI distribution specification.

It logs in when the registry asks, with basic authentication or Docker's token protocol. A login or
a token goes to the registry and to its token service only, and never to the store that a blob is
redirected to.

If the registry answers TLS with plain HTTP, the client continues anonymously in plain HTTP: TUF
protects the content. A login is sent unencrypted only with the owner's consent, or on loopback.
"""

from __future__ import annotations

import http.client
import ipaddress
import json
import re
import ssl
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from functools import cached_property, partial
from http import HTTPStatus
from typing import Any
from urllib.parse import urlencode, urlsplit

from services.lib.http.client import Body, Client, is_same_server
from services.lib.http.errors import HttpError, StatusError
from services.lib.http.http1 import basic
from services.lib.http.pacing import Progress
from services.lib.http.route import Response
from services.lib.oci import artifact, challenge, endpoints, logins
from services.lib.oci.endpoints import Endpoint, Places
from services.lib.text.controls import excerpt

_ACCEPT = {"Accept": f"{artifact.INDEX},{artifact.MANIFEST}"}
"""Without this header, a registry says that the manifest does not exist."""
_API_HOSTS = {"docker.io": "registry-1.docker.io"}
_NOT_TLS = frozenset({"WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE", "UNKNOWN_PROTOCOL"})
"""OpenSSL's reasons for a failed handshake with a server that speaks plain HTTP."""
_MAX_TOKEN_BYTES = 1 << 20
_TOKEN = re.compile(r"[!-~]+")
_REFUSED = (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN)


class Registry:
    """The requests to a repository. Paths are relative to `/v2/NAME/`.

    Args:
        login: takes precedence over podman's logins.
        push: whether tokens must allow writing.
    """

    def __init__(
        self,
        endpoint: Endpoint,
        client: Client,
        places: Places,
        login: logins.Login | None = None,
        *,
        push: bool = False,
    ) -> None:
        self.reference = endpoint.reference
        self._endpoint = endpoint
        self._client = client.with_tls(partial(endpoints.tls_context, endpoint, places))
        self._places = places
        self._given_login = login
        self._scope = f"repository:{self.reference.name}:{'pull,push' if push else 'pull'}"
        self._host = _API_HOSTS.get(self.reference.host, self.reference.host)
        self._scheme = "http" if self.reference.plain else "https"
        self._scheme_is_known = self.reference.plain
        self._authorization = ""
        self._login_withheld = False
        self._stores: dict[str, str] = {}
        """The URL on another server to which each blob's path was last redirected."""

    @contextmanager
    def open(
        self, path: str, *, headers: Mapping[str, str], progress: Progress
    ) -> Iterator[Response]:
        """Yield a manifest or a blob. Further ranges of a blob go straight to its store."""
        with ExitStack() as stack:
            response = None
            if store := self._stores.pop(path, ""):
                with suppress(HttpError):  # its signed URL may have expired
                    response = stack.enter_context(
                        self._client.open(store, headers=headers, progress=progress)
                    )
            response = response or stack.enter_context(self.send("GET", path, progress, headers))
            if path.startswith("blobs/") and not self._is_own(response.url):
                self._stores[path] = response.url
            yield response

    @contextmanager
    def send(
        self,
        method: str,
        path: str,
        progress: Progress | None,
        headers: Mapping[str, str] | None = None,
        body: bytes | Body | None = None,
    ) -> Iterator[Response]:
        """Yield a successful response. `path` may also be a URL that the registry has named.

        Raises:
            HttpError: the request failed.
            OciError: podman's settings are not valid.
        """
        fields = {**(_ACCEPT if path.startswith("manifests/") else {}), **(headers or {})}
        logged_in = False
        with ExitStack() as stack:
            while True:
                url = self._url(path)
                authorization = _header(self._authorization if self._is_own(url) else "")
                try:
                    response = stack.enter_context(
                        self._client.open(
                            url,
                            method=method,
                            headers=fields | authorization,
                            body=body,
                            progress=progress,
                        )
                    )
                    break
                except StatusError as error:
                    self._scheme_is_known = True
                    if logged_in or not self._answer_challenge(error, progress):
                        raise self._described(error) from None
                    logged_in = True
                except HttpError as error:
                    if not self._fall_back_to_http(error):
                        raise self._with_certificate_hint(error) from error.__cause__
            self._scheme_is_known = True
            yield response

    def digest(self, tag: str) -> str | None:
        """Return the SHA-256 of what a tag names, without a request that counts as a pull.

        Returns:
            None if there is no such tag, and "" if the registry does not tell.

        Raises:
            HttpError, OciError: as `send` does.
        """
        try:
            with self.send("HEAD", f"manifests/{tag}", None) as response:
                digest = response.getheader("Docker-Content-Digest") or ""
        except StatusError as error:
            if error.status == HTTPStatus.NOT_FOUND:
                return None
            raise
        return digest.removeprefix("sha256:") if digest.startswith("sha256:") else ""

    @property
    def _base(self) -> str:
        return f"{self._scheme}://{self._host}"

    def _url(self, path: str) -> str:
        return path if "://" in path else f"{self._base}/v2/{self.reference.name}/{path}"

    def _is_own(self, url: str) -> bool:
        return is_same_server(self._base, url)

    def _fall_back_to_http(self, error: HttpError) -> bool:
        """Switch to plain HTTP after a failed request, if that is allowed. Return whether it was.

        It is allowed only until the registry has first responded, and only if the server does not
        speak TLS or is marked as insecure.
        """
        cause = error.__cause__
        not_tls = isinstance(cause, ssl.SSLError) and getattr(cause, "reason", "") in _NOT_TLS
        if self._scheme_is_known or not (not_tls or self._endpoint.insecure):
            return False
        self._scheme = "http"
        self._scheme_is_known = True
        return True

    @cached_property
    def _login(self) -> logins.Login | None:
        return self._given_login or logins.find(self.reference, self._places)

    def _login_for(self, url: str) -> logins.Login | None:
        """Return the login, unless `url` or the registry that named it is reached unencrypted.

        The owner allows even that with an `oci+http://` URL, or by marking the registry insecure.
        """
        has_consent = self.reference.plain or self._endpoint.insecure
        safe = has_consent or all(map(_is_private, (url, self._base)))
        self._login_withheld = self._login is not None and not safe
        return self._login if safe else None

    def _answer_challenge(self, error: StatusError, progress: Progress | None) -> bool:
        """Log in if the error is the registry's own request for that. Return whether it did."""
        is_challenge = error.status == HTTPStatus.UNAUTHORIZED and self._is_own(error.url)
        return is_challenge and self._log_in(error.headers, progress)

    def _log_in(self, headers: http.client.HTTPMessage, progress: Progress | None) -> bool:
        """Answer a challenge. Return False if there is nothing to answer it with."""
        schemes = challenge.parse(headers.get_all("WWW-Authenticate", []))
        if schemes.get("bearer", {}).get("realm"):
            self._authorization = f"Bearer {self._token(schemes['bearer'], progress)}"
            return True
        login = self._login_for(self._base) if "basic" in schemes else None
        if login:
            self._authorization = basic((login.user, login.password))
        return login is not None

    def _token(self, parameters: Mapping[str, str], progress: Progress | None) -> str:
        realm = parameters["realm"]
        login = self._login_for(realm)
        fields = [("service", parameters["service"])] if parameters.get("service") else []
        scopes = dict.fromkeys((self._scope, *parameters.get("scope", "").split()))
        fields += [("scope", scope) for scope in scopes]
        if login and login.user == logins.TOKEN_USER:
            fields += [("grant_type", "refresh_token"), ("refresh_token", login.password)]
            form = urlencode([*fields, ("client_id", "update-engine")]).encode()
            url = realm
            headers = {"Content-Type": "application/x-www-form-urlencoded"}
        else:
            url = f"{realm}{'&' if '?' in realm else '?'}{urlencode(fields)}"
            form = None
            headers = _header(basic((login.user, login.password)) if login else "")
        try:
            with self._client.open(url, headers=headers, body=form, progress=progress) as response:
                document = _json_object(response.read_all(_MAX_TOKEN_BYTES))
        except StatusError as error:
            raise self._described(error) from None
        token = document.get("token") or document.get("access_token")
        if not isinstance(token, str) or not _TOKEN.fullmatch(token):
            raise HttpError(
                excerpt(realm),
                "the token service gave no token",
                "a proxy or a login page may be in the way",
            )
        return token

    def _described(self, error: StatusError) -> StatusError:
        """Add the registry's own explanation to an error, and a hint about logins."""
        with suppress(LookupError, TypeError):
            said = _json_object(error.body)["errors"][0]["message"]
            error.message += f" ({excerpt(str(said))})"
            error.args = (error.message,)
        if error.status not in _REFUSED:
            return error
        host = self.reference.host
        login = self._login
        if self._login_withheld:
            error.hint = (
                f"{host} does not use TLS, so the login was not sent; to allow that, write the"
                " URL with oci+http://, or mark the registry as insecure in registries.conf"
            )
        elif login:
            error.hint = (
                f"the login from {login.origin} is wrong, or has no access to the repository"
            )
        else:
            error.hint = (
                f"the repository needs a login, or does not exist; run `podman login {host}`"
                " (on a machine: with sudo, and with --authfile /etc/containers/auth.json)"
            )
        return error

    def _with_certificate_hint(self, error: HttpError) -> HttpError:
        if "certificate authority is unknown" in error.hint:
            error.hint = (
                "the certificate authority is unknown; to trust it for this registry, save its"
                f" certificate as /etc/containers/certs.d/{self.reference.host}/ca.crt"
            )
        return error


def _header(authorization: str) -> dict[str, str]:
    return {"Authorization": authorization} if authorization else {}


def _is_private(url: str) -> bool:
    """Return whether nothing on the network can read a request to `url`."""
    with suppress(ValueError):
        parts = urlsplit(url)
        host = parts.hostname or ""
        return (
            parts.scheme == "https" or host == "localhost" or ipaddress.ip_address(host).is_loopback
        )
    return False


def _json_object(data: bytes) -> dict[str, Any]:
    with suppress(ValueError, RecursionError):
        if isinstance(document := json.loads(data), dict):
            return document
    return {}
