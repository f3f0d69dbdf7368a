"""The server's flags for logins and metrics."""

from __future__ import annotations

import argparse
import os
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

from services.lib.text import textfile
from services.update_server.auth.oidc import Provider
from services.update_server.auth.roles import Grant, Role
from services.update_server.errors import InvalidError

_SECRET_VARIABLE = "UPDATE_SERVER_OIDC_CLIENT_SECRET"


@dataclass(frozen=True, slots=True)
class ApiSettings:
    """The values of the flags. Without `public_url`, a request's own URL is used."""

    oidc: Provider | None = None
    public_url: str = ""
    public_metrics: bool = False
    new_admin_token: bool = False


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the flags to the server's parser."""
    add = parser.add_argument_group("access").add_argument
    add("--new-admin-token", action="store_true", help="create and print another admin token")
    add("--public-metrics", action="store_true", help="serve /metrics without a token")
    add("--public-url", metavar="URL", help="the server's URL in browsers, if behind a proxy")
    add("--oidc-issuer-url", metavar="URL", help="let users log in at this OpenID Connect provider")
    add("--oidc-client-id", metavar="ID", help="the server's client ID at the provider")
    add(
        "--oidc-client-secret-file",
        metavar="FILE",
        type=Path,
        help=f"a file with the client secret (default: ${_SECRET_VARIABLE})",
    )
    add("--oidc-scopes", metavar="LIST", help="scopes to request besides openid, email and profile")
    add("--oidc-roles-claim", metavar="NAME", help="the claim for --oidc-role (default: groups)")
    add(
        "--oidc-trust-email",
        action="store_true",
        help="give roles by e-mail addresses that the provider does not mark as verified",
    )
    add(
        "--oidc-role",
        metavar="VALUE=ROLE",
        action="append",
        help="give a role, such as operator:beta, to users whose claim has VALUE; may be repeated",
    )


def from_arguments(args: argparse.Namespace) -> ApiSettings:
    """Return the settings in parsed arguments. Raises InvalidError."""
    public_url = require_url("--public-url", args.public_url).rstrip("/") if args.public_url else ""
    return ApiSettings(_provider(args), public_url, args.public_metrics, args.new_admin_token)


def require_url(name: str, url: str, *, any_scheme: bool = False) -> str:
    """Return `url`. Raises InvalidError unless it has a host, and by default an HTTP scheme."""
    try:
        parts = urlsplit(url)
        known = parts.scheme in ("http", "https") or (any_scheme and parts.scheme)
        valid = known and parts.hostname and parts.port != 0
    except ValueError:
        valid = False
    if not valid or not url.isprintable() or " " in url:
        raise InvalidError(f"{name} {url!r} is not an http:// or https:// URL")
    return url


def _provider(args: argparse.Namespace) -> Provider | None:
    given = [name for name, value in vars(args).items() if name.startswith("oidc_") and value]
    if not given:
        return None
    for name in ("oidc_issuer_url", "oidc_client_id", "oidc_role"):
        if name not in given:
            raise InvalidError(f"--{given[0]} requires --{name}".replace("_", "-"))
    secret = os.environ.get(_SECRET_VARIABLE, "")
    if args.oidc_client_secret_file:
        secret = textfile.read(args.oidc_client_secret_file, InvalidError)
    scopes = ["openid", "email", "profile", *(args.oidc_scopes or "").replace(",", " ").split()]
    return Provider(
        require_url("--oidc-issuer-url", args.oidc_issuer_url),
        args.oidc_client_id,
        secret.strip(),
        " ".join(dict.fromkeys(scopes)),
        args.oidc_roles_claim or "groups",
        tuple(map(_mapping, args.oidc_role)),
        args.oidc_trust_email,
    )


def _mapping(text: str) -> tuple[str, Grant]:
    value, _, role = text.rpartition("=")  # The value may be an LDAP name, such as cn=ops.
    if not value:
        raise InvalidError(f"--oidc-role {text!r} is not VALUE=ROLE", "for example, ops=admin")
    grant = Grant.parse(role)
    if grant.role is Role.MACHINE:
        raise InvalidError(f"--oidc-role {text!r}: users cannot have the role machine")
    return value, grant
