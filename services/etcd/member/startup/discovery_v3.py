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
    """Implements `discovery_protocol.Service`. `v` has the flag values by field name."""

    def __init__(self, v: Mapping[str, Any]) -> None:
        self._prefix = posixpath.normpath(f"/_etcd/registry/{v['discovery_token']}")
        with _translated_errors():
            self._client = Client(client_config(v))

    async def read(self) -> tuple[int, dict[str, str]]:
        size_key = f"{self._prefix}/_config/size"
        with _translated_errors():
            size = await self._client.kv.get(size_key)
            if not size.kvs:
                raise BootstrapError(
                    f"discovery: size key not found at {size_key}",
                    "check --discovery-token, or put the cluster size in that key",
                )
            found = await self._client.kv.get(f"{self._prefix}/members/", prefix=True)
        return parse_size(_text(size.kvs[0].value)), {
            _text(kv.key).rpartition("/")[2]: _text(kv.value)
            for kv in sorted(found.kvs, key=lambda kv: kv.create_revision)
            if b"=" in kv.value  # upstream members skip other values too, and all must agree
        }

    async def register(self, member: str, entry: str) -> None:
        with _translated_errors():
            await self._client.kv.put(f"{self._prefix}/members/{member}", entry)

    async def aclose(self) -> None:
        await self._client.close()


def client_config(v: Mapping[str, Any]) -> ClientConfig:
    """Return the client settings that the `--discovery-*` flags describe. Raises ConfigError."""
    ca, certificate, key = (
        Path(file) if file else None
        for file in (v["discovery_cacert"], v["discovery_cert"], v["discovery_key"])
    )
    skip_verify = v["discovery_insecure_skip_tls_verify"]
    secure = ca or certificate or key or skip_verify or not v["discovery_insecure_transport"]
    user = v["discovery_user"]
    password = v["discovery_password"]
    if not password:
        user, _, password = user.partition(":")
    return ClientConfig(
        endpoints=tuple(sorted(v["discovery_endpoints"])),
        tls=Tls(ca, certificate, key, skip_verify=skip_verify) if secure else None,
        credentials=Credentials(user, password) if user else None,
        timeout=v["discovery_dial_timeout"] + v["discovery_request_timeout"] or None,
        dial_timeout=v["discovery_dial_timeout"] or ClientConfig().dial_timeout,
        keepalive_time=v["discovery_keepalive_time"] or 7200.0,
        keepalive_timeout=v["discovery_keepalive_timeout"] or ClientConfig().keepalive_timeout,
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
