"""The quick start runs as typed."""

import pytest

from tests.repository.docs.tutorial import clone, follow

pytestmark = pytest.mark.time_limit(7000)


def test_a_reader_runs_a_container_from_a_config(tmp_path):
    with clone(tmp_path) as tree:
        done = follow("start/quick-start.md", tree)
    (page,) = (output for command, output in done if command.startswith("curl "))
    assert "Hello from a container" in page
    assert "os/kernel" not in (tmp_path / "third.log").read_text(errors="replace")
