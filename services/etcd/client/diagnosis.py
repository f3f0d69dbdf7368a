"""Why gRPC cannot use an endpoint, found out with a plain HTTP request.

gRPC reports an expired certificate, another CA and a server without the v3 API only as a failure to
connect, or in terms of HTTP/2 frames.
"""

from __future__ import annotations

import re
import socket
import ssl
import time
from contextlib import ExitStack
from pathlib import Path

from services.etcd.client.config import Tls
from services.etcd.client.endpoints import Endpoint
from services.etcd.client.errors import EXPIRED_HINT, OTHER_CA_HINT, UnusableEndpointError
from services.lib.http import http1
from services.lib.http.tls import client_context

_TIMEOUT_S = 1.0
_MAX_RESPONSE_BYTES = 4096
_BEFORE_V3 = re.compile(rb'(?:"etcdserver": ?"|"releaseVersion": ?"|^etcd )([0-2]\.[\w.]+)')
"""Finds a version below 3 in the body of `/version`, as in `{"etcdserver":"2.3.8"}`."""
_UNKNOWN_ISSUER = (2, 7, 18, 19, 20, 21)
"""OpenSSL's verification errors for a certificate that none of the trusted CAs has signed."""


def diagnose(endpoint: Endpoint, tls: Tls | None) -> UnusableEndpointError | None:
    """Return an error if the endpoint has a problem that waiting cannot fix. This blocks."""
    if not endpoint.host:
        return None
    is_plain = endpoint.tls is False or (tls is None and endpoint.tls is None)
    tls = None if is_plain else (tls or Tls())
    try:
        old_version = _BEFORE_V3.search(_version(endpoint, tls))
    except ssl.SSLCertVerificationError as error:
        problem = f"the certificate of {endpoint.text} is not trusted: {error.verify_message}"
        is_other_ca = error.verify_code in _UNKNOWN_ISSUER
        return UnusableEndpointError(problem, OTHER_CA_HINT if is_other_ca else "")
    except OSError as error:
        if tls and tls.certificate and (expired := _expiry_error(tls.certificate)):
            return expired
        return _refusal(endpoint, error)
    if old_version is None:
        return None
    return UnusableEndpointError(
        f"{endpoint.text} is etcd {old_version[1].decode()}, which has no v3 API",
        "use a client of the v2 API, or move the data to a new cluster with etcdctl import",
    )


def _refusal(endpoint: Endpoint, error: OSError) -> UnusableEndpointError | None:
    """Return an error if the server has refused the client certificate."""
    # The server's TLS alert arrives as a reason such as TLSV1_ALERT_UNKNOWN_CA.
    alert = str(getattr(error, "reason", "")).partition("_ALERT_")[2]
    is_refusal = "CERTIFICATE" in alert or alert in ("UNKNOWN_CA", "DECRYPT_ERROR")
    if not is_refusal:
        return None
    reason = alert.lower().replace("_", " ")
    problem = f"{endpoint.text} does not accept the client certificate: {reason}"
    return UnusableEndpointError(problem, OTHER_CA_HINT)


def _expiry_error(certificate: Path) -> UnusableEndpointError | None:
    """Return an error if a client certificate has expired by the local clock."""
    from cryptography import x509  # slow to load, and needed only after a failure

    try:
        loaded = x509.load_pem_x509_certificate(certificate.read_bytes())
    except (OSError, ValueError):
        return None
    if loaded.not_valid_after_utc.timestamp() > time.time():
        return None
    when = f"{loaded.not_valid_after_utc:%Y-%m-%d %H:%M:%S} UTC"
    problem = f"the client certificate {certificate} has expired, on {when}"
    return UnusableEndpointError(problem, EXPIRED_HINT)


def _version(endpoint: Endpoint, tls: Tls | None) -> bytes:
    """Return the body of `/version`. Raises OSError."""
    with ExitStack() as stack:
        sock = socket.create_connection((endpoint.host, endpoint.port), _TIMEOUT_S)
        stack.enter_context(sock)
        if tls is not None:
            ca, certificate, key = (str(file or "") for file in (tls.ca, tls.certificate, tls.key))
            context = client_context(
                ca_file=ca, cert_file=certificate, key_file=key, verify=not tls.skip_verify
            )
            name = tls.server_name or endpoint.host
            sock = stack.enter_context(context.wrap_socket(sock, server_hostname=name))
        try:
            sock.sendall(http1.encode_request("GET", "/version", {"Host": "localhost"}))
        except OSError:
            sock.recv(1)  # A TLS alert explains more than the failed write does.
            raise
        return http1.read_response(sock, _MAX_RESPONSE_BYTES).body
