"""Construction of the client configuration from the global flags."""

from __future__ import annotations

from pathlib import Path

from services.etcd.client.config import UNLIMITED, ClientConfig, Credentials, Tls
from services.etcd.client.errors import ConfigError
from services.etcd.ctl.errors import CtlError, bad_args
from services.etcd.ctl.invocation import Invocation
from services.etcd.ctl.prompt import prompt_password
from services.etcd.srv import SrvError, find_urls

MIN_KEEPALIVE_S = 10.0
"""Upstream's gRPC library raises shorter intervals to this value, which servers tolerate."""


def client_config(invocation: Invocation, endpoints: tuple[str, ...] = ()) -> ClientConfig:
    """Build the client configuration. If `endpoints` is given, it overrides the flags.

    Raises:
        CtlError: the flags conflict, the password prompt fails, or SRV discovery fails.
    """
    try:
        return ClientConfig(
            endpoints=endpoints or endpoints_of(invocation),
            tls=tls_of(invocation),
            credentials=credentials_of(
                invocation.get_string("user"), invocation.get_string("password"), "Password: "
            ),
            timeout=invocation.get_duration("command-timeout"),
            dial_timeout=invocation.get_duration("dial-timeout"),
            keepalive_time=max(invocation.get_duration("keepalive-time"), MIN_KEEPALIVE_S),
            keepalive_timeout=invocation.get_duration("keepalive-timeout"),
            max_send_bytes=_size_limit(invocation, "max-request-bytes"),
            max_receive_bytes=_size_limit(invocation, "max-recv-bytes"),
        )
    except ConfigError as error:
        raise bad_args(error.message, error.hint) from error


def _size_limit(invocation: Invocation, flag: str) -> int:
    size = invocation.get_int(flag)
    return size if 0 < size < 1 << 31 else UNLIMITED  # gRPC takes a signed 32-bit number.


def endpoints_of(invocation: Invocation) -> tuple[str, ...]:
    """Return the endpoints from DNS SRV discovery, if enabled, or else from `--endpoints`."""
    domain = invocation.get_string("discovery-srv")
    if not domain:
        return invocation.get_list("endpoints")
    try:
        discovered = find_urls(domain, "etcd-client", invocation.get_string("discovery-srv-name"))
    except SrvError as error:
        raise CtlError(error.message, hint=error.advice, command=error.command) from error
    if not invocation.get_bool("insecure-discovery"):
        discovered = tuple(url for url in discovered if not url.startswith("http://"))
    return discovered or invocation.get_list("endpoints")


def tls_of(invocation: Invocation) -> Tls | None:
    """Return the TLS settings, or None if no flag enables TLS."""
    paths: dict[str, Path | None] = {}
    for name in ("cert", "key", "cacert"):
        text = invocation.get_string(name)
        if not text and name in invocation.given:
            raise bad_args(f"empty string is passed to --{name} option")
        paths[name] = Path(text) if text else None
    # With secure discovery, the servers' certificates must be valid for the queried domain.
    server_name = (
        "" if invocation.get_bool("insecure-discovery") else invocation.get_string("discovery-srv")
    )
    skip_verify = invocation.get_bool("insecure-skip-tls-verify")
    use_tls = any(paths.values()) or server_name or not invocation.get_bool("insecure-transport")
    if not use_tls and not skip_verify:
        return None
    if bool(paths["cert"]) != bool(paths["key"]):
        raise bad_args(
            f"KeyFile and CertFile must both be present[key: {invocation.get_string('key')}, "
            f"cert: {invocation.get_string('cert')}]"
        )
    return Tls(paths["cacert"], paths["cert"], paths["key"], server_name, skip_verify)


def credentials_of(user: str, password: str, prompt: str) -> Credentials | None:
    """Return the credentials, or None without a user. Prompt for the password if none is given."""
    if not user:
        return None
    if password:
        return Credentials(user, password)
    name, colon, rest = user.partition(":")
    if colon:
        return Credentials(name, rest)
    return Credentials(user, prompt_password(prompt))
