"""Units, slips and completion on the command line."""

import pytest
from click.shell_completion import ShellComplete

from cli.app import strake
from cli.hints import resolve_command
from cli.testkit import call


def completions(*words):
    found = ShellComplete(strake, {}, "strake", "").get_completions(list(words[:-1]), words[-1])
    return [item.value for item in found]


@pytest.mark.parametrize(
    ("typed", "name", "value"),
    [
        ("boot --memory 2G", "memory", 2048),
        ("boot --memory 512", "memory", 512),
        ("boot --disk-size 1.5GiB", "disk_size", 1536),
        ("rollout 400.0.0 stable 50%", "percent", 50),
        ("cut alpha --rollout 0%", "rollout", 0),
        ("qualify --channel stable", "channel", "stable"),
    ],
)
def test_a_value_is_understood(typed, name, value):
    command, arguments = resolve_command(typed.split())
    assert command.make_context("", arguments).params[name] == value


@pytest.mark.parametrize(
    ("typed", "answer"),
    [
        ("help cut", "'strake cut --help'"),
        ("test", "'./pants test ::'"),
        ("release", "'strake cut'"),
        ("fleetctl", "'strake run fleetctl'"),
        ("config validate", "'strake config check'"),
        ("run fleetclt", "'fleetctl'"),
        ("promote alpha beta", "missing argument 'VERSION'"),
        ("rollout stable 50", "missing argument 'VERSION'"),
        ("rollout 400.0.0 stable 101%", "not in the range"),
        ("qualify 400.0.0 beta --channel stable", "different channels"),
        ("verify beta", "LOCATION is a repository; for a channel, use --channel beta"),
        ("boot --memory 2K", "less than 64 MiB"),
        ("boot --memory much", "such as 512M or 2G"),
    ],
)
def test_a_slip_is_explained(typed, answer):
    done = call(*typed.split())
    assert done.exit_code == 2 and answer in done.output


def test_checks_and_programs_are_completed():
    assert "boot,update" in completions("qualify", "--only", "boot,upd")
    assert completions("run", "fleet") == ["fleetctl"]
