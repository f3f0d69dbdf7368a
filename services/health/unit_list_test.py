import os

import pytest

from services.health import unit_list


@pytest.fixture
def systemctl(monkeypatch):
    """Return a function that starts a shell script in place of systemctl."""
    spawn = os.posix_spawn

    def start(script):
        argv, env = ("sh", "-c", script), dict(os.environ)
        monkeypatch.setattr(
            os, "posix_spawn", lambda *_, **more: spawn("/bin/sh", argv, env, **more)
        )
        unit_list.request()

    return start


@pytest.mark.parametrize(("script", "expected"), [("echo a", "a\n"), ("echo a; exit 1", None)])
def test_only_a_whole_list_is_taken_and_only_once(systemctl, script, expected):
    systemctl(script)
    assert unit_list.take(60) == expected
    assert unit_list.take(60) is None


def test_a_request_that_hangs_is_ended(systemctl):
    systemctl("exec sleep 600")
    with pytest.raises(TimeoutError):
        unit_list.take(0)
