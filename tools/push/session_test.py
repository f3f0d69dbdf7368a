"""The real server, behind a shell in the place of ssh."""

import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tools.push.errors import Disconnected, PushError
from tools.push.session import Session

SUDO = f'#!/bin/sh\nshift 2\nexec "{sys.executable}" "$@"\n'


@pytest.fixture
def session(tmp_path: Path) -> Iterator[Session]:
    (tmp_path / "sudo").write_text(SUDO)
    (tmp_path / "sudo").chmod(0o755)
    ssh = ("/bin/sh", "-c", 'printf "a greeting without a newline"; eval "$0"')
    with closing(Session("bench", ssh, {"PATH": str(tmp_path)})) as opened:
        yield opened


def test_the_machine_gets_its_modules_from_the_host(session: Session) -> None:
    assert session.call("layer:restart", units=[], links={}) == {}
    session.close()
    assert session.call("layer:restart", units=[], links={"/missing": "a.service"}) == {}


def test_an_error_names_the_machine_and_leaves_the_connection_usable(session: Session) -> None:
    with pytest.raises(PushError, match="bench: ModuleNotFoundError: the work tree has no module"):
        session.call("missing:function")
    assert session.call("layer:restart", units=[], links={}) == {}


def test_a_refusal_of_sudo_is_explained(session: Session, tmp_path: Path) -> None:
    (tmp_path / "sudo").write_text("#!/bin/sh\necho 'sudo: a password is required' >&2\n")
    with pytest.raises(Disconnected, match="a password is required") as caught:
        session.call("facts:machine")
    assert "without a password" in caught.value.hint


def test_a_connection_that_ends_between_two_calls_is_noticed(session: Session) -> None:
    assert not session.has_ended
    session.call("layer:restart", units=[], links={})
    assert not session.has_ended
    session._process.stdin.close()
    session._process.wait(10)
    assert session.has_ended
    session.close()
    assert not session.has_ended
