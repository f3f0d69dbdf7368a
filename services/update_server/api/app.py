"""Adds the API to the server's application."""

from __future__ import annotations

from fastapi import FastAPI
from fastapi.exceptions import RequestValidationError
from starlette.exceptions import HTTPException

from services.lib.errors import StrakeError
from services.update_server.api import (
    audit_log,
    catalog,
    groups,
    locks,
    machines,
    metrics,
    rollouts,
    routing,
    sessions,
    statistics,
    users,
    vulnerabilities,
    webhooks,
)
from services.update_server.api.flags import ApiSettings
from services.update_server.context import Server

MODULES = (
    catalog,
    groups,
    rollouts,
    machines,
    vulnerabilities,
    statistics,
    locks,
    audit_log,
    sessions,
    users,
    webhooks,
    metrics,
)
_DESCRIPTION = (
    "Send a token in the header `Authorization: Bearer TOKEN`. Times are seconds since the epoch,"
    " and durations are seconds. Lists contain only what the token's roles can read."
)


def install(app: FastAPI, server: Server, settings: ApiSettings) -> None:
    """Add `/api/v1`, `/auth` and `/metrics`, and report errors as JSON."""
    app.title = "Update server"
    app.version = "1"
    app.description = _DESCRIPTION
    app.state.server = server
    app.state.api_settings = settings
    for module in MODULES:
        app.include_router(module.router)
    app.add_route("/auth/login", sessions.start_login, include_in_schema=False)
    app.add_route("/auth/callback", sessions.finish_login, include_in_schema=False)
    for kind in (StrakeError, HTTPException, RequestValidationError):
        app.add_exception_handler(kind, routing.error_response)
