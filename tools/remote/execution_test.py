"""Tests of running an action on a worker, including workers that fail or misbehave."""

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import grpc
import pytest

from tests.harness import ports
from tools.remote import action, client, execution, protocol
from tools.remote import reapi_pb2 as pb
from tools.remote.endpoint import Endpoint
from tools.remote.errors import RemoteError
from tools.remote.merkle import File
from tools.remote.testkit import run, script, worker
from tools.remote.worker import scheduler
from tools.remote.worker.runner import Runner
from tools.remote.worker.scheduler import Job
from tools.remote.worker.storage import Storage

WORKER = """
import signal, sys
from pathlib import Path
from tools.remote.testkit import worker
with worker(Path(sys.argv[1]), int(sys.argv[2])):
    print("ready", flush=True)
    signal.pause()
"""
# The test creates `go` in the worker's lasting directory.
WAITING = "echo waiting; until [ -e /cache/go ]; do sleep 0.1; done; echo made > out; printf end"


@pytest.fixture
def endpoint(tmp_path: Path) -> Iterator[Endpoint]:
    with worker(tmp_path / "worker") as started:
        yield started


def start_process(stack: ExitStack, directory: Path, port: int) -> subprocess.Popen[bytes]:
    process = subprocess.Popen(
        [sys.executable, "-c", WORKER, directory, str(port)],
        env={**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)},
        stdout=subprocess.PIPE,
    )
    stack.enter_context(process)
    stack.callback(process.kill)
    assert process.stdout.readline() == b"ready\n"
    return process


def test_inputs_and_outputs_arrive_intact(endpoint: Endpoint, tmp_path: Path) -> None:
    large = os.urandom(5 * protocol.CHUNK)
    inputs = {
        "in/größe 1": File.of(large),
        "in.empty": File.of(b""),
        "in/deep/tool": File.of(b"#!/bin/sh\n", executable=True),
        "nothing": None,
    }
    text = "test -d nothing && cp in/g* o/large && cp in/deep/tool in.empty o/"
    request = script(text, ["o/large", "o/tool", "o/in.empty"], inputs)
    lines: list[str] = []
    assert run(endpoint, request, tmp_path, lines.append).exit_code == 0
    assert (tmp_path / "o/large").read_bytes() == large
    assert (tmp_path / "o/in.empty").read_bytes() == b""
    assert [os.access(tmp_path / "o" / one, os.X_OK) for one in ("large", "tool")] == [False, True]
    assert {"upload 5 of 5 MiB", "download 5 of 5 MiB"} <= set(lines)

    lines.clear()
    run(endpoint, request, tmp_path, lines.append)
    assert lines[0] == "found in the worker's cache"


def test_output_is_shown_while_the_action_runs(endpoint: Endpoint, tmp_path: Path) -> None:
    lines: list[str] = []

    def report(line: str) -> None:
        lines.append(line)
        if line == "waiting":
            (tmp_path / "worker/cache/go").touch()

    run(endpoint, script(WAITING), tmp_path, report)
    assert lines[-3:] == [execution.RUNNING, "waiting", "end"]


def test_failure_is_returned_and_not_cached(endpoint: Endpoint, tmp_path: Path) -> None:
    request = script("echo x > out; echo ran >> /cache/runs; echo broken >&2; exit 3")
    for _ in range(2):
        assert run(endpoint, request, tmp_path) == execution.Result(3, "broken\n")
    assert (tmp_path / "worker/cache/runs").read_text() == "ran\nran\n"
    assert not (tmp_path / "out").exists()


@pytest.mark.parametrize(
    ("text", "message"), [(":", "an empty result"), (": > a", "a result without b")]
)
def test_incomplete_result_is_named_and_not_cached(
    endpoint: Endpoint, tmp_path: Path, text: str, message: str
) -> None:
    with pytest.raises(RemoteError, match=f"reported success, but returned {message}$"):
        run(endpoint, script(text, ["a", "b"]), tmp_path)
    assert not (tmp_path / "a").exists()
    assert not any((tmp_path / "worker/results").iterdir())


def test_empty_result_in_a_servers_cache_is_bypassed(
    endpoint: Endpoint, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Storage, "result", lambda *_: pb.ActionResult())
    lines: list[str] = []
    run(endpoint, script("echo made > out"), tmp_path, lines.append)
    assert (tmp_path / "out").read_text() == "made\n"
    assert lines[0].startswith("the server has cached an empty or failed result; starting")


@pytest.mark.parametrize("content", [b"made\n", b"input"])
def test_damaged_blob_is_replaced(endpoint: Endpoint, tmp_path: Path, content: bytes) -> None:
    request = script("echo made > out", inputs={"in": File.of(b"input")})
    run(endpoint, request, tmp_path)
    (tmp_path / "worker/blobs" / protocol.digest_of(content).hash).write_bytes(b"wrong")
    if content == b"input":
        request = script("cat in > out", inputs={"in": File.of(b"input")})
    run(endpoint, request, tmp_path)
    assert (tmp_path / "out").read_bytes() == content


def test_wrong_download_is_rejected(
    endpoint: Endpoint, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(client.Client, "download", lambda *_: iter([b"wrong"]))
    with pytest.raises(RemoteError, match="in 3 attempts: out does not match its digest"):
        run(endpoint, script("echo made > out"), tmp_path)
    assert not (tmp_path / "out").exists()


def test_full_disk_on_the_worker_is_named(
    endpoint: Endpoint, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Runner, "run", lambda *_: Path("/dev/full").write_text("x"))
    with pytest.raises(RemoteError, match="No space left on device"):
        run(endpoint, script(":"), tmp_path)


def test_broken_stream_reattaches_to_the_action(
    endpoint: Endpoint, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def watch_until_running(job: Job, active: object) -> Iterator[pb.Operation]:
        monkeypatch.undo()
        for operation in job.watch(active):
            yield operation
            if job.started:
                return

    monkeypatch.setattr(Job, "watch", watch_until_running)
    lines: list[str] = []

    def report(line: str) -> None:
        lines.append(line)
        if line.startswith("lost the connection"):
            (tmp_path / "worker/cache/go").touch()

    run(endpoint, script(WAITING), tmp_path, report)
    assert (tmp_path / "out").read_text() == "made\n"
    assert lines.count("waiting") == 1 and not any(execution.RETRYING in one for one in lines)


@pytest.mark.costly
@pytest.mark.parametrize("returns", [True, False])
def test_killed_worker(tmp_path: Path, returns: bool) -> None:
    port, directory = ports.reserve_one(), tmp_path / "worker"
    endpoint = Endpoint(f"grpc://127.0.0.1:{port}", timeout=300)
    lines: list[str] = []
    with ExitStack() as stack:
        first = start_process(stack, directory, port)

        def report(line: str) -> None:
            lines.append(line)
            if line == "waiting":
                first.kill()
            elif line.startswith("lost the connection") and returns and first.returncode is None:
                first.wait()
                (directory / "cache/go").touch()
                stack.enter_context(worker(directory, port))

        if returns:
            run(endpoint, script(WAITING), tmp_path, report)
            assert (tmp_path / "out").read_text() == "made\n"
            assert any("starting the step again (attempt 2 of 3)" in one for one in lines)
        else:
            with pytest.raises(RemoteError, match="lost the connection .* within 0.5 s"):
                run(replace(endpoint, timeout=0.5), script(WAITING), tmp_path, report)


def test_absent_server_is_named() -> None:
    url = f"grpc://127.0.0.1:{ports.reserve_one()}"
    with pytest.raises(RemoteError, match=f"cannot reach {url}: connection refused"):
        client.check(Endpoint(url))


def test_a_timeout_is_reported_as_one_and_not_retried(endpoint: Endpoint, tmp_path: Path) -> None:
    command = ["/bin/sh", "-c", "exec sleep 600"]
    request = action.create(command, {"PATH": "/usr/bin:/bin"}, {}, ["out"], timeout_s=0.05)
    lines: list[str] = []
    with pytest.raises(RemoteError, match=r"timed out on .*took longer than 0.05 s") as caught:
        run(endpoint, request, tmp_path, lines.append)
    assert "--remote-step-timeout" in caught.value.hint
    assert not any(execution.RETRYING in line for line in lines)


@pytest.mark.parametrize("code", ["PERMISSION_DENIED", "UNIMPLEMENTED", "INVALID_ARGUMENT"])
def test_a_refused_step_keeps_the_servers_reason(endpoint, tmp_path, monkeypatch, code):
    def refuse(*_):
        raise OSError

    status = pb.Status(code=grpc.StatusCode[code].value[0], message="no such pool")
    monkeypatch.setattr(Runner, "run", refuse)
    monkeypatch.setattr(scheduler, "_status", lambda _: status)
    with pytest.raises(RemoteError, match=f"did not run the step: {code}: no such pool"):
        run(endpoint, script(":"), tmp_path)
