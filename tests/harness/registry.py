"""Debian's docker-registry on loopback, and a relay that counts a client's traffic."""

import json
import select
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from services.lib.errors import StrakeError
from tests.harness.ports import reserve_one
from tests.harness.programs import programs

_START_TIMEOUT_S = 60
_IDLE_TIMEOUT_S = 300


@contextmanager
def docker_registry(directory: Path, **settings: dict[str, object]) -> Iterator[int]:
    """Run a registry that stores its data in `directory`, and yield its port.

    `settings` are added to the sections of its configuration.

    Raises:
        StrakeError: the registry did not start.
    """
    port = reserve_one()
    config: dict[str, object] = {
        "version": "0.1",
        **settings,
        "storage": {"filesystem": {"rootdirectory": str(directory)}, "delete": {"enabled": True}},
        "http": {"addr": f"127.0.0.1:{port}", **settings.get("http", {})},
    }
    directory.mkdir(parents=True, exist_ok=True)
    file = directory / f"{port}.yml"
    log = directory / f"{port}.log"
    file.write_text(json.dumps(config))
    argv = [str(programs("registries") / "docker-registry"), "serve", str(file)]
    with log.open("wb") as out, subprocess.Popen(argv, stdout=out, stderr=out, env={}) as process:
        try:
            deadline = time.monotonic() + _START_TIMEOUT_S
            while not _listens(port):
                if process.poll() is not None or time.monotonic() > deadline:
                    raise StrakeError(f"docker-registry did not start: {log.read_text()[-500:]}")
                time.sleep(0.02)
            yield port
        finally:
            process.kill()


def blob_file(directory: Path, sha256: str) -> Path:
    """Return the file in which the registry in `directory` stores a blob."""
    return directory / "docker/registry/v2/blobs/sha256" / sha256[:2] / sha256 / "data"


def splice(client: socket.socket, port: int, sizes: list[int] | None = None) -> None:
    """Connect a client with a port on loopback. The size of each transfer is added to `sizes`."""
    with suppress(OSError), socket.create_connection(("127.0.0.1", port)) as server:
        other = {client: server, server: client}
        while ready := select.select(list(other), [], [], _IDLE_TIMEOUT_S)[0]:
            if not (data := ready[0].recv(1 << 16)):
                return
            if sizes is not None:
                sizes.append(len(data))
            other[ready[0]].sendall(data)


def _listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0
