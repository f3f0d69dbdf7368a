"""Test helpers that run discovery services, members and proxies as processes on free ports."""

from __future__ import annotations

import signal
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from services.etcd.client.testkit import START_TIMEOUT_S, Node, upstream_programs
from services.etcd.v2.testkit import OURS
from tests.harness.ports import reserve, reserve_one


class Processes:
    """Starts programs without waiting for them. As a context manager, it kills them on exit."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._nodes: list[Node] = []

    def __enter__(self) -> Processes:
        return self

    def __exit__(self, *raised: object) -> None:
        for node in self._nodes:
            node.stop(signal.SIGKILL)

    def service(self, name: str, *flags: str) -> Node:
        """Start a discovery service."""
        address = f"127.0.0.1:{reserve_one()}"
        argv = (sys.executable, "-m", "services.etcd.discovery", f"--listen={address}", *flags)
        return self._start(name, argv, f"http://{address}")

    def etcd(self, name: str, *flags: str, upstream: bool = False, scheme: str = "http") -> Node:
        """Start this server or upstream's. `flags` override the generated ones."""
        client_port, peer_port = reserve(2)
        client = f"{scheme}://127.0.0.1:{client_port}"
        peer = f"http://127.0.0.1:{peer_port}"
        argv = (
            *((str(upstream_programs() / "etcd"), "--unsafe-no-fsync") if upstream else OURS),
            f"--name={name}",
            f"--data-dir={self.directory / name}",
            f"--listen-client-urls={client}",
            f"--advertise-client-urls={client}",
            f"--listen-peer-urls={peer}",
            f"--initial-advertise-peer-urls={peer}",
            "--heartbeat-interval=50",
            "--election-timeout=500",
            "--enable-v2",
            *flags,
        )
        return self._start(name, argv, client)

    def _start(self, name: str, argv: Sequence[str], url: str) -> Node:
        node = Node(name, tuple(argv), url, self.directory / f"{name}.log")
        self._nodes.append(node)
        node.start()
        return node


def peer_url(node: Node) -> str:
    """Return the peer URL of a node that `Processes.etcd` started."""
    return next(arg for arg in node.argv if arg.startswith("--listen-peer-urls=")).partition("=")[2]


def exit_status(node: Node) -> int:
    """Wait for a process to exit by itself."""
    assert node.process is not None
    return node.process.wait(START_TIMEOUT_S)


def eventually(condition: Callable[[], object]) -> None:
    """Poll until `condition` is true."""
    deadline = time.monotonic() + START_TIMEOUT_S
    while not condition():
        assert time.monotonic() < deadline, "the condition did not become true"
        time.sleep(0.03)


def wait_for_log(node: Node, text: str) -> None:
    """Wait until a running process has logged `text`."""

    def logged() -> bool:
        assert node.process is not None and node.process.poll() is None, node.log.read_text()
        return text in node.output()

    eventually(logged)
