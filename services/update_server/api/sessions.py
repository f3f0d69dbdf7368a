"""Logging in from a browser, with a token or through OpenID Connect."""

from __future__ import annotations

import html
import secrets
from urllib.parse import urlsplit

import sqlalchemy as sa
from fastapi import Request, Response
from fastapi.responses import HTMLResponse, RedirectResponse
from pydantic import BaseModel

from services.lib.errors import StrakeError
from services.update_server.api import routing
from services.update_server.api.access import (
    SESSION_COOKIE,
    Access,
    Authenticated,
    access_for,
    server_of,
    settings_of,
)
from services.update_server.auth import oidc, tokens
from services.update_server.auth.roles import Caller, Grant, UnauthenticatedError
from services.update_server.errors import NotFoundError
from services.update_server.store import schema

_ATTEMPT_COOKIE = "update_login"
_ATTEMPT_SECONDS = 900

router = routing.router("sessions")


class LoginOptions(BaseModel):
    """If `oidc` is true, a browser can log in at `/auth/login`."""

    oidc: bool


class Identity(BaseModel):
    """The caller. `grants` has the same content as `roles`, in parsed form."""

    user: str
    roles: list[str]
    grants: list[Grant]
    expires_at: float | None


@router.get("/login-options")
async def get_login_options(request: Request) -> LoginOptions:
    """Show how users can log in. This needs no token."""
    return LoginOptions(oidc=settings_of(request).oidc is not None)


@router.get("/whoami")
async def whoami(access: Authenticated) -> Identity:
    """Show the caller's name and roles."""
    caller = access.caller
    return Identity(
        user=caller.user,
        roles=[str(grant) for grant in caller.grants],
        grants=list(caller.grants),
        expires_at=caller.expires_at,
    )


@router.post("/session")
async def log_in(access: Authenticated, request: Request, response: Response) -> Identity:
    """Exchange the bearer token for a session cookie, which lasts 12 hours."""
    if not tokens.presented(request.headers.get("Authorization")):
        raise UnauthenticatedError("a session cannot be renewed", "log in again")
    await _open_session(access, request, response, method="token")
    return await whoami(access)


@router.delete("/session", status_code=204)
async def log_out(access: Authenticated, request: Request, response: Response) -> None:
    """End the browser's session."""
    async with access.db.write() as conn:
        session = {"id": access.caller.token_id, "kind": "session"}
        await conn.execute(sa.delete(schema.tokens).filter_by(**session))
    _set_cookie(request, response, SESSION_COOKIE, "", seconds=0)


async def start_login(request: Request) -> Response:
    """Send the browser to the provider."""
    attempt = oidc.Attempt.new()
    try:
        url = await oidc.authorization_url(_provider(request), attempt, _callback_url(request))
    except StrakeError as error:
        return _failure_page(error)
    response = RedirectResponse(url, 303, {"Cache-Control": "no-store"})
    _set_cookie(request, response, _ATTEMPT_COOKIE, ".".join(attempt), _ATTEMPT_SECONDS)
    return response


async def finish_login(request: Request) -> Response:
    """Open a session for a browser that returns from the provider."""
    response: Response = RedirectResponse("../", 303, {"Cache-Control": "no-store"})
    try:
        provider = _provider(request)
        query = request.query_params
        if "error" in query:
            cause = query.get("error_description") or query["error"]
            raise oidc.LoginError(f"the provider refused the login: {cause}")
        code = query.get("code", "")
        attempt = _attempt(request)
        claims = await oidc.redeem(provider, attempt, code, _callback_url(request))
        user, grants = oidc.identify(provider, claims)
        subject = str(claims["sub"])
        user = await _own_name(request, user, subject)
        access = access_for(request, Caller(user, grants, subject=subject))
        await _open_session(access, request, response, method="oidc")
    except StrakeError as error:
        response = _failure_page(error)
    _set_cookie(request, response, _ATTEMPT_COOKIE, "", seconds=0)
    return response


async def _own_name(request: Request, user: str, subject: str) -> str:
    """Return a user's name, with the subject if another user has logged in under it before.

    The *subject* is the provider's permanent ID for a user. A name, which is usually an e-mail
    address, belongs to the first subject that the audit log shows with it.
    """
    log = schema.audit.c
    logins = sa.select(log.subject).where(
        log.app_id.is_(None),
        log.action == "user.logged-in",
        log.subject != "",
        sa.func.lower(log.actor) == user.lower(),
    )
    async with server_of(request).db.read() as conn:
        first_subject = await conn.scalar(logins.order_by(log.id).limit(1))
    return user if first_subject in (None, subject) else f"{user} ({subject})"


def _provider(request: Request) -> oidc.Provider:
    provider = settings_of(request).oidc
    if provider is None:
        raise NotFoundError("this server has no OpenID Connect provider", "log in with a token")
    return provider


def _attempt(request: Request) -> oidc.Attempt:
    """Return the login attempt in the cookie, whose first part must be the request's `state`."""
    parts = request.cookies.get(_ATTEMPT_COOKIE, "").split(".")
    state = request.query_params.get("state", "").encode()
    if len(parts) != 3 or not secrets.compare_digest(parts[0].encode(), state):
        raise oidc.LoginError(
            "this login has expired, or was started in another browser or at another URL",
            f"log in again at {_base_url(request)}/",
        )
    return oidc.Attempt(*parts)


def _base_url(request: Request) -> str:
    return settings_of(request).public_url or str(request.base_url).rstrip("/")


def _callback_url(request: Request) -> str:
    return f"{_base_url(request)}/auth/callback"


async def _open_session(access: Access, request: Request, response: Response, method: str) -> None:
    async with access.db.write() as conn:
        secret = await tokens.open_session(conn, access.caller, access.now)
        roles = [str(grant) for grant in access.caller.grants]
        await access.record(conn, "user.logged-in", access.caller.user, method=method, roles=roles)
    _set_cookie(request, response, SESSION_COOKIE, secret, tokens.SESSION_SECONDS)


def _set_cookie(request: Request, response: Response, name: str, value: str, seconds: int) -> None:
    base = urlsplit(_base_url(request))
    origin = request.headers.get("Origin", "").lower()
    has_same_host = f"://{base.hostname}:" in f"{origin}:"  # with or without a port
    if origin and not has_same_host:
        # The browser uses another URL than --public-url, such as an SSH tunnel's.
        base = base._replace(scheme=origin.partition(":")[0], path="")
    # With "strict", a browser would not send the cookies when it returns from the provider.
    response.set_cookie(
        name,
        value,
        seconds,
        path=f"{base.path}/",
        secure=base.scheme == "https",
        httponly=True,
        samesite="lax",
    )


def _failure_page(error: StrakeError) -> Response:
    error = routing.for_callers(error)
    page = (
        '<!doctype html><html lang="en"><meta charset="utf-8"><title>Login failed</title>'
        '<meta name="viewport" content="width=device-width, initial-scale=1">'
        '<meta name="color-scheme" content="light dark"><h1>Login failed</h1>'
        + "".join(f"<p>{html.escape(line)}</p>" for line in error.render().splitlines())
        + '<p><a href="../">Back to the login page</a></p>'
    )
    headers = {"Content-Security-Policy": "default-src 'none'", "Cache-Control": "no-store"}
    return HTMLResponse(page, routing.status_of(error), headers)
