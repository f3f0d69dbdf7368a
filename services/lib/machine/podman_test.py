"""podman gets the right environment and sockets, and its errors become one line."""

import os

import pytest

from services.lib import proc
from services.lib.machine import podman


@pytest.fixture
def program(tmp_path, monkeypatch):
    """Put a shell script named podman first on both search paths."""
    path = f"{tmp_path}:/usr/bin:/bin"
    monkeypatch.setattr(proc, "FIXED_ENV", {**proc.FIXED_ENV, "PATH": path})
    monkeypatch.setenv("PATH", path)

    def install(script):
        (tmp_path / "podman").write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / "podman").chmod(0o755)

    return install


def test_a_service_uses_roots_logins_and_a_command_those_of_its_caller(program, monkeypatch):
    program('echo "$HOME $https_proxy $REGISTRY_AUTH_FILE $NOTIFY_SOCKET $*"')
    ours = {"HOME": "/u", "https_proxy": "p", "REGISTRY_AUTH_FILE": "a", "NOTIFY_SOCKET": "n"}
    for name, value in ours.items():
        monkeypatch.setenv(name, value)
    assert podman.run("ps").text.split() == ["/root", "p", "ps"]
    done = podman.run("ps", environment=podman.caller_environment())
    assert done.text.split() == ["/u", "p", "a", "ps"]


def test_activated_sockets_are_addressed_to_podman(program, monkeypatch):
    program('[ "$LISTEN_PID" = $$ ] && [ -e "/dev/fd/$1" ] && echo "$LISTEN_FDS"')
    monkeypatch.setenv("LISTEN_FDS", "1")
    with open(os.devnull) as file:
        assert podman.run(str(file.fileno()), sockets=[file.fileno()]).text == "1\n"


def test_a_missing_podman_has_a_hint(tmp_path):
    with pytest.raises(proc.ProgramNotFound, match="podman is not installed") as caught:
        podman.run("ps", environment={"PATH": str(tmp_path)})
    assert caught.value.hint


@pytest.mark.parametrize(
    ("stderr", "reason"),
    [
        (b"Trying to pull a...\nError: a: not found\n", "a: not found"),
        (b"Error: 2 errors occurred:\n * one\n * two\n", "2 errors occurred: * one * two"),
        (b"warning\npanic\n\n", "panic"),
        (b"", "podman gave no reason"),
    ],
)
def test_the_reason_is_the_last_error(stderr, reason):
    assert podman.reason(proc.Completed(("podman",), 125, b"", stderr, 0)) == reason
