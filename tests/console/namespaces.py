"""Run the web console on a system in namespaces, which can mount no disk image."""

import select
import socket
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

from tools.lab import System
from tools.lab.container import Container
from tools.sandbox.enter import CLONE_NEWNET, check, libc

EXTENSION = "/var/lib/extensions/cockpit/usr"


def install(system: System, archive: Path) -> None:
    """Load the extension from its archive, cockpit.tar."""
    system.run(f"mkdir -p {EXTENSION} && tar -xC {EXTENSION}", stdin=archive.read_bytes())
    system.run("systemctl restart systemd-sysext")
    system.run("systemctl start cockpit.socket")


@contextmanager
def forwarded(system: System, port: int) -> Iterator[int]:
    """Yield a port on the host's loopback interface that leads to a port on the system's."""
    container = system.handle
    assert isinstance(container, Container)
    with socket.create_server(("127.0.0.1", 0)) as server:

        def accept() -> None:
            with suppress(OSError):
                while client := server.accept()[0]:
                    arguments = (client, container, port)
                    threading.Thread(target=_relay, args=arguments, daemon=True).start()

        with ThreadPoolExecutor(1) as pool:
            pool.submit(accept)
            try:
                yield server.getsockname()[1]
            finally:
                server.shutdown(socket.SHUT_RDWR)


def _relay(client: socket.socket, container: Container, port: int) -> None:
    """Move the calling thread into the container's network, and relay one connection."""
    with client, suppress(OSError):
        with open(f"/proc/{container.pid}/ns/net", "rb") as network:
            check(libc.setns(network.fileno(), CLONE_NEWNET), "enter the network namespace")
        with socket.create_connection(("127.0.0.1", port)) as server:
            other = {client: server, server: client}
            while True:
                for source in select.select(list(other), [], [])[0]:
                    if not (data := source.recv(1 << 16)):
                        return
                    other[source].sendall(data)
