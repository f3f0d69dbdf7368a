"""The first-release tutorial runs as typed."""

import pytest

from tests.repository.docs.tutorial import clone, follow

pytestmark = pytest.mark.time_limit(7000)


def test_a_reader_publishes_a_stable_release_of_a_new_brand(tmp_path):
    with clone(tmp_path) as tree:
        done = dict(follow("release/first-release.md", tree))
        assert list(tree.glob("dist/repository-acme/targets/stable/*/*.qcow2"))
    assert "Acme OS" in done["grep PRETTY_NAME /etc/os-release"]
    assert "Acme OS" in done["./strake serve --brand acme"]
    assert "enable --now refresh-acme.timer" in (tmp_path / "calls").read_text()
