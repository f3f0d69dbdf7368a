"""Conversion of the client's TLS settings to gRPC channel credentials."""

from __future__ import annotations

import asyncio
import socket
import ssl
from pathlib import Path
from typing import Any

import grpc

from services.etcd.client.config import Tls
from services.etcd.client.endpoints import Endpoint
from services.etcd.client.errors import ConfigError
from services.lib.http.tls import client_context


async def trust(
    endpoint: Endpoint, tls: Tls | None, dial_timeout: float
) -> tuple[grpc.ChannelCredentials | None, str]:
    """Return the channel credentials for an endpoint, and the server name to verify.

    The credentials are None for a plaintext connection. An empty name means the endpoint's host.

    Raises:
        ConfigError: a file cannot be read.
        OSError: `skip_verify` is set and the endpoint is unreachable.
    """
    # The scheme decides about TLS. An endpoint without a scheme uses TLS if there are TLS settings.
    if endpoint.tls is False or (tls is None and endpoint.tls is None):
        return None, ""
    tls = tls or Tls()
    certificate = _read(tls.certificate)
    key = _read(tls.key)
    if tls.skip_verify and endpoint.host:
        loop = asyncio.get_running_loop()
        server_pem, name = await loop.run_in_executor(
            None, _fetch_server_certificate, endpoint, tls, dial_timeout
        )
        return grpc.ssl_channel_credentials(server_pem, key, certificate), name
    system_ca_file = ssl.get_default_verify_paths().cafile
    root = _read(tls.ca) or (Path(system_ca_file).read_bytes() if system_ca_file else None)
    return grpc.ssl_channel_credentials(root, key, certificate), tls.server_name


def _read(path: Path | None) -> bytes | None:
    if path is None:
        return None
    try:
        return path.read_bytes()
    except OSError as error:
        raise ConfigError(f"{path}: {error.strerror}", "specify a readable PEM file") from error


def _fetch_server_certificate(endpoint: Endpoint, tls: Tls, timeout: float) -> tuple[bytes, str]:
    """Fetch the endpoint's certificate, and return it as PEM with a name that it is valid for.

    gRPC cannot disable certificate verification. `skip_verify` is therefore implemented by using
    the server's own certificate as the only trust root of the gRPC connection.
    """
    context = client_context(verify=False)
    der, _ = _handshake(endpoint, tls, timeout, context)
    pem = ssl.DER_cert_to_PEM_cert(der)
    # `ssl` reports a certificate's names only if it has verified it, so connect a second time.
    context.load_verify_locations(cadata=pem)
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    context.verify_mode = ssl.CERT_REQUIRED
    _, name = _handshake(endpoint, tls, timeout, context)
    return pem.encode(), name


def _handshake(
    endpoint: Endpoint, tls: Tls, timeout: float, context: ssl.SSLContext
) -> tuple[bytes, str]:
    if tls.certificate and tls.key:
        context.load_cert_chain(tls.certificate, tls.key)
    with (
        socket.create_connection((endpoint.host, endpoint.port), timeout) as plain,
        context.wrap_socket(plain, server_hostname=endpoint.host) as secured,
    ):
        der = secured.getpeercert(binary_form=True)
        parsed: dict[str, Any] = secured.getpeercert() or {}
    assert der is not None, "a TLS server always presents a certificate here"
    names = [value for kind, value in parsed.get("subjectAltName", ()) if kind == "DNS"]
    # Any label matches a wildcard, so *.example.com becomes x.example.com.
    return der, (names[0].replace("*", "x") if names else endpoint.host)
