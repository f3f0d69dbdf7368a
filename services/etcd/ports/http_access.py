"""Access control middleware for the HTTP endpoints on the client URLs.

As in etcd 3.5, `--host-whitelist` prevents DNS rebinding on connections without TLS, and `--cors`
controls cross-origin requests. With authentication enabled, the JSON gateway rejects requests whose
client certificate has a common name, unless `--strict-cert-auth` makes that name the user.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.rpc.gateway import PREFIXES, error_response
from services.etcd.state.strict_auth import StrictAuth
from services.lib.text.gotext import quote
from services.lib.transport.http import (
    Headers,
    HttpHandler,
    HttpRequest,
    HttpResponse,
    Reply,
    text_response,
)

ANY = "*"

_UNKNOWN_HOST = """
etcd received your request, but the Host header was unrecognized.

To fix this, choose one of the following options:
- Enable TLS, then any HTTPS request will be allowed.
- Add the hostname you want to use to the whitelist in settings.
  - e.g. etcd --host-whitelist {host}

This requirement has been added to help prevent "DNS Rebinding" attacks (CVE-2018-5702).
"""
_COMMON_NAME_REJECTED = (
    "CommonName of client sending a request against gateway will be ignored and not used as "
    "expected"
)


@dataclass(frozen=True, slots=True)
class AccessRules:
    """The allowed CORS origins and host names. An empty set or `*` allows all."""

    origins: frozenset[str] = frozenset()
    hosts: frozenset[str] = frozenset()

    def headers_for(self, origin: str) -> Headers:
        """Return the CORS headers for `origin`, or no headers if it is not allowed."""
        if not self.origins or ANY in self.origins:
            origin = ANY
        elif origin not in self.origins:
            return ()
        return (
            ("access-control-allow-methods", "POST, GET, OPTIONS, PUT, DELETE"),
            ("access-control-allow-origin", origin),
            ("access-control-allow-headers", "accept, content-type, authorization"),
        )

    def allows_host(self, host: str) -> bool:
        """Return whether `host` is allowed in the Host header."""
        return not self.hosts or ANY in self.hosts or host in self.hosts


def with_access_control(
    rules: AccessRules, cert_auth_enabled: Callable[[], bool], handler: HttpHandler
) -> HttpHandler:
    """Wrap `handler` with the access checks.

    `cert_auth_enabled()` returns whether certificate common names currently identify users.
    """

    allows_any_host = rules.allows_host(ANY)
    wildcard_cors_headers = rules.headers_for(ANY)  # empty unless all origins are allowed

    def handle(request: HttpRequest) -> Reply:
        peer = request.peer
        if peer.tls:
            if request.path.startswith(PREFIXES) and cert_auth_enabled() and peer.common_name:
                return text_response(400, _COMMON_NAME_REJECTED)
        elif not allows_any_host:
            host = host_name(request.header("host"))
            if not rules.allows_host(host):
                quoted = quote(host.encode("latin-1"))
                return text_response(421, _UNKNOWN_HOST.format(host=quoted))
        request.response_headers = wildcard_cors_headers or rules.headers_for(
            request.header("origin")
        )
        return HttpResponse(200) if request.method == "OPTIONS" else handler(request)

    return handle


def for_users_only(strict: StrictAuth | None, handler: HttpHandler) -> HttpHandler:
    """Wrap `handler` so that, with `strict`, it serves only the clients that `strict` admits.

    `strict` has the rules of `--strict-cert-auth`, and is None without that flag.
    Anybody may get /health and /version, and only root may get /debug/vars.
    """
    if strict is None:
        return handler

    def handle(request: HttpRequest) -> Reply:
        check = strict.is_root if request.path == "/debug/vars" else strict.admits
        if check(request.peer) or request.path in ("/health", "/version"):
            return handler(request)
        return error_response(EtcdError(ErrorCode.PERMISSION_DENIED))

    return handle


def host_name(value: str) -> str:
    """Strip the port from a Host header. A value that is not host:port is returned unchanged.

    `[::1]:2379` gives `::1`, while `[::1]` and `::1` have no port and stay as they are.
    """
    host, colon, port = value.rpartition(":")
    if not colon or "]" in port:
        return value
    if host.startswith("[") and host.endswith("]"):
        return host[1:-1]
    return value if ":" in host or "[" in host or "]" in host else host
