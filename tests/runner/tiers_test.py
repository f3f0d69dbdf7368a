import re

import pytest

from release.workflows.qualify import table
from release.workflows.qualify.table import Tier
from services.lib.errors import StrakeError
from tests.runner import tiers
from tests.runner.specs import Specs
from tools.lab.mode import Choice, Mode

UPDATE_LABS = {"lab-etc", "lab-machine", "lab-package-files"}


@pytest.fixture
def select(tmp_path):
    for directory in ("tests/updates", "tests/clusters", "services/fleet", "services/etcd"):
        (tmp_path / directory).mkdir(parents=True)

    def of(command, lab=Mode.NAMESPACES):
        arguments, asked = tiers.without_tier(command.split())
        specs = Specs.parse(arguments, tmp_path)
        return tiers.select(table.load(), specs, arguments, asked).on_host(lab)

    return of


def names(checks):
    return {check.name for check in checks}


@pytest.mark.parametrize(
    ("command", "tier"),
    [
        ("test ::", "change"),
        ("test --force :: -- -k watch", "change"),
        ("--tag=-e2e test ::", "change"),
        ("--changed-since=main test", "change"),
        ("--changed-since origin/main test", "change"),
        ("test --tier=change services/fleet::", "change"),
        ("test --tier=merge ::", "merge"),
        ("test --tier=merge services/fleet/a_test.py", "merge"),
        ("test services/fleet::", None),
        ("test services/fleet", None),
        ("test :: services/fleet::", None),
        ("--tag=slow test ::", None),
        ("--tag e2e test ::", None),
        ("test services/fleet/a_test.py -- ::", None),
        ("test --tier=merge tests/updates/slots_test.py", None),
    ],
)
def test_only_the_whole_tree_leaves_out_costly_tests_by_default(select, command, tier):
    assert select(command).tier == tier


@pytest.mark.parametrize(
    "command", ["test ::", "lint check test ::", "test --test-batch-size 4 ::"]
)
def test_the_default_tier_has_no_lab_no_machine_and_no_build(select, command):
    selection = select(command)
    assert (selection.tier, selection.checks) == (Tier.CHANGE, ())
    assert names(selection.left_out) == {check.name for check in table.load() if check.tests}


def test_the_merge_tier_has_all_its_checks_and_no_others(select):
    merge = {check.name for check in table.load() if check.tier is Tier.MERGE}
    assert {"start-metal", "lab-cluster", "cut"} <= merge
    assert names(select("test --tier=merge ::").checks) == merge


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("test tests/clusters::", {"lab-cluster"}),
        ("test services/etcd::", {"etcd-programs", "etcd-compiled-transport"}),
        ("test tests/updates", UPDATE_LABS),
        ("test --tier=merge tests/updates", {*UPDATE_LABS, "one-update"}),
        ("test --tier=change tests/updates", set()),
        ("test tests/updates/slots_test.py", {"slots"}),
    ],
)
def test_a_directory_has_its_checks_of_the_merge_tier_but_no_kernel(select, command, expected):
    assert names(select(command).checks) == expected


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ("test --force tests/clusters:: -- -k fleet", True),
        ("--tag=-disk-image test cli/hints_test.py tests/containers/gear_test.py", True),
        ("--tag=-e2e test ::", False),
        ("test tests/repository/docs:tests", False),
        ("test tests/repository/docs:", True),
        ("--changed-since=main test", False),
    ],
)
def test_an_option_or_a_target_may_leave_out_the_labs(arguments, expected):
    assert tiers.is_unfiltered(arguments.split()) == expected


@pytest.mark.parametrize(
    ("arguments", "kept", "tier"),
    [
        ("test ::", "test ::", None),
        ("test --tier=merge ::", "test ::", "merge"),
        ("--tier merge test :: -- --tier=x", "test :: -- --tier=x", "merge"),
    ],
)
def test_the_tier_is_taken_out_of_the_arguments(arguments, kept, tier):
    assert tiers.without_tier(arguments.split()) == (kept.split(), tier)


@pytest.mark.parametrize("arguments", ["test --tier=beta ::", "test :: --tier"])
def test_another_tier_is_refused(arguments):
    with pytest.raises(StrakeError, match="takes change or merge"):
        tiers.without_tier(arguments.split())


def test_a_run_says_what_it_builds_and_what_it_leaves_out(select):
    def said(command):
        return "\n".join(tiers.announcement(select(command), 2))

    assert re.fullmatch(r"This is the change tier.*--tier=merge ::`\.", said("test ::"))
    assert "kernel takes about 30 minutes" in said("test --tier=merge ::")
    assert "./strake qualify" in said("test --tier=merge ::")
    assert "kernel" not in said("test tests/updates::")
    assert "--tier=merge`: one-update\n" in said("test tests/updates::")
    assert said("test services/fleet/a_test.py") == ""


def test_a_host_without_namespaces_is_told_what_is_slow_and_what_did_not_run(select):
    selection = select("test --tier=merge ::", Mode.MACHINES)
    assert tiers.remark(selection).endswith("does not allow namespaces: lab-etc, lab-package-files")
    assert tiers.remark(select("test --tier=merge ::")) == ""
    machines = Choice(Mode.MACHINES, "no newuidmap", "install it")
    slow = "\n".join(tiers.warning(selection, machines))
    assert re.search(r"because no newuidmap\. .* about \d+ minutes\.\nhint: install it\n", slow)
    assert tiers.warning(selection, Choice(Mode.USER_NAMESPACES)) == []
    assert tiers.warning(select("test ::", Mode.MACHINES), machines) == []


def selected(options):
    (option,) = options
    sign, pattern = re.fullmatch("--filter-address-regex=([-+])(.*)", option).groups()
    files = ["cli/main_test.py", *(file for check in table.load() for file in check.tests)]
    return {file for file in files if bool(re.search(pattern, f"{file}:e2e")) == (sign == "+")}


@pytest.mark.parametrize("lab", Mode)
def test_emulated_machines_run_last_on_a_small_host_and_no_test_is_lost(select, lab):
    selection = select("test --tier=merge ::", lab)
    (whole,) = tiers.parts(selection, 8, kvm=False)
    assert tiers.parts(selection, 2, kvm=True) == [whole]
    assert ("tests/updates/etc_test.py" in selected(whole)) == (lab is not Mode.MACHINES)
    assert "tests/updates/slots_test.py" not in selected(whole)
    first, last = map(selected, tiers.parts(selection, 2, kvm=False))
    assert last == {
        "tests/machine/start_metal_test.py",
        "tests/machine/start_test.py",
        "tests/updates/update_test.py",
    }
    assert first == selected(whole) - last


def test_the_change_tier_is_one_run_of_the_unit_tests(select):
    (options,) = tiers.parts(select("test ::"), 2, kvm=False)
    assert selected(options) == {"cli/main_test.py"}


@pytest.mark.parametrize(
    ("arguments", "is_left_out"),
    [
        ("tests::", True),
        ("./tests/updates/::", True),
        ("//tests/updates:", True),
        ("tests/updates", True),
        ("tests", False),
        ("tests/update::", False),
        ("tests:: tests/updates/slots_test.py", False),
        (":: tests/updates:machines", False),
    ],
)
def test_a_directory_leaves_out_its_long_tests_unless_named(select, arguments, is_left_out):
    assert ("slots" in names(select(arguments).left_out)) == is_left_out


@pytest.mark.parametrize("spec", ["::", "tools/new::", "tools/new", "tools/new/a_test.py"])
def test_a_test_without_a_build_file_is_reported(spec, tmp_path):
    (tmp_path / "tools/new").mkdir(parents=True)
    (tmp_path / "tools/new/a_test.py").touch()
    specs = Specs.parse(["test", spec], tmp_path)
    with pytest.raises(StrakeError, match="would not run tools/new/a_test.py: "):
        specs.require_build_files(tmp_path)
    Specs.parse(["cli::"], tmp_path).require_build_files(tmp_path)
    (tmp_path / "tools/new/BUILD").touch()
    specs.require_build_files(tmp_path)
