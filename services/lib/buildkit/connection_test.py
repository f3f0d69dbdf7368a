"""The search for a daemon, and what the client says about other servers."""

import socket
import threading
from contextlib import ExitStack
from pathlib import Path

import pytest

from services.lib.buildkit import Client, DaemonError, MissingFeature, Output, find_daemon
from services.lib.buildkit.plan import Daemon, SolvePlan


@pytest.mark.parametrize(
    ("response", "message"),
    [
        (
            b"HTTP/1.1 404 Not Found\r\nLibpod-Api-Version: 5\r\n\r\n",
            "podman at .* has no BuildKit",
        ),
        (b"", "cannot connect to .*: timed out"),
    ],
)
def test_other_servers_are_named(response, message):
    done = threading.Event()

    def answer():
        with server.accept()[0] as peer:
            peer.sendall(response)
            done.wait()

    with socket.create_server(("127.0.0.1", 0)) as server:
        threading.Thread(target=answer, daemon=True).start()
        env = {"DOCKER_HOST": f"tcp://127.0.0.1:{server.getsockname()[1]}"}
        with pytest.raises(DaemonError, match=message):
            find_daemon(env, timeout=60 if response else 0.1)
    done.set()


def test_addresses_that_lead_nowhere(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(DaemonError, match="cannot connect to unix://none: No such file"):
        Client("unix://none")
    with pytest.raises(DaemonError, match="is not supported"):
        Client("docker-container://builder")


@pytest.mark.parametrize(
    "output", [Output("oci", Path("a")), Output("registry", None, {"name": "a"})]
)
def test_what_dockerd_would_drop_or_refuse_is_named_before_the_build(output):
    plan = SolvePlan(Daemon(("linux/amd64",), is_docker=True, is_limited=True), ExitStack())
    with pytest.raises(MissingFeature, match="without the containerd image store"):
        plan.add_output(output)
