"""`gear daemon`."""

from __future__ import annotations

import logging
import os
import signal
import socket
from argparse import ArgumentParser, Namespace
from contextlib import ExitStack, suppress
from pathlib import Path

from services.containers.api import tls
from services.containers.api.errors import ApiError, Conflict, Forbidden, Invalid
from services.containers.api.server import Server
from services.containers.cli.parser import UsageError
from services.containers.client import Client, parse_host
from services.containers.client.locator import TLS_PORT
from services.containers.client.transports import SOCKET
from services.containers.daemon import activation
from services.lib.systemd import passed_sockets

IDLE_S = 30

log = logging.getLogger(__name__)


def daemon_arguments(parser: ArgumentParser) -> None:
    parser.add_argument(
        "addresses",
        nargs="*",
        metavar="ADDRESS",
        help=f"the path of a Unix socket, or [HOST]:PORT for mutual TLS (default: {SOCKET})",
    )
    parser.add_argument(
        "--enable", action="store_true", help="let systemd start the server on demand, and exit"
    )


def daemon(args: Namespace, client: Client) -> None:
    """Serve the REST API in the foreground.

    systemd normally runs this command when a client connects to gear.socket, and the server exits
    when it is idle. TCP needs ca.crt, server.crt and server.key in /etc/gear/tls, or in --tls-dir.
    """
    directory = Path(args.tls_dir or tls.DIRECTORY)
    if args.enable and (args.addresses or directory != tls.DIRECTORY):
        raise UsageError("--enable sets up only the Unix socket", "for TCP, use `gear tls enable`")
    tcp_addresses = [_parse_tcp(text) for text in args.addresses if not _unix_path(text)]
    if tcp_addresses:
        tls.server_context(directory)  # This raises if the certificates cannot be loaded.
    if os.geteuid() != 0:
        raise Forbidden("the server must run as root", "run the command with sudo")
    if args.enable:
        activation.enable_unix_socket()
        print(f"The API is at {SOCKET}.")
        return
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    _serve(args.addresses, tcp_addresses, directory)


def _serve(addresses: list[str], tcp_addresses: list[tuple[str, int]], directory: Path) -> None:
    with ExitStack() as stack:
        from_systemd = passed_sockets.take(lambda name: True)
        paths = list(filter(None, map(_unix_path, addresses)))
        listeners = [
            *from_systemd,
            *(stack.enter_context(_listen_tcp(*address)) for address in tcp_addresses),
        ]
        if not paths and not listeners:
            paths = [SOCKET]
        for path in paths:
            listeners.append(stack.enter_context(_listen_unix(path)))
            stack.callback(Path(path).unlink, missing_ok=True)
        server = Server(listeners, directory)
        _stop_on_signals(server)
        for listener in listeners[len(from_systemd) :]:
            log.info("listening on %s", listener.getsockname())
        server.run(IDLE_S if from_systemd and not addresses else float("inf"))


def _stop_on_signals(server: Server) -> None:
    """The first signal waits for the jobs, and a second one does not."""

    def stop(number: int, frame: object) -> None:
        signal.signal(number, signal.default_int_handler)
        server.stop()

    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, stop)


def _unix_path(address: str) -> str:
    if address.startswith("unix:"):
        return address.removeprefix("unix:").removeprefix("//")
    return address if address.startswith(("/", "./")) else ""


def _parse_tcp(address: str) -> tuple[str, int]:
    if address.startswith("http://"):
        raise Invalid("the API is never served over TCP without mutual TLS", "write https://")
    rest = address.removeprefix("https://").removeprefix("tcp://")
    if rest.removeprefix(":").isdecimal():
        # Only a port is given. The dummy name lets `parse_host` check it.
        return "", parse_host(f"any:{rest.removeprefix(':')}").port
    host = parse_host(f"https://{rest}")
    return host.name, host.port or TLS_PORT


def _listen_tcp(name: str, port: int) -> socket.socket:
    dual_stack = not name and socket.has_dualstack_ipv6()
    family = socket.AF_INET6 if dual_stack or ":" in name else socket.AF_INET
    try:
        return socket.create_server((name, port), family=family, dualstack_ipv6=dual_stack)
    except OSError as error:
        # Python appends "(while attempting to bind on address …)" to the reason.
        reason = str(error.strerror).partition(" (")[0]
        raise ApiError(f"cannot listen on {name}:{port}: {reason}") from None


def _listen_unix(path: str) -> socket.socket:
    if Path(path).is_socket():
        with socket.socket(socket.AF_UNIX) as probe, suppress(ConnectionRefusedError):
            probe.connect(path)
            raise Conflict(f"the API is already served at {path}", "for TCP, use `gear tls enable`")
        os.unlink(path)
    listener = socket.socket(socket.AF_UNIX)
    try:
        listener.bind(path)
    except OSError as error:
        listener.close()
        raise ApiError(f"cannot listen on {path}: {error.strerror or error}") from None
    os.chmod(path, 0o600)  # Nobody can connect before `listen`.
    listener.listen(socket.SOMAXCONN)
    return listener
