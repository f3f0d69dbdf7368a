"""Tests of the supervisor script, with a podman that runs each app's name as a shell script."""

import os
import signal
import subprocess
import time

import pytest

from services.containers.rkt import supervisor

PODMAN = """#!/bin/sh
for name; do :; done
case $1 in
start) trap "" TERM; touch starting; sleep 0.1; trap - TERM
    echo $$ >"$name.pid"; exec sh "$name" ;;
container) [ -s "$name.pid" ] || echo initialized ;;
kill) kill -s "${2#*=}" "$(cat "$name.pid")" ;;
stop) [ "$2" = --ignore ] || kill -s KILL $(cat ./*.pid) ;;
esac
"""
WAITS = "echo ready; exec sleep 60"


@pytest.fixture
def start(tmp_path):
    (tmp_path / "podman").write_text(PODMAN)
    (tmp_path / "podman").chmod(0o755)
    (tmp_path / "status").mkdir()
    processes = []

    def start(prelude="", **apps):
        for name, text in apps.items():
            (tmp_path / f"pod-{name}").write_text(text)
        script = supervisor.script(tmp_path, "pod", list(apps), [], 9, False)
        env = {"PATH": f"{tmp_path}:{os.defpath}"}
        # Under nohup, SIGHUP is ignored, and a shell cannot trap a signal that it inherits so.
        argv = ["env", "--default-signal", "bash", "-c", prelude + script]
        processes.append(subprocess.Popen(argv, env=env, cwd=tmp_path, stdout=subprocess.PIPE))
        return processes[-1]

    yield start
    for process in processes:
        process.kill()
        process.communicate()


def statuses(directory):
    return {path.name: int(path.read_text()) for path in (directory / "status").iterdir()}


def test_the_pod_runs_until_every_app_has_succeeded(start, tmp_path):
    assert start(a="true", b="true", c="sleep 0.2").wait(30) == 0
    assert statuses(tmp_path) == {"a": 0, "b": 0, "c": 0}
    assert (tmp_path / "finished").exists()


def test_a_failed_app_ends_the_pod_with_its_status(start, tmp_path):
    assert start(a=WAITS, b="exit 3").wait(30) == 3
    assert statuses(tmp_path) == {"a": 143, "b": 3}


@pytest.mark.parametrize(
    ("app", "sent", "status"),
    [
        (WAITS, signal.SIGTERM, 0),
        ("trap 'exit 7' TERM; echo ready; while sleep 0.05; do :; done", signal.SIGTERM, 7),
        ("trap 'exit 8' HUP; echo ready; while sleep 0.05; do :; done", signal.SIGHUP, 8),
    ],
)
def test_signals_reach_the_app(start, app, sent, status):
    process = start(a=app)
    assert process.stdout.readline() == b"ready\n"
    process.send_signal(sent)
    assert process.wait(30) == status


def test_the_app_ends_if_the_supervisor_is_killed(start):
    process = start(a=WAITS)
    process.stdout.readline()
    process.kill()
    assert process.communicate(timeout=30)[0] == b""


def test_a_stop_request_is_not_lost_while_the_app_starts(start, tmp_path):
    process = start(a=WAITS)
    deadline = time.monotonic() + 30
    while not (tmp_path / "starting").exists() and time.monotonic() < deadline:
        time.sleep(0.005)
    process.terminate()
    assert process.wait(30) == 0


@pytest.mark.costly
def test_an_app_that_ends_just_before_the_wait_is_noticed(start, tmp_path):
    kill_b_before_the_wait = """
    wait() {
        unset -f wait
        until [ -s pod-b.pid ]; do sleep 0.01; done
        while kill -s KILL "$(cat pod-b.pid)"; do sleep 0.01; done 2>/dev/null
        wait "$@"
    }
    """
    assert start(kill_b_before_the_wait, a=WAITS, b=WAITS).wait(30) == 137
    assert statuses(tmp_path) == {"a": 143, "b": 137}


def test_an_app_that_ignores_the_stop_request_is_killed(start, monkeypatch):
    monkeypatch.setattr(supervisor, "STOP_TIMEOUT_S", 0.1)
    process = start(a=f"trap '' TERM; {WAITS}")
    process.stdout.readline()
    process.terminate()
    assert process.wait(30) == 137
