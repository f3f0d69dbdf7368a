"""A client for etcd's v3 discovery protocol, for `--discovery-token` and `--discovery-endpoints`.

The token's keys are `/_etcd/registry/TOKEN/_config/size` and `/_etcd/registry/TOKEN/members/ID`.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import grpc

from services.etcd.client import Client, ClientConfig
from services.etcd.client.config import Credentials, Tls
from services.etcd.client.discovery import parse_size
from services.etcd.client.errors import AuthError, ConfigError, EtcdError, ServerError
from services.etcd.daemon.errors import BootstrapError

_REJECTED = (grpc.StatusCode.INVALID_ARGUMENT, grpc.StatusCode.UNIMPLEMENTED)


class V3Service:
    """Implements `discovery_protocol.Service`. `flags` has the flag values by field name."""

    def __init__(self, flags: Mapping[str, Any]) -> None:
        self._prefix = posixpath.normpath(f"/_etcd/registry/{flags['discovery_token']}")
        with _translated_errors():
            self._client = Client(client_config(flags))

    async def read(self) -> tuple[int, dict[str, str]]:
        size_key = f"{self._prefix}/_config/size"
        with _translated_errors():
            size_response = await self._client.kv.get(size_key)
            if not size_response.kvs:
                raise BootstrapError(
                    f"discovery: size key not found at {size_key}",
                    "check --discovery-token, or put the cluster size in that key",
                )
            members_response = await self._client.kv.get(f"{self._prefix}/members/", prefix=True)
        cluster_size = parse_size(_text(size_response.kvs[0].value))
        entries = {
            _text(kv.key).rpartition("/")[2]: _text(kv.value)
            for kv in sorted(members_response.kvs, key=lambda kv: kv.create_revision)
            if b"=" in kv.value  # upstream members skip other values too, and all must agree
        }
        return cluster_size, entries

    async def register(self, member: str, entry: str) -> None:
        with _translated_errors():
            await self._client.kv.put(f"{self._prefix}/members/{member}", entry)

    async def aclose(self) -> None:
        await self._client.close()


def client_config(flags: Mapping[str, Any]) -> ClientConfig:
    """Return the client settings that the `--discovery-*` flags describe. Raises ConfigError."""
    ca, certificate, key = (
        Path(file) if file else None
        for file in (flags["discovery_cacert"], flags["discovery_cert"], flags["discovery_key"])
    )
    skip_verify = flags["discovery_insecure_skip_tls_verify"]
    secure = ca or certificate or key or skip_verify or not flags["discovery_insecure_transport"]
    user = flags["discovery_user"]
    password = flags["discovery_password"]
    if not password:
        user, _, password = user.partition(":")
    return ClientConfig(
        endpoints=tuple(sorted(flags["discovery_endpoints"])),
        tls=Tls(ca, certificate, key, skip_verify=skip_verify) if secure else None,
        credentials=Credentials(user, password) if user else None,
        timeout=(flags["discovery_dial_timeout"] + flags["discovery_request_timeout"]) or None,
        dial_timeout=flags["discovery_dial_timeout"] or ClientConfig().dial_timeout,
        # The client cannot turn pings off, so 0 makes them rare instead.
        keepalive_time=flags["discovery_keepalive_time"] or 7200.0,
        keepalive_timeout=flags["discovery_keepalive_timeout"] or ClientConfig().keepalive_timeout,
    )


def _text(data: bytes) -> str:
    return data.decode(errors="replace").strip()


@contextmanager
def _translated_errors() -> Iterator[None]:
    """Raise BootstrapError for a client error that a retry cannot cure, and OSError otherwise."""
    try:
        yield
    except EtcdError as error:
        rejected = isinstance(error, ServerError) and error.status in _REJECTED
        if rejected or isinstance(error, AuthError | ConfigError):
            hint = (
                error.hint or "check --discovery-token, --discovery-user and --discovery-password"
            )
            raise BootstrapError(f"discovery: {error.message}", hint) from error
        raise OSError(f"{error.message} ({error.hint})" if error.hint else error.message) from error
