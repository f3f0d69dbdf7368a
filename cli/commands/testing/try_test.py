import re

import pytest
from click.testing import CliRunner

from cli.commands.testing.try_ import try_
from release.workflows.qualify import table
from tools.lab import mode


def test_help_lists_the_update_faults() -> None:
    shown = CliRunner().invoke(try_, ["update", "--help"])
    assert "[health|power|network]" in shown.output


@pytest.mark.parametrize("words", ["2 --faults", "3 --faults -- date"])
def test_faults_need_three_machines_and_no_command(words: str) -> None:
    shown = CliRunner().invoke(try_, ["cluster", *words.split()])
    assert shown.exit_code == 2
    assert "--faults needs at least 3 machines" in shown.output


@pytest.mark.parametrize(
    ("words", "says"),
    [
        ("alpha:1.0.0", "give two releases"),
        ("alpha:1.0.0 beta:1.0.0", "are the same release"),
        ("--break power --power-cuts 2", "choose one"),
        ("--power-cuts 2 --first 3", "needs --power-cuts 3 or more"),
    ],
)
def test_invalid_update_arguments(words: str, says: str) -> None:
    shown = CliRunner().invoke(try_, ["update", *words.split()])
    assert (shown.exit_code, says in shown.output) == (2, True)


def test_help_groups_the_scenarios_and_gives_their_durations() -> None:
    shown = CliRunner().invoke(try_, ["--help"]).output
    updates = shown.partition("\nUpdates:\n")[2].partition("\n\n")[0]
    minutes = next(check.cpu_minutes for check in table.load() if check.name == "update")
    assert re.search(rf"^  update +{minutes} min ", updates, re.MULTILINE)
    assert re.findall(r"^  (\S+) +\d+ min ", shown, re.MULTILINE).count("cluster") == 1
    assert set(re.findall(r"^  (\S+) +\d+ min ", shown, re.MULTILINE)) == set(try_.commands)


def test_help_promises_namespaces_or_vm_only_where_both_exist() -> None:
    promise = next(part for part in try_.help.split("\n\n") if "--vm" in part)
    for name in re.findall(r"`(\S+)`", promise):
        assert any("--vm" in option.opts for option in try_.commands[name].params)


@pytest.mark.parametrize(
    ("words", "status", "says"),
    [
        ("upgrade --encrypted", 2, "--encrypted needs --previous"),
        ("upgrade --previous --from /", 2, "choose one"),
        ("upgrade --from /", 2, "has no os.image/strake and no os.image/docker-sysext"),
        ("upgrade --previous", 78, "not applicable: the work tree has no previous release"),
        ("released", 77, "cannot run the scenario: there are no samples"),
        ("cluster-update --reboots-only", 77, "it needs namespaces: STRAKE_LAB is machines"),
    ],
)
def test_scenarios_that_do_not_run_say_why(words: str, status: int, says: str) -> None:
    mode.choose.cache_clear()
    env = {"STRAKE_SUBJECT": None, "STRAKE_RELEASED_SAMPLES": None, "STRAKE_LAB": "machines"}
    shown = CliRunner(env=env).invoke(try_, words.split())
    mode.choose.cache_clear()
    assert (shown.exit_code, says in shown.output) == (status, True), shown.output
