"""Tests for the table of commands, with its groups."""

import pytest

from services.cluster.ctl.__main__ import main
from services.cluster.ctl.command_table import COMMANDS
from services.fleet.ctl.command_table import require_command
from services.fleet.ctl.program import parse_command_line


def leaves(table=COMMANDS, words=()):
    for row in table:
        if row.subcommands:
            yield from leaves(row.load_subcommands(), (*words, row.name))
        else:
            yield (*words, row.name), row


def test_every_command_has_a_function_and_help(capsys):
    for words, row in leaves():
        assert callable(row.load_handler())
        command_line = ["--debug", *words, "--endpoint", "x", "a"]
        selected, flags = parse_command_line(command_line, COMMANDS)
        assert (selected, flags.args, flags.options.endpoint) == (row, ["a"], "x")
        for argv in (["help", *words], [*words, "--help"]):
            assert main(argv) == 0
            assert f"USAGE: fleetctl {' '.join(words)} " in capsys.readouterr().out


def test_group_lists_its_commands_and_rejects_others(capsys):
    assert main(["token"]) == 0
    assert "\n  create " in capsys.readouterr().out
    assert main(["token", "craete"]) == 2
    assert 'unknown command "craete" for "fleetctl token"' in capsys.readouterr().err


@pytest.mark.parametrize(
    ("prefix", "name"),
    [("co", "cordon"), ("e", "explain"), ("j", "journal"), ("ro", "rolling-restart"), ("t", "top")],
)
def test_released_abbreviations_still_work(prefix, name):
    assert require_command(prefix, COMMANDS).name == name
