"""The measurements of `containers`. This script runs on the machine, and prints JSON.

Its arguments are the name of a measurement and the number of rounds.
"""

from __future__ import annotations

import json
import re
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from statistics import median

_PORT = 8080
_CLIENTS = 4
_READS = 200
_INSTALL = f"gear install localhost/web:{{}} web -p 80:{_PORT} -v /usr:/usr:ro --start"
_QUADLET = "/etc/containers/systemd/by-hand.container"
_BY_HAND = f"""\
cat >{_QUADLET} <<END
[Container]
Image=localhost/web:1
PublishPort={_PORT}:80
Volume=/usr:/usr:ro
[Install]
WantedBy=multi-user.target
END
systemctl daemon-reload && systemctl start by-hand
"""
_PATHS = ("/containers", "/container/web/status", "/container/web/ports", "/environment/web")
_PROJECT = Path("/var/tmp/bench/compose.yaml")
_SERVICES = f"""\
x-server: &server
  image: localhost/web:1
  restart: always
  volumes: ["/usr:/usr:ro"]
x-check: &check
  test: [CMD, /usr/bin/bash, -c, ": </dev/tcp/127.0.0.1/80"]
  interval: 1s
  retries: 60
services:
  web: {{<<: *server, ports: ["{_PORT}:80"], depends_on: [app]}}
  app:
    <<: *server
    environment: [VERSION]
    healthcheck: *check
    depends_on: {{db: {{condition: service_healthy}}}}
  db: {{<<: *server, volumes: ["/usr:/usr:ro", "rows:/data"], healthcheck: *check}}
volumes: {{rows: }}
"""
_DEPLOY = f"gear deploy {_PROJECT}"
_COMPOSE = f"/opt/bin/docker-compose --file {_PROJECT}"
_UP = f"{_COMPOSE} up --wait"
# Each change has gear's command first, and Docker Compose's second. So does `_REMOVALS`.
_CHANGES = {
    "first deployment": (f"VERSION=1 {_DEPLOY}", f"VERSION=1 {_UP}"),
    "no change": (f"VERSION=1 {_DEPLOY}", f"VERSION=1 {_UP}"),
    "one variable": (f"VERSION=2 {_DEPLOY}", f"VERSION=2 {_UP}"),
    "restart": ("gear restart bench", f"{_COMPOSE} restart"),
}
_REMOVALS = (
    "gear delete --volumes bench && podman network rm bench_default",
    f"{_COMPOSE} down --volumes",
)


def compose(rounds: int, copies: int) -> dict[str, list[list[float]]]:
    """Return the seconds of each change of a project, with gear and with Docker Compose.

    The project has three services, so many times. Only the first `web` publishes its port.
    """
    _PROJECT.parent.mkdir(exist_ok=True)
    _PROJECT.write_text(_project(copies))
    seconds: dict[str, tuple[list[float], ...]] = {change: ([], []) for change in _CHANGES}
    for _ in range(rounds + 1):  # The first round fills the caches, and is not counted.
        for tool, removal in enumerate(_REMOVALS):
            for change, commands in _CHANGES.items():
                seconds[change][tool].append(_run(commands[tool]))
                _wait_for_server()
            _run(removal)
    return {change: [times[1:] for times in both] for change, both in seconds.items()}


def _project(copies: int) -> str:
    head, services, _ = re.split("(?m)^(?:services|volumes):", _SERVICES)
    unpublished = re.sub(r"ports: \S+ ", "", services).replace("environment: [VERSION]", "")
    more = (
        re.sub(r"\b(web|app|db|rows)\b(?!:1)", rf"\g<1>{n}", unpublished) for n in range(1, copies)
    )
    volumes = "".join(f"rows{n or ''}: , " for n in range(copies))
    return f"{head}services:{services}{''.join(more)}volumes: {{{volumes}}}\n"


def install(rounds: int) -> tuple[list[float], list[float]]:
    """Return the seconds of each install by gear, and of each one by hand."""
    gear = []
    by_hand = []
    for _ in range(rounds + 1):
        gear.append(_run(_INSTALL.format(1)))
        _wait_for_server()
        _run("gear delete web")
        by_hand.append(_run(_BY_HAND))
        _wait_for_server()
        _run(f"systemctl stop by-hand && rm {_QUADLET} && systemctl daemon-reload")
    return gear[1:], by_hand[1:]  # The first round fills the caches.


def read() -> dict[str, float]:
    """Return the median seconds of each read, on a new connection."""
    _run(_INSTALL.format(1))
    _wait_for_server()
    medians = {path: median(_read(path) for _ in range(_READS)) for path in _PATHS}
    _run("gear delete web")
    return medians


def replace() -> tuple[int, int, float]:
    """Replace a socket-activated container twice, while clients keep requesting its page.

    Return the numbers of answered and of lost requests, and the slowest one's seconds.
    """
    _run(_INSTALL.format(1) + " --socket-activated")
    _wait_for_server()
    done = threading.Event()

    def client() -> list[tuple[bytes, float]]:
        results = []
        while not done.wait(0.005):
            began = time.monotonic()
            results.append((_page(), time.monotonic() - began))
        return results

    with ThreadPoolExecutor(_CLIENTS) as pool:
        clients = [pool.submit(client) for _ in range(_CLIENTS)]
        try:
            for version in (2, 1):
                _run(_INSTALL.format(version) + " --socket-activated --health-path /")
                if _page().strip() != b"%d" % version:
                    sys.exit(f"version {version} does not answer after its install")
        finally:
            done.set()
    _run("gear delete web")
    results = [result for future in clients for result in future.result()]
    lost = sum(not page for page, _ in results)
    return len(results) - lost, lost, max(seconds for _, seconds in results)


def _run(command: str) -> float:
    began = time.monotonic()
    subprocess.run(["sh", "-c", command], check=True, stdout=sys.stderr)
    return time.monotonic() - began


def _page() -> bytes:
    """Return the container's page, or nothing if the request fails."""
    connection = HTTPConnection("127.0.0.1", _PORT, timeout=30)
    try:
        connection.request("GET", "/")
        response = connection.getresponse()
        return response.read() if response.status == 200 else b""
    except (OSError, HTTPException):
        return b""
    finally:
        connection.close()


def _wait_for_server() -> None:
    deadline = time.monotonic() + 60
    while not _page():
        if time.monotonic() > deadline:
            sys.exit("the container does not answer")
        time.sleep(0.1)


def _read(path: str) -> float:
    began = time.monotonic()
    connection = HTTPConnection("localhost")
    with socket.socket(socket.AF_UNIX) as connection.sock:
        connection.sock.connect("/run/gear.sock")
        connection.request("GET", path)
        response = connection.getresponse()
        body = response.read()
    if response.status != 200:
        sys.exit(f"GET {path} failed: {body!r}")
    return time.monotonic() - began


if __name__ == "__main__":
    measurements: dict[str, Callable[[], object]] = {
        "install": lambda: install(int(sys.argv[2])),
        "compose": lambda: compose(int(sys.argv[2]), 1),
        "large-compose": lambda: compose(int(sys.argv[2]), 10),
        "read": read,
        "replace": replace,
    }
    print(json.dumps(measurements[sys.argv[1]]()))
