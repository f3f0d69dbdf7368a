"""The first-release tutorial runs as typed."""

import re

import pytest

from tests.repository.docs.tutorial import clone, follow

pytestmark = pytest.mark.time_limit(7000)


def test_a_reader_publishes_a_stable_release_updates_a_machine_and_rolls_it_back(tmp_path):
    with clone(tmp_path) as tree:
        done = follow("release/first-release.md", tree)
        assert list(tree.glob("dist/repository-acme/targets/stable/*/*.qcow2"))
        assert not list(tree.glob("dist/os.kernel"))
    first, second, last = (
        re.search(r"\b\d{3,}\.\d+\.\d+", output)[0]
        for command, output in done
        if command == "strakectl status"
    )
    assert first == last != second
    assert "Acme OS" in (tmp_path / "third.log").read_text(errors="replace")
    assert "Acme OS" in dict(done)["./strake serve --brand acme"]
    assert "enable --now refresh-acme.timer" in (tmp_path / "calls").read_text()
