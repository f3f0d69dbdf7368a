import pytest

from release.workflows.comparison.regressions import lost_packages
from release.workflows.hotfix.contents import Contents
from services.lib.release.version import Version


def release(names):
    packages = {name: {"version": "1"} for name in names.split()}
    return Contents(Version(400, 0, 0), "", {"packages": packages})


@pytest.mark.parametrize(
    ("old", "new", "lost"),
    [
        ("postgresql-17 postgresql-client-17", "postgresql-18", ["postgresql-17"]),
        ("postgresql-17 postgresql-18", "postgresql-18", ["postgresql-17"]),
        ("postgresql-17", "postgresql-17 postgresql-18", []),
        ("postgresql-17", "bash", []),
        ("postgresql-client-17 gcc-14", "postgresql-client-18 gcc-16", []),
    ],
)
def test_a_database_that_the_new_server_cannot_open_is_a_loss(old, new, lost):
    assert [found.name for found in lost_packages(release(old), release(new))] == lost
