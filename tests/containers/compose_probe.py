"""A small service that reports what it observes. It runs inside the containers of a lab.

Its arguments are its name, and the peer that it needs or `-`. As nginx does, it resolves that peer
once. It stores each path below /add as a row, and needs its peer once more when it is stopped.
"""

from __future__ import annotations

import contextlib
import json
import os
import signal
import socket
import sys
import time


def _ask(host: str, path: str) -> bytes:
    with socket.create_connection((host, 80), 20) as connection:
        connection.sendall(f"GET {path} HTTP/1.0\r\n\r\n".encode())
        return connection.makefile("rb").read().partition(b"\r\n\r\n")[2]


def _append(path: str, line: str) -> None:
    with open(path, "a") as file:
        file.write(f"{line}\n")


def _observations() -> dict[str, object]:
    return {
        "arguments": sys.argv[1:],
        "variables": {name: value for name, value in os.environ.items() if name.startswith("APP_")},
        "groups": sorted(os.getgroups()),
        "directory": os.getcwd(),
        "files": {
            entry.name: oct(entry.stat().st_mode)
            for entry in os.scandir("/")
            if ".conf" in entry.name
        },
    }


def _answer(path: str, upstream: str) -> bytes:
    if path.startswith("/peer"):
        return _ask(upstream, path.removeprefix("/peer"))
    if path == "/identity":
        return f"{socket.gethostname()} {socket.gethostbyname(sys.argv[1])}".encode()
    if path.startswith("/add/"):
        _append("/data/rows", path.removeprefix("/add/"))
        with open("/data/rows", "rb") as rows:
            return rows.read()
    return json.dumps(_observations()).encode()


def main(name: str, peer: str) -> None:
    def stop(number: int, _: object) -> None:
        if peer != "-":
            time.sleep(2)
            _ask(peer, "/")
        _append("/log/events", f"{name} ends with {signal.Signals(number).name}")
        sys.exit()

    signal.signal(signal.SIGTERM, stop)
    signal.signal(signal.SIGINT, stop)
    _append("/log/events", f"{name} starts")
    upstream = "" if peer == "-" else socket.gethostbyname(peer)
    time.sleep(2)  # A client that does not wait for the health check would start now.
    _append("/log/events", f"{name} listens")
    server = socket.create_server(("", 80), family=socket.AF_INET6, dualstack_ipv6=True)
    while True:
        with contextlib.suppress(OSError, IndexError), server.accept()[0] as connection:
            path = connection.recv(4096).decode().split()[1]
            connection.sendall(b"HTTP/1.0 200 OK\r\n\r\n" + _answer(path, upstream))


if __name__ == "__main__":
    main(*sys.argv[1:3])
