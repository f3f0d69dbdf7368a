"""The ssh transport, with a script in place of ssh and the real `dial-stdio` behind it."""

import os
import shlex
import sys

import pytest

from services.containers.api.errors import Unreachable
from services.containers.api.messages import Response
from services.containers.api.testkit import route, serving
from services.containers.client import Client, parse_host, ssh

_DIAL = """
import sys
from services.containers.client import transports
from services.containers.daemon.stdio import dial_stdio
transports.SOCKET = bytes.fromhex(sys.argv[1])
dial_stdio(None, None)
"""


@pytest.fixture
def fake_ssh(tmp_path, monkeypatch):
    """Return a function that sets what ssh does, and returns the file of its command lines."""
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setenv("PYTHONPATH", os.pathsep.join(sys.path))
    monkeypatch.setattr(ssh, "_has_terminal", lambda: False)

    def install(script):
        (tmp_path / "ssh").write_text(
            '#!/bin/sh\n[ "$1" != -G ] || exec echo connecttimeout 60\n'
            f'echo "$*" >>{tmp_path}/calls\n{script}\n'
        )
        (tmp_path / "ssh").chmod(0o755)
        return tmp_path / "calls"

    return install


def test_one_session_carries_every_request_despite_a_talkative_shell(fake_ssh, tmp_path):
    table = [route("PUT", "/{name}", lambda request: Response(request.params["name"]))]
    host = parse_host("core@[2001:db8::1]:2022")
    with serving(tmp_path, table) as running, Client() as client:
        dial = shlex.join([sys.executable, "-c", _DIAL, running.path.hex()])
        calls = fake_ssh(f"printf Welcome; exec {dial}")
        for name in ("a", "100% $b?\n#"):
            assert client.request(host, "PUT", f"/{name}").data == name
    (call,) = calls.read_text().splitlines()
    assert "-l core -p 2022 -- 2001:db8::1 sh -c" in call
    assert "ServerAliveInterval" in call and "ConnectTimeout" not in call


@pytest.mark.parametrize(
    ("stderr", "status", "message"),
    [
        ("banner\nssh: No route to host", 255, "db: cannot connect over ssh: No route to host"),
        ("sh: 1: exec: strake: not found", 127, "db: gear is not installed there"),
        ("error: no socket\nhint: enable it", 1, "db: no socket"),
        ("Account is not available.", 1, "db: cannot start gear: Account is not available"),
    ],
)
def test_a_failure_is_one_line_and_is_waited_for_once(fake_ssh, stderr, status, message):
    calls = fake_ssh(f"echo {shlex.quote(stderr)} >&2; exit {status}")
    with Client() as client:
        for _ in range(2):
            with pytest.raises(Unreachable) as error:
                client.request(parse_host("db"), "GET", "/")
            assert error.value.message == message
    assert len(calls.read_text().splitlines()) == 1


def test_only_a_second_attempt_may_prompt(fake_ssh, monkeypatch):
    monkeypatch.setattr(ssh, "_has_terminal", lambda: True)
    calls = fake_ssh("echo 'a@db: Permission denied (password).' >&2; exit 255")
    with pytest.raises(Unreachable) as error:
        ssh.connect(parse_host("db"), {})
    assert ["BatchMode" in call for call in calls.read_text().splitlines()] == [True, False]
    assert "core@db" in error.value.hint
