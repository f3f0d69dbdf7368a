"""The relying party of OpenID Connect Core 1.0: the authorization code flow with PKCE (RFC 7636).

A login keeps no state on the server. Its `Attempt` waits in a cookie, so any replica can finish it.
The provider's keys are read at each login, and its metadata at most once a minute: the server
starts while the provider is down, and follows key rotation.
"""

from __future__ import annotations

import asyncio
import base64
import functools
import hashlib
import secrets
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple
from urllib.parse import quote, urlencode

import httpx
import jwt

from services.lib.errors import StrakeError
from services.lib.http.tls import client_context
from services.update_server.auth.roles import Grant

_ALGORITHMS = (
    *(f"{kind}{bits}" for kind in ("RS", "PS", "ES") for bits in (256, 384, 512)),
    "EdDSA",
)
_CLOCK_SKEW_SECONDS = 60
_TIMEOUT_SECONDS = 10
_METADATA_SECONDS = 60
_FAILURE_SECONDS = 2
_ENDPOINTS = ("authorization_endpoint", "token_endpoint", "jwks_uri")

Claims = Mapping[str, Any]


class LoginError(StrakeError):
    """The login was refused."""


class ProviderError(StrakeError):
    """The provider is unreachable, or its response is invalid."""


@dataclass(slots=True)
class _Discovery:
    """The last result of reading the metadata, which is reused up to the time `until`."""

    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    metadata: Claims = field(default_factory=dict)
    error: ProviderError | None = None
    until: float = 0.0


@dataclass(frozen=True, slots=True)
class Provider:
    """The settings for one provider.

    Attributes:
        roles: maps values of the roles claim to grants.
        trust_email: whether an address counts as verified if the provider does not say.
    """

    issuer: str
    client_id: str
    client_secret: str = field(default="", repr=False)
    scopes: str = "openid email profile"
    roles_claim: str = "groups"
    roles: tuple[tuple[str, Grant], ...] = ()
    trust_email: bool = False
    discovery: _Discovery = field(default_factory=_Discovery, compare=False, repr=False)


class Attempt(NamedTuple):
    """The secrets that tie a provider's response to the browser that started the login."""

    state: str
    nonce: str
    verifier: str

    @classmethod
    def new(cls) -> Attempt:
        return cls(*(secrets.token_urlsafe(32) for _ in cls._fields))


async def authorization_url(provider: Provider, attempt: Attempt, redirect_uri: str) -> str:
    """Return the provider's URL at which the user logs in. Raises ProviderError."""
    endpoint = (await _metadata(provider))["authorization_endpoint"]
    challenge = base64.urlsafe_b64encode(hashlib.sha256(attempt.verifier.encode()).digest())
    query = {
        "response_type": "code",
        "client_id": provider.client_id,
        "redirect_uri": redirect_uri,
        "scope": provider.scopes,
        "state": attempt.state,
        "nonce": attempt.nonce,
        "code_challenge": challenge.decode().rstrip("="),
        "code_challenge_method": "S256",
    }
    return f"{endpoint}{'&' if '?' in endpoint else '?'}{urlencode(query)}"


async def redeem(provider: Provider, attempt: Attempt, code: str, redirect_uri: str) -> Claims:
    """Exchange an authorization code for the user's claims. Raises LoginError, ProviderError."""
    metadata = await _metadata(provider)
    async with await _client() as client:
        form = {
            "grant_type": "authorization_code",
            "code": code,
            "redirect_uri": redirect_uri,
            "code_verifier": attempt.verifier,
        }
        credentials, basic_auth = _client_credentials(provider, metadata)
        form |= credentials
        tokens = await _json(client, "POST", metadata["token_endpoint"], data=form, auth=basic_auth)
        keys = await _json(client, "GET", metadata["jwks_uri"])
        claims = verify(str(tokens.get("id_token")), keys, metadata["issuer"], provider, attempt)
        # Some providers put only the subject in the ID token.
        incomplete = "email" not in claims or not _values(claims, provider.roles_claim)
        if incomplete and metadata.get("userinfo_endpoint"):
            bearer = {"Authorization": f"Bearer {tokens.get('access_token')}"}
            user_info = await _json(client, "GET", metadata["userinfo_endpoint"], headers=bearer)
            return _with_user_info(claims, user_info)
        return claims


def _client_credentials(
    provider: Provider, metadata: Claims
) -> tuple[dict[str, str], tuple[str, str] | None]:
    """Return the form fields, or else the login for HTTP Basic, that identify this server."""
    methods = metadata.get("token_endpoint_auth_methods_supported") or ["client_secret_basic"]
    if not provider.client_secret:
        return {"client_id": provider.client_id}, None
    if "client_secret_basic" in methods:
        return {}, (quote(provider.client_id, safe=""), quote(provider.client_secret, safe=""))
    return {"client_id": provider.client_id, "client_secret": provider.client_secret}, None


def _with_user_info(claims: Claims, user_info: Claims) -> Claims:
    if user_info.get("sub") != claims["sub"]:
        return claims
    # The user info's `email_verified` must not vouch for another address in the token.
    if "email" in claims and claims["email"] != user_info.get("email"):
        user_info = {name: value for name, value in user_info.items() if name != "email_verified"}
    return {**user_info, **claims}


def verify(token: str, keys: Claims, issuer: str, provider: Provider, attempt: Attempt) -> Claims:
    """Validate an ID token as in section 3.1.3.7, and return its claims. Raises LoginError."""
    problem = "none of the provider's keys signed it"
    try:
        key_id = jwt.get_unverified_header(token).get("kid")
        for key in jwt.PyJWKSet.from_dict(dict(keys)).keys:
            if key_id not in (None, key.key_id):
                continue
            try:
                claims: Claims = jwt.decode(
                    token,
                    key.key,
                    algorithms=_ALGORITHMS,
                    audience=provider.client_id,
                    issuer=issuer,
                    leeway=_CLOCK_SKEW_SECONDS,
                    options={"require": ["exp", "iat", "sub"]},
                )
            except (jwt.InvalidSignatureError, jwt.InvalidKeyError, TypeError):
                continue  # Another key signed it, perhaps one of another type.
            # `azp`, the authorized party, is the client to which the token was issued.
            is_for_us = claims.get("azp", provider.client_id) == provider.client_id
            if is_for_us and claims.get("nonce") == attempt.nonce:
                return claims
            problem = "it was issued for another login"
    except jwt.PyJWTError as error:
        problem = str(error)
    raise LoginError(f"the provider's ID token is invalid: {problem}", "log in again")


def identify(provider: Provider, claims: Claims) -> tuple[str, tuple[Grant, ...]]:
    """Return a user's name and grants. Raises LoginError if the user has no role."""
    if claims.get("email_verified") in (False, "false"):
        claims = {name: value for name, value in claims.items() if name != "email"}
    user = str(claims.get("email") or claims["sub"])
    verified = provider.trust_email or claims.get("email_verified") in (True, "true")
    if provider.roles_claim == "email" and not verified:
        raise LoginError(
            f"{user} has no role on this server: the provider has not verified the address",
            "if users cannot choose their addresses there, an administrator passes"
            " --oidc-trust-email",
        )
    values = _values(claims, provider.roles_claim)
    grants = tuple(dict.fromkeys(grant for value, grant in provider.roles if value in values))
    if not grants:
        found = f"has {', '.join(values)}" if values else "is missing or empty"
        raise LoginError(
            f"{user} has no role on this server: the claim {provider.roles_claim!r} {found}",
            "an administrator maps the claim's values to roles with --oidc-role VALUE=ROLE",
        )
    return user, grants


def _values(claims: Claims, path: str) -> list[str]:
    """Return the strings in a claim, given its name or a dotted path into nested claims."""
    claim: Any = claims
    names = [path] if path in claims else path.split(".")
    for name in names:
        claim = claim.get(name) if isinstance(claim, Mapping) else None
    values = claim if isinstance(claim, list | dict) else [claim]
    return [value for value in values if isinstance(value, str)]


_tls = functools.cache(client_context)


async def _client() -> httpx.AsyncClient:
    # Loading the system's CAs would stall the checks of machines.
    return httpx.AsyncClient(verify=await asyncio.to_thread(_tls), timeout=_TIMEOUT_SECONDS)


async def _metadata(provider: Provider) -> Claims:
    """Return the provider's metadata. Anyone can start a login, so the result is reused."""
    cache = provider.discovery
    async with cache.lock:
        if time.monotonic() >= cache.until:
            try:
                async with await _client() as client:
                    cache.metadata = await _discover(client, provider)
                cache.error = None
                seconds = _METADATA_SECONDS
            except ProviderError as error:
                cache.error = error
                seconds = _FAILURE_SECONDS
            cache.until = time.monotonic() + seconds
    if cache.error:
        raise ProviderError(cache.error.message, cache.error.hint)
    return cache.metadata


async def _discover(client: httpx.AsyncClient, provider: Provider) -> Claims:
    issuer = provider.issuer.rstrip("/")
    metadata = await _json(client, "GET", f"{issuer}/.well-known/openid-configuration")
    if str(metadata.get("issuer")).rstrip("/") != issuer:
        raise ProviderError(
            f"the provider at {issuer} names the issuer {metadata.get('issuer')!r}",
            "pass that URL to --oidc-issuer-url",
        )
    for name in _ENDPOINTS:
        if not isinstance(metadata.get(name), str):
            raise ProviderError(f"the metadata of {issuer} has no {name}")
    return metadata


async def _json(client: httpx.AsyncClient, method: str, url: str, **options: Any) -> Claims:
    hint = "check the provider and the server's --oidc flags; tokens still work"
    try:
        response = await client.request(method, url, **options)
    except (httpx.HTTPError, httpx.InvalidURL) as error:
        cause = str(error) or type(error).__name__
        raise ProviderError(f"cannot reach {url}: {cause}", hint) from None
    try:
        document = response.json()
    except ValueError:
        document = None
    if not isinstance(document, dict):
        raise ProviderError(f"{url} returned HTTP {response.status_code} without JSON", hint)
    if not response.is_success:
        cause = document.get("error_description") or document.get("error") or "no reason given"
        raise ProviderError(f"{url} returned HTTP {response.status_code}: {cause}", hint)
    return document
