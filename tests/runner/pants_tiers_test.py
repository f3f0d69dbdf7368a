import re

import pytest

from release.workflows.qualify import table
from release.workflows.qualify.table import Tier
from services.lib.errors import StrakeError
from tests.runner import pants_tiers
from tests.runner.specs import Specs
from tools.lab.mode import Choice, Mode


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ("test ::", True),
        ("test --force :: -- -k watch", True),
        ("--tag=-e2e test ::", True),
        ("--changed-since=main test", True),
        ("--tag=slow test ::", False),
        ("--tag e2e test ::", False),
        ("test tests/machine::", True),
        ("test tests/updates/slots_test.py -- ::", False),
    ],
)
def test_only_a_run_of_directories_is_limited(arguments, expected):
    assert pants_tiers.is_limited(arguments.split()) == expected


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ("test ::", True),
        ("test --force tests/clusters:: -- -k fleet", True),
        ("--tag=-disk-image test cli/hints_test.py tests/containers/gear_test.py", True),
        ("test services::", False),
        ("test tests/containers/isolation_test.py", False),
        ("--tag=-e2e test ::", False),
        ("--changed-since=main test", False),
    ],
)
def test_tests_wait_for_the_root_file_system_only_in_a_run_with_labs(arguments, expected):
    assert pants_tiers.runs_labs(table.load(), arguments.split()) == expected


@pytest.mark.parametrize(
    ("arguments", "kept", "tier"),
    [
        ("test ::", "test ::", "change"),
        ("test --tier=merge ::", "test ::", "merge"),
        ("--tier merge test :: -- --tier=x", "test :: -- --tier=x", "merge"),
    ],
)
def test_the_tier_is_taken_out_of_the_arguments(arguments, kept, tier):
    assert pants_tiers.without_tier(arguments.split()) == (kept.split(), tier)


@pytest.mark.parametrize("arguments", ["test --tier=beta ::", "test :: --tier"])
def test_another_tier_is_refused(arguments):
    with pytest.raises(StrakeError, match="takes change or merge"):
        pants_tiers.without_tier(arguments.split())


def test_a_run_says_what_it_builds_and_what_it_leaves_out():
    checks = table.load()
    assert pants_tiers.announcement(checks, Tier.CHANGE, 2).endswith("boot`\n  - no kernel")
    assert "kernel takes about 30 minutes" in pants_tiers.announcement(checks, Tier.MERGE, 2)
    assert pants_tiers.announcement([], Tier.MERGE, 2) == ""
    after = {
        tier: pants_tiers.summary(pants_tiers.left_out(checks, Mode.NAMESPACES, tier), tier)
        for tier in (Tier.CHANGE, Tier.MERGE)
    }
    assert after[Tier.CHANGE].startswith("Left to `./pants test --tier=merge ::`: start, ")
    assert after[Tier.MERGE].startswith("Left to `./strake qualify --channel beta`")


def excluded(lab, tier=Tier.MERGE):
    option = pants_tiers.exclusion(pants_tiers.left_out(table.load(), lab, tier))
    pattern = option.removeprefix("--filter-address-regex=-")
    files = {
        name: f"tests/updates/{name}_test.py"
        for name in ("slots", "update", "update_power_cuts", "etc", "power_cuts")
    }
    files |= {"start": "tests/machine/start_test.py", "failover": "tests/clusters/failover_test.py"}
    return [name for name, file in files.items() if re.search(pattern, f"{file}:e2e")]


def test_the_files_of_other_tiers_are_left_out():
    assert excluded(Mode.NAMESPACES) == ["slots", "update_power_cuts"]
    also_merge = ["slots", "update", "update_power_cuts", "start"]
    assert excluded(Mode.NAMESPACES, Tier.CHANGE) == also_merge
    assert "NOT RUN" not in pants_tiers.summary(pants_tiers.left_out(table.load(), Mode.NAMESPACES))


def test_a_host_without_namespaces_is_told_what_is_slow_and_what_did_not_run():
    assert excluded(Mode.MACHINES) == ["slots", "update_power_cuts", "etc"]
    text = pants_tiers.summary(pants_tiers.left_out(table.load(), Mode.MACHINES))
    not_run = "NOT RUN, because this host does not allow namespaces: lab-etc, lab-package-files\n"
    assert text.startswith(not_run)
    assert "power-cuts" in text.partition("--channel stable`: ")[2]
    slow = pants_tiers.warning(table.load(), Choice(Mode.MACHINES, "no newuidmap", "install it"))
    assert re.search(r"because no newuidmap\. .* about \d+ minutes\.\nhint: install it\n", slow)
    assert pants_tiers.warning(table.load(), Choice(Mode.USER_NAMESPACES)) == ""


def selected(option):
    sign, pattern = re.fullmatch("--filter-address-regex=([-+])(.*)", option).groups()
    files = ["cli/main_test.py", *(file for check in table.load() for file in check.tests)]
    return {file for file in files if bool(re.search(pattern, file)) == (sign == "+")}


@pytest.mark.parametrize("lab", Mode)
@pytest.mark.parametrize(
    ("tier", "more"),
    [
        (Tier.CHANGE, set()),
        (Tier.MERGE, {"tests/machine/start_test.py", "tests/updates/update_test.py"}),
    ],
)
def test_emulated_machines_run_last_on_a_small_host_and_no_test_is_lost(lab, tier, more):
    (whole,) = pants_tiers.parts(table.load(), lab, 8, kvm=False, tier=tier)
    assert pants_tiers.parts(table.load(), lab, 2, kvm=True, tier=tier) == [whole]
    first, last = map(selected, pants_tiers.parts(table.load(), lab, 2, kvm=False, tier=tier))
    assert last == {"tests/machine/start_metal_test.py", *more}
    assert first == selected(whole) - last


@pytest.mark.parametrize(
    ("scripts", "expected"),
    [
        (("true", "true"), (0, 0)),
        (("exit 3", "true"), (3, 1)),
        (("true", "exit 3"), (3, 0)),
        (("kill -KILL $$", "true"), (137, 1)),
    ],
)
def test_a_failure_of_either_part_fails_the_run(scripts, expected):
    assert pants_tiers.run_in_turn([["/bin/sh", "-c", each] for each in scripts], {}) == expected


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
def test_a_directory_leaves_out_its_long_tests_unless_named(arguments, is_left_out, tmp_path):
    (tmp_path / "tests/updates").mkdir(parents=True)
    checks = pants_tiers.within(table.load(), Specs.parse(arguments.split(), tmp_path))
    names = [check.name for check in pants_tiers.left_out(checks, Mode.NAMESPACES)]
    assert ("slots" in names) == is_left_out


@pytest.mark.parametrize("spec", ["::", "tools/new::", "tools/new", "tools/new/a_test.py"])
def test_a_test_without_a_build_file_is_reported(spec, tmp_path):
    (tmp_path / "tools/new").mkdir(parents=True)
    (tmp_path / "tools/new/a_test.py").touch()
    specs = Specs.parse(["test", spec], tmp_path)
    assert specs.without_build_file(tmp_path) == ["tools/new/a_test.py"]
    assert Specs.parse(["cli::"], tmp_path).without_build_file(tmp_path) == []
    (tmp_path / "tools/new/BUILD").touch()
    assert specs.without_build_file(tmp_path) == []
