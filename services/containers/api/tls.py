"""Mutual TLS for the API's TCP port. A client that is admitted has root's rights on the host."""

from __future__ import annotations

import ssl
from pathlib import Path

from services.containers.api.errors import ApiError, Forbidden

DIRECTORY = Path("/etc/gear/tls")
CA = "ca.crt"
SERVER_CERTIFICATE = "server.crt"
SERVER_KEY = "server.key"

_CLUSTER_NAMES = ("machine:", "user:", "etcd-peer")
"""The prefixes of the common names that are refused.

A secure cluster's CA also signs for workers and for users with few rights. If that CA is trusted
here, only the cluster's administrator may get in.
"""


def server_context(directory: Path) -> ssl.SSLContext:
    """Return a context that requires a client certificate from the directory's CA."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.options |= ssl.OP_NO_RENEGOTIATION
    context.verify_mode = ssl.CERT_REQUIRED
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    try:
        context.load_cert_chain(directory / SERVER_CERTIFICATE, directory / SERVER_KEY, "")
        context.load_verify_locations(directory / CA)
    except OSError as error:
        raise ApiError(
            f"TCP needs {CA}, {SERVER_CERTIFICATE} and {SERVER_KEY} in {directory}: "
            f"{error.strerror}",
            "create them",
            command="gear tls enable",
        ) from None
    return context


class Certificates:
    """The server's certificates. Changed files apply at once, without a restart."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._loaded: tuple[object, ssl.SSLContext] | None = None

    def context(self) -> ssl.SSLContext:
        """Return the same object until a file changes. Raises ApiError."""
        stamp = [_stamp(self._directory / name) for name in (CA, SERVER_CERTIFICATE, SERVER_KEY)]
        if self._loaded is None or self._loaded[0] != stamp:
            self._loaded = stamp, server_context(self._directory)
        return self._loaded[1]

    def trusted(self) -> bytes:
        """Return the CA file, or nothing if it is gone."""
        try:
            return (self._directory / CA).read_bytes()
        except OSError:
            return b""


def client_name(connection: ssl.SSLSocket) -> str:
    """Return the common name of a verified client. Raises Forbidden."""
    subject = (connection.getpeercert() or {}).get("subject", ())
    names = [str(pair[1]) for part in subject for pair in part if pair[0] == "commonName"]
    for name in names:
        if name.startswith(_CLUSTER_NAMES):
            raise Forbidden(
                f"the certificate of {name!r} gives no access to gear",
                "of a cluster's certificates, only the administrator's does",
            )
    return ",".join(names)


def _stamp(path: Path) -> tuple[int, int] | None:
    try:
        status = path.stat()
    except OSError:
        return None
    return status.st_ino, status.st_ctime_ns
