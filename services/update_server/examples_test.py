from pathlib import Path

import pytest

_HERE = Path(__file__).parent


@pytest.mark.parametrize("name", ["update-server.service", "nginx.conf", "Containerfile"])
def test_the_manual_shows_the_files_that_are_tested(name):
    page = _HERE.parents[1] / "docs/update-server/production.md"
    assert f"\n{(_HERE / 'deploy' / name).read_text()}```" in page.read_text()
