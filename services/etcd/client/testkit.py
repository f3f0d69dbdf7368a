"""Test fixture: a real etcd cluster on free ports, using upstream etcd (package set `peers`)."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
import urllib.request
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from tests.harness.ports import reserve
from tests.harness.programs import programs

START_TIMEOUT_S = 60.0


def upstream_programs() -> Path:
    """Return the directory of upstream etcd's binaries. Raises DebianError if unavailable."""
    return programs("peers")


def python_env() -> dict[str, str]:
    """Return an environment in which Python subprocesses have this process's import path."""
    return {**os.environ, "PYTHONPATH": os.pathsep.join(filter(None, sys.path))}


@dataclass(slots=True)
class Node:
    """One member of a test cluster: its command line and, while it runs, its process."""

    name: str
    argv: tuple[str, ...]
    client_url: str
    log: Path
    process: subprocess.Popen[bytes] | None = None
    _log_start: int = field(default=0, init=False)

    @property
    def endpoint(self) -> str:
        """The client URL without an `http://` prefix, as users would write the endpoint."""
        return self.client_url.removeprefix("http://")

    def start(self) -> None:
        """Start the process. Use `wait_ready` to wait until it serves requests."""
        with self.log.open("ab") as log:
            self._log_start = log.tell()
            self.process = subprocess.Popen(self.argv, stdout=log, stderr=log, env=python_env())

    def stop(self, how: signal.Signals = signal.SIGKILL) -> None:
        """Stop the process with a signal. The default, SIGKILL, simulates a crash."""
        if self.process is not None:
            self.process.send_signal(how)
            self.process.wait(START_TIMEOUT_S)
            self.process = None

    def output(self) -> str:
        """Return the log since the last start, without what earlier processes have reported."""
        return self.log.read_bytes()[self._log_start :].decode(errors="replace")

    def wait_ready(self) -> None:
        """Wait until `/health` succeeds or, with TLS, until the log says the member is ready."""
        assert self.process is not None
        deadline = time.monotonic() + START_TIMEOUT_S
        while time.monotonic() < deadline and self.process.poll() is None:
            if self._is_ready():
                assert self.process.poll() is None, (
                    "another process is listening on the member's port"
                )
                return
            time.sleep(0.05)
        raise AssertionError(f"{self.name} did not come up: {self.log.read_text()[-2000:]}")

    def _is_ready(self) -> bool:
        if self.client_url.startswith("https:"):
            return "ready to serve client requests" in self.output()
        try:
            urllib.request.urlopen(f"{self.client_url}/health", timeout=2).close()
        except OSError:
            return False
        return True


@dataclass(slots=True)
class TestCluster:
    """The members of a running test cluster."""

    __test__ = False
    nodes: list[Node] = field(default_factory=list)

    @property
    def endpoints(self) -> tuple[str, ...]:
        """The endpoints of all members."""
        return tuple(node.endpoint for node in self.nodes)

    def __getitem__(self, index: int) -> Node:
        return self.nodes[index]


@contextmanager
def cluster(
    directory: Path,
    size: int = 1,
    program: tuple[str, ...] = (),
    options: Mapping[str, str] | None = None,
    ports: Sequence[int] = (),
    scheme: str = "http",
) -> Iterator[TestCluster]:
    """Run a cluster of upstream etcd, or of `program`, for the duration of the block.

    Upstream etcd runs without fsync, because the tests check its responses and not its durability.
    """
    command = program or (str(upstream_programs() / "etcd"), "--unsafe-no-fsync")
    ports = list(ports) or reserve(2 * size)
    peers = [f"http://127.0.0.1:{port}" for port in ports[size:]]
    names = [f"node{index}" for index in range(size)]
    initial = ",".join(f"{name}={peer}" for name, peer in zip(names, peers, strict=True))
    running = TestCluster()
    for index, name in enumerate(names):
        url = f"{scheme}://127.0.0.1:{ports[index]}"
        flags = {
            "name": name,
            "data-dir": str(directory / name),
            "listen-client-urls": url,
            "advertise-client-urls": url,
            "listen-peer-urls": peers[index],
            "initial-advertise-peer-urls": peers[index],
            "initial-cluster": initial,
            **(options or {}),
        }
        argv = (*command, *(f"--{flag}={value}" for flag, value in flags.items()))
        running.nodes.append(Node(name, argv, url, directory / f"{name}.log"))
    try:
        for node in running.nodes:
            node.start()
        for node in running.nodes:
            node.wait_ready()
        yield running
    finally:
        for node in running.nodes:
            node.stop()
