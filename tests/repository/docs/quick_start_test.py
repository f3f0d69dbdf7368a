"""The quick start runs as typed."""

import re

import pytest

from tests.repository.docs.tutorial import clone, follow

pytestmark = pytest.mark.time_limit(7000)


def test_a_reader_updates_a_machine_and_rolls_it_back(tmp_path):
    with clone(tmp_path) as tree:
        done = follow("start/quick-start.md", tree)
        assert not (tree / "dist/repository").exists()
    first, second, last = (
        re.search(r"\b\d{3,}\.0\.\d+", output)[0]
        for command, output in done
        if command.startswith("strakectl status")
    )
    assert first == last != second
    assert any("jq-1." in output for _, output in done)
