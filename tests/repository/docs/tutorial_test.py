"""The machines of the tutorial tests stay off the network."""

import shlex
from unittest.mock import MagicMock

import pytest

from tests.repository.docs import tutorial


@pytest.mark.parametrize("page", ["start/quick-start.md", "release/first-release.md"])
def test_every_machine_is_booted_with_a_restricted_network(page, tmp_path, monkeypatch):
    terminal = MagicMock()
    monkeypatch.setattr(tutorial, "Terminal", lambda *_: terminal)
    monkeypatch.setattr(tutorial, "build_opener", MagicMock())
    monkeypatch.setattr(tutorial, "cache_dir", lambda: tmp_path)
    tutorial.follow(page, tmp_path / "clone")
    typed = [call.args[0] for call in terminal.type.call_args_list]
    boots = [shlex.split(line) for line in typed if line.startswith("./strake boot")]
    assert boots
    for words in boots:
        assert "restrict=on" in words[words.index("--netdev") + 1].split(",")
