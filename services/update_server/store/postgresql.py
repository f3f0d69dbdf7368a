"""PostgreSQL's connection URLs, as libpq defines them, for asyncpg.

asyncpg reads some of libpq's parameters, and sends all others to the server as settings. This
module applies the rest, or refuses them by name.
"""

from __future__ import annotations

import os
import re
import socket
import ssl
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import quote, unquote, urlencode

import asyncpg  # type: ignore[import-untyped]

from services.lib.http.tls import client_context
from services.update_server.errors import InvalidError

APPLICATION_NAME = "update-server"

_URL = re.compile(
    r"(?:postgres|postgresql|postgresql\+asyncpg)://"
    r"(?:(?P<login>[^/?]*)@)?(?P<hosts>[^/?@]*)(?:/(?P<name>[^?@]*))?(?:\?(?P<query>.*))?",
    re.S,
)
_HOST = re.compile(r"(\[[^\]]*\]|[^:\[\]]*)(:\d*)?", re.ASCII)
_KEEPALIVES = {
    "keepalives_idle": socket.TCP_KEEPIDLE,
    "keepalives_interval": socket.TCP_KEEPINTVL,
    "keepalives_count": socket.TCP_KEEPCNT,
    "tcp_user_timeout": socket.TCP_USER_TIMEOUT,
}
_HARMLESS = {
    "channel_binding": ("disable", "prefer"),
    "gssencmode": ("disable", "prefer"),
    "gssdelegation": ("0",),
    "load_balance_hosts": ("disable",),
    "sslcertmode": ("allow",),
    "sslcompression": ("0",),
    "sslsni": ("1",),
}
"""The values of parameters that ask for nothing but what the driver does anyway."""
_UNSUPPORTED = re.compile(
    r"require_auth|requirepeer|requiressl|replication|sslcrldir|sslkeylogfile|oauth_.*|scram_.*_key"
    r"|(min|max)_protocol_version"
)


@dataclass(frozen=True, slots=True)
class Address:
    """A parsed URL. `name` has only its hosts and its database, and so is fit for messages."""

    name: str
    url: str = field(repr=False)
    timeout: int
    socket_options: tuple[tuple[int, int, int], ...]
    tls: ssl.SSLContext | None

    async def connect(self) -> Any:
        """Return a connection of asyncpg."""
        conn = await asyncpg.connect(
            self.url, timeout=self.timeout or None, command_timeout=120, ssl=self.tls
        )
        # asyncpg has no setting for the socket's options.
        link = conn._transport.get_extra_info("socket")
        if link.family != socket.AF_UNIX:
            for option in self.socket_options:
                link.setsockopt(*option)
        # A replica that hangs or loses its network must not keep a group locked.
        await conn.execute("SET idle_in_transaction_session_timeout = '30s'; SET jit = off")
        # `Database.write` promises that a commit is on disk. A stricter setting is left alone.
        if await conn.fetchval("SHOW synchronous_commit") == "off":
            await conn.execute("SET synchronous_commit = on")
        return conn


def parse(url: str) -> Address:
    """Parse a URL. Raises InvalidError, which never quotes it."""
    match, query = _split(url)
    hosts = match["hosts"]
    database = match["name"] or ""
    name = f"postgresql://{hosts or query.get('host', '')}/{database or query.get('dbname', '')}"
    _refuse_unsupported(query)
    if "hostaddr" in query:
        hosts = _by_address(hosts, query)
    # After a failover, the primary's name can lead to a standby for a moment.
    query.setdefault("target_session_attrs", os.environ.get("PGTARGETSESSIONATTRS", "read-write"))
    query.setdefault("application_name", query.pop("fallback_application_name", APPLICATION_NAME))
    timeout = _number(query, "connect_timeout", 10)
    options = _socket_options(query)
    tls = _system_cas(query) if query.get("sslrootcert") == "system" else None
    login = "" if match["login"] is None else f"{match['login'].replace('@', '%40')}@"
    rebuilt = f"postgresql://{login}{hosts}/{database}?{urlencode(query, quote_via=quote)}"
    return Address(unquote(name), rebuilt.replace("#", "%23"), timeout, tuple(options), tls)


def _split(url: str) -> tuple[re.Match[str], dict[str, str]]:
    """Return a URL's parts and its parameters. Raises InvalidError."""
    if not url.startswith(("postgresql://", "postgres://", "postgresql+asyncpg://")):
        raise InvalidError(
            "the database URL must start with postgresql://",
            "leave out --database to use SQLite in the data directory",
        )
    match = _URL.fullmatch(url)
    query_text = (match["query"] or "") if match else ""
    pairs = [pair.partition("=") for pair in query_text.split("&") if pair]
    if not (
        match
        and all(_HOST.fullmatch(host) for host in match["hosts"].split(","))
        and all(equals and re.fullmatch(r"[\w.]+", key) for key, equals, _ in pairs)
    ):
        raise InvalidError(
            "the database URL is not of the form postgresql://USER@HOST:PORT/NAME?KEY=VALUE",
            "percent-encode the special characters of a password, or put it into $PGPASSWORD",
        )
    return match, {key: unquote(value) for key, _, value in pairs}


def _refuse_unsupported(query: dict[str, str]) -> None:
    """Remove the harmless parameters from `query`. Raise InvalidError for an unsupported one."""
    for key in list(query):
        if key in _HARMLESS and query.pop(key) not in _HARMLESS[key]:
            raise InvalidError(
                f"the database URL's parameter {key} can only be {' or '.join(_HARMLESS[key])}",
                "remove it; sslmode=verify-full authenticates the database server",
            )
        if _UNSUPPORTED.fullmatch(key):
            raise InvalidError(f"the database URL's parameter {key} is not supported", "remove it")


def _socket_options(query: dict[str, str]) -> list[tuple[int, int, int]]:
    """Remove the keepalive parameters from `query`, and return arguments for `setsockopt`."""
    options = [(socket.SOL_SOCKET, socket.SO_KEEPALIVE, _number(query, "keepalives", 1))]
    for key, option in _KEEPALIVES.items():
        if value := _number(query, key, 0):
            options.append((socket.IPPROTO_TCP, option, value))
    return options


def _number(query: dict[str, str], key: str, default: int) -> int:
    """Remove a parameter from `query`, and return its value as a number."""
    text = query.pop(key, str(default))
    if not re.fullmatch(r"\d{1,9}", text, re.ASCII):
        raise InvalidError(f"the database URL's parameter {key} must be a whole number")
    return int(text)


def _by_address(hosts: str, query: dict[str, str]) -> str:
    """Return the URL's hosts, with the addresses of `hostaddr` in place of their names.

    `db:5433` with `hostaddr=10.0.0.1,::1` gives `10.0.0.1:5433,[::1]:5433`.
    """
    host_names = query.pop("host", "") or hosts
    # asyncpg gets only the addresses, and so could not verify a certificate for a host's name.
    if host_names and (
        query.get("sslmode") == "verify-full" or query.get("sslrootcert") == "system"
    ):
        raise InvalidError(
            "the database URL's parameter hostaddr is not supported with sslmode=verify-full",
            "remove it, and put the address into /etc/hosts",
        )
    addresses = [f"[{ip}]" if ":" in ip else ip for ip in query.pop("hostaddr").split(",")]
    # A port includes its colon. Addresses beyond the last host get that host's port.
    ports = [match[2] or "" for match in map(_HOST.fullmatch, hosts.split(",")) if match]
    default_port = f":{query['port']}" if query.get("port", "").isdecimal() else ""
    return ",".join(
        address + (ports[min(index, len(ports) - 1)] or default_port)
        for index, address in enumerate(addresses)
    )


def _system_cas(query: dict[str, str]) -> ssl.SSLContext:
    """Return the context for `sslrootcert=system`, and remove the TLS parameters from `query`."""
    del query["sslrootcert"]
    if query.pop("sslmode", "verify-full") != "verify-full":
        raise InvalidError("sslrootcert=system in the database URL requires sslmode=verify-full")
    others = {key for key in query if key.startswith("ssl")} - {"sslcert", "sslkey"}
    if others:
        raise InvalidError(
            f"the database URL's parameter {min(others)} is not supported with sslrootcert=system",
            "name the file of the CAs in sslrootcert",
        )
    return client_context(cert_file=query.pop("sslcert", ""), key_file=query.pop("sslkey", ""))
