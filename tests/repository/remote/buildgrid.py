"""A temporary BuildGrid server on the loopback interface."""

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import grpc

from tests.harness import ports

_START_TIMEOUT_S = 120.0
_STOP_TIMEOUT_S = 30.0

CONFIG = """\
server:
  - !channel
    address: "127.0.0.1:{port}"
    insecure-mode: true
authorization:
  method: none
storages:
  - !disk-storage &storage
    path: {directory}
caches:
  - !lru-action-cache &results
    storage: *storage
    max-cached-refs: 100000
    allow-updates: true
    cache-failed-actions: false
instances:
  - name: ''
    services:
      - !action-cache
        cache: *results
      - !cas
        storage: *storage
      - !bytestream
        storage: *storage
thread-pool-size: 60
"""


@contextmanager
def serve(program: Path, directory: Path) -> Iterator[str]:
    """Run the server with its storage in `directory`, and yield its URL once it is ready."""
    port = ports.reserve_one()
    config = directory / "server.yml"
    config.write_text(CONFIG.format(port=port, directory=directory / "storage"))
    env = {"PATH": os.defpath, "HOME": str(directory), "PEX_ROOT": str(directory / "pex")}
    command = [sys.executable, os.fspath(program), "server", "start", os.fspath(config)]
    with (directory / "server.log").open("wb") as log:
        server = subprocess.Popen(command, env=env, stdout=log, stderr=log)
    try:
        with grpc.insecure_channel(f"127.0.0.1:{port}") as channel:
            grpc.channel_ready_future(channel).result(_START_TIMEOUT_S)
        yield f"grpc://127.0.0.1:{port}"
    finally:
        server.terminate()
        server.wait(_STOP_TIMEOUT_S)
