"""The tutorial tests keep their machines off the network, and notice outdated output."""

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
    monkeypatch.setattr(tutorial, "missing_lines", lambda *_: [])
    tutorial.follow(page, tmp_path / "clone")
    typed = [call.args[0] for call in terminal.type.call_args_list]
    boots = [shlex.split(line) for line in typed if line.startswith("./strake boot")]
    assert boots
    for words in boots:
        assert "restrict=on" in words[words.index("--netdev") + 1].split(",")


def test_shown_output_may_differ_only_in_its_numbers():
    printed = "version:   401.2.10 (stable)\nslot: B, marked good\n"
    assert tutorial.missing_lines("version: 367.2.0 (stable)\nslot: …good\n…", printed) == []
    assert tutorial.missing_lines("version: 367.2.0 (alpha)", printed) != []
