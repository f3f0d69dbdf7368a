"""Connecting to the API over a Unix socket, TCP or TLS, directly or through an SSH tunnel."""

from __future__ import annotations

import os
import socket
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from urllib.parse import SplitResult, urlsplit

from services.fleet.client.api import Client
from services.fleet.client.connection import ROTATION_HINT, Dial
from services.fleet.client.errors import ApiError, FleetError
from services.fleet.client.options import Options

_PORTS = {"http": 80, "https": 443}
_MAX_CONNECTIONS = 64
"""The limit for direct connections. A tunnel uses only one, as each needs its own ssh process."""
_SSH_EXIT_TIMEOUT_S = 1.0
_LOCAL_SOCKETS = ("/var/run/fleet.sock", "/run/fleet.sock")
_JOIN_PENDING = Path("/run/fleet-setup/skipped/fleet.service")
"""Exists while fleetd waits for its machine to join a secure cluster."""


class EndpointError(FleetError):
    """The flags that select the API endpoint or its credentials are invalid."""

    def __init__(self, message: str, hint: str = "") -> None:
        super().__init__(f"Unable to initialize client: {message}", hint)


@contextmanager
def connect(options: Options) -> Iterator[Client]:
    """Yield a client for the endpoint that the options select. Raises EndpointError."""
    if options.driver.lower() != "api":
        message = f'unrecognized driver "{options.driver}"'
        raise EndpointError(message, "omit --driver, and select the API with --endpoint")
    first, *others = options.endpoint.split(",")
    if others and options.tunnel:  # A tunnel does not tell whether its far end has connected.
        print(f"multiple endpoints provided but only the first ({first}) is used", file=sys.stderr)
        others = []
    urls = [_url(text) for text in (first, *filter(str.strip, others))]
    if is_local(options):
        _check_joined()
    with ExitStack() as cleanup:
        dial_any = _failing_over([dial(options, url, cleanup) for url in urls])
        host = urls[0].netloc or "domain-sock"
        max_connections = 1 if options.tunnel else _MAX_CONNECTIONS
        client = Client(dial_any, host, _token(options), options.debug, max_connections)
        try:
            yield client
        finally:
            client.close()


def is_local(options: Options) -> bool:
    """Return whether the options select this machine's own fleetd. Raises EndpointError."""
    return not options.tunnel and _url(options.endpoint.split(",")[0]).path in _LOCAL_SOCKETS


def _check_joined() -> None:
    if os.path.exists(_JOIN_PENDING):
        message = "this machine has not joined its cluster"
        raise EndpointError(message, "`journalctl -u fleet-join` says why")


def _failing_over(dials: Sequence[Dial]) -> Dial:
    """Return a function that connects to the first server that accepts, and then prefers it."""
    order = list(dials)

    def open_socket() -> socket.socket:
        errors = []
        for _ in dials:
            try:
                return order[0]()
            except ApiError as error:
                errors.append(error)
                order.append(order.pop(0))  # This server is now the last choice.
        raise ApiError("; ".join(error.message for error in errors), hint=errors[0].hint)

    return open_socket


def _url(text: str) -> SplitResult:
    hint = "expected unix:///var/run/fleet.sock, http://HOST:PORT or https://HOST:PORT"
    try:
        url = urlsplit(text.strip())
        port = url.port
    except ValueError as error:
        raise EndpointError(f"{text}: {error}", hint) from error
    if not url.scheme:
        raise EndpointError("URL scheme undefined", hint)
    if url.scheme in ("unix", "file"):
        if url.netloc:
            message = f'unable to connect to host "{url.netloc}" with scheme "{url.scheme}"'
            raise EndpointError(
                message, f"use three slashes: {url.scheme}:///{url.netloc}{url.path}"
            )
        return url
    if url.scheme not in _PORTS or not url.hostname or port == 0:
        raise EndpointError(f"{text} is not a valid endpoint", hint)
    return url


def _token(options: Options) -> str:
    if not options.token_file:
        return ""
    try:
        token = Path(options.token_file).expanduser().read_text("ascii").strip()
    except (OSError, ValueError) as error:
        raise EndpointError(f"{options.token_file} cannot be read: {error}") from error
    if not token or not token.isprintable() or " " in token:
        raise EndpointError(
            f"{options.token_file} does not contain a valid token",
            "expected one line without spaces",
        )
    return token


def dial(options: Options, url: SplitResult, cleanup: ExitStack) -> Dial:
    """Return a function that opens a socket to the API. `cleanup` reaps its tunnel processes."""

    def open_socket() -> socket.socket:
        try:
            sock = _tunnel(options, url, cleanup) if options.tunnel else _direct(options, url)
            # ssh does not signal when the tunnel is up, so include its connect timeout.
            timeout = options.request_timeout + (options.ssh_timeout if options.tunnel else 0)
            sock.settimeout(timeout if options.request_timeout else None)
            return _wrap_tls(options, url, sock) if url.scheme == "https" else sock
        except (OSError, ValueError) as error:
            reason = getattr(error, "strerror", None) or error
            where = url.path if url.scheme in ("unix", "file") else url.netloc
            hint = _hint(options, url, error)
            raise ApiError(f"cannot connect to {where}: {reason}", hint=hint) from error

    return open_socket


def _hint(options: Options, url: SplitResult, error: Exception) -> str:
    if url.scheme == "https" and isinstance(error, FileNotFoundError | PermissionError):
        return "check the files of --ca-file, --cert-file and --key-file"
    if isinstance(error, PermissionError):
        return "run fleetctl with sudo, or as a member of the group fleet"
    if not hasattr(error, "verify_message"):  # Only an ssl.SSLCertVerificationError has it.
        return "check `systemctl status fleet`, or pass --endpoint or --tunnel"
    if options.ca_file and options.cert_file:
        return ROTATION_HINT
    return "pass the certificate of the server's authority with --ca-file"


def _direct(options: Options, url: SplitResult) -> socket.socket:
    if url.scheme in ("unix", "file"):
        sock = socket.socket(socket.AF_UNIX)
        sock.connect(url.path)
        return sock
    timeout = options.request_timeout or None
    return socket.create_connection((url.hostname, url.port or _PORTS[url.scheme]), timeout)


def _tunnel(options: Options, url: SplitResult, cleanup: ExitStack) -> socket.socket:
    import subprocess

    from services.fleet.client import ssh

    host, port = ssh.address(options.tunnel)
    if url.scheme in ("unix", "file"):
        argv = ssh.command(options, host, port, direct=True)
        argv += ["fleetctl", "fd-forward", url.path]
    else:
        target = f"[{url.hostname}]:{url.port or _PORTS[url.scheme]}"
        argv = ssh.command(options, host, port, ("-W", target), direct=True)
    ours, theirs = socket.socketpair()
    with theirs:
        variables = {**os.environ, **ssh.askpass_environment()}
        child_fd = theirs.fileno()
        process = subprocess.Popen(argv, stdin=child_fd, stdout=child_fd, env=variables)

    def reap() -> None:
        """Wait for ssh to exit, and terminate it if it does not, for example at a prompt."""
        try:
            process.wait(_SSH_EXIT_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            process.terminate()
            process.wait()

    cleanup.callback(reap)
    return ours


def _wrap_tls(options: Options, url: SplitResult, sock: socket.socket) -> socket.socket:
    from services.lib.http.tls import client_context

    context = client_context(
        ca_file=options.ca_file, cert_file=options.cert_file, key_file=options.key_file
    )
    return context.wrap_socket(sock, server_hostname=url.hostname)
