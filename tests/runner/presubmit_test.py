"""Which tests a change gets, in a small repository."""

import pytest

from release.source_tree.git import WorkTree
from services.lib.proc import run
from tests.runner.presubmit import SourceChange, choose, own_tests
from tools.lab.mode import Mode

IDIOMS = "tests/repository/idioms_test.py"
MAPS = "tests/repository/package_maps_test.py"
DOCS = "tests/repository/docs/structure_test.py"
SCRIPTS = "tests/repository/rootfs/scripts_test.py"
NAMES = "services/fleet/unit/names_test.py"
FILE = "services/fleet/unit/file_test.py"
FLEET = "services/fleet/main_test.py"
LAB = "tests/containers/gear_test.py"
OTHERS = (
    "services/fleet/unit/names.py",
    "services/fleet/static/page.js",
    "services/etcd/main_test.py",
    "docs/operate/README.md",
    "os/rootfs/overlay/usr/bin/old",
)


@pytest.fixture
def change(tmp_path):
    """Return a function that writes or removes files, and returns the change."""

    def write(files):
        for name, text in files.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            if text is None:
                (tmp_path / name).unlink()
            else:
                (tmp_path / name).write_text(text)

    def make(files):
        write(files)
        return SourceChange.since(WorkTree(tmp_path), "main")

    write(
        dict.fromkeys([IDIOMS, MAPS, DOCS, SCRIPTS, NAMES, FILE, FLEET, LAB, *OTHERS], "import a")
    )
    git = ("git", "-c", "user.name=Test", "-c", "user.email=test@example.org")
    for command in ("init -b main", "add -A", "commit -m start"):
        run([*git, *command.split()], cwd=tmp_path)
    return make


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({"services/fleet/unit/names.py": "import a\nb = 1"}, {NAMES, FILE, IDIOMS}),
        ({"services/fleet/unit/names.py": "import b"}, {NAMES, FILE, IDIOMS, MAPS}),
        ({"services/fleet/unit/names.py": None}, {NAMES, FILE, IDIOMS, MAPS}),
        ({"services/fleet/unit/new.py": ""}, {NAMES, FILE, IDIOMS, MAPS}),
        ({NAMES: "import a\nb = 1"}, {NAMES, IDIOMS}),
        ({"services/fleet/static/page.js": ""}, {FLEET}),
        ({"docs/operate/README.md": ""}, {DOCS}),
        ({"os/rootfs/overlay/usr/bin/old": ""}, {SCRIPTS}),
        ({LAB: "import a\nb = 1"}, {IDIOMS}),
        ({"env/pyvenv.cfg": "", "env/lib/six.py": ""}, set()),
    ],
)
def test_a_change_gets_the_tests_beside_it_and_those_of_its_rules(
    change, tmp_path, files, expected
):
    changed = change(files)
    assert set(choose(changed.paths, own_tests(tmp_path, changed), None).files) == expected


@pytest.mark.parametrize(
    ("path", "flavors"),
    [
        ("os/rootfs/overlay/usr/bin/old", []),
        ("os/rootfs/overlay/usr/bin/new", ["lean"]),
        ("os/metal/overlay/usr/bin/new", ["metal"]),
        ("os/packages/packages.lock", ["lean", "metal"]),
        ("services/fleet/unit/new.py", []),
    ],
)
def test_only_a_change_to_the_images_paths_outdates_an_inventory(change, path, flavors):
    assert change({path: ""}).outdated_inventories() == flavors


@pytest.mark.parametrize(
    ("path", "text", "expected"),
    [
        ("services/fleet/unit/names.py", "", False),
        ("docs/operate/README.md", "", False),
        ("services/fleet/ctl/list_test.py", "", False),
        ("services/fleet/ctl/list.py", "", True),
        ("services/health/report.py", "import argparse", True),
        ("docs/operate/README.md", "[2 s](../reference/benchmarks.md#etcd 'start')", True),
    ],
)
def test_commands_and_figures_outdate_the_generated_pages(change, tmp_path, path, text, expected):
    assert change({path: text}).may_outdate_pages(tmp_path) == expected


@pytest.mark.parametrize(
    ("lab", "files"), [(None, ()), (Mode.MACHINES, ()), (Mode.NAMESPACES, (LAB,))]
)
def test_the_affected_labs_run_or_are_named(lab, files):
    plan = choose(["services/containers/plan.py"], ["tests/release/cut_test.py"], lab)
    assert set(files) <= set(plan.files)
    assert not {"tests/release/cut_test.py", "tests/clusters/failover_test.py"} & set(plan.files)
    assert ("lab-containers" in [check.name for check in plan.left_out]) == (not files)
