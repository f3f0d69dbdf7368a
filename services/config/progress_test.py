import pytest

from services.config import progress
from services.lib.machine import problems


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("waiting for https://a:b@host:8443/key?t=1: timed out", "https://host:8443: timed out"),
        ("downloading from http://[::1]/key", "from http://[::1]"),
        ("waiting for http://host: refused", "http://host: refused"),
    ],
)
def test_only_the_server_is_named(tmp_path, text, shown):
    progress.announce(progress.Stage.WAITING, text, tmp_path)
    (problem,) = problems.posted(0, tmp_path)
    assert problem.message.endswith(shown)
    progress.finish(tmp_path)
    assert problems.posted(0, tmp_path) == []
