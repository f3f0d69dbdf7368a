import pytest

from release.workflows.qualify import table
from release.workflows.qualify.table import TableError

ROW = """
[[check]]
name = "one"
tier = "beta"
group = "updates"
summary = "It works."
cpu_minutes = 1
command = "try update"
"""
TABLE = f"[areas]\nall = []\n{ROW}"


def names(checks):
    return {check.name for check in checks}


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (TABLE + ROW, "more than one check is named one"),
        (TABLE + 'tests = ["a_test.py"]', "exactly one of"),
        (TABLE.replace("beta", "nightly"), "nightly"),
        (TABLE + 'needs = ["gpu"]', "gpu"),
        (TABLE + 'areas = ["elsewhere"]', "elsewhere"),
    ],
)
def test_a_wrong_row_is_refused(text, message):
    with pytest.raises(TableError, match=message):
        table.parse(text)


def test_each_channel_requires_the_checks_of_the_one_before():
    beta, stable, other = (names(table.required(c, long=True)) for c in ("beta", "stable", "lts"))
    assert table.required("alpha", long=True) == ()
    assert {"keys", "upgrade-previous"} < beta < stable == other
    assert stable == names(
        c for c in table.load() if c.tier in ("beta", "stable") and not c.optional
    )
    assert names(table.required("stable", long=False)) == {"keys", "boot", "update"}


@pytest.mark.parametrize(
    ("path", "some", "none"),
    [
        ("services/fleet/engine/__init__.py", {"cluster-faults", "upgrade"}, {"torture-raft"}),
        ("services/etcd/raft/node.py", {"raft-seeds", "torture-etcd"}, {"formats"}),
        ("tests/updates/slots_test.py", {"slots"}, {"state", "update"}),
        ("services/update/delta/wire_test.py", {"image-python"}, {"update"}),
        ("docs/operate/README.md", set(), {"update", "boot"}),
        ("services/lib/errors.py", {"update", "torture-raft"}, set()),
        ("services/health/__init__.py", {"lab-problems"}, {"torture-raft"}),
        ("cli/commands/releases/cut.py", {"cut"}, {"cluster-faults"}),
        ("tests/clusters/life/__init__.py", {"cluster-life"}, {"formats"}),
        ("ruff.toml", set(), {"update", "cut"}),
        ("a/new/folder.py", {"update", "torture-raft"}, set()),
    ],
)
def test_a_change_picks_the_checks_that_it_can_affect(path, some, none):
    found = names(table.affected(table.load(), [path]))
    assert some <= found
    assert not none & found
