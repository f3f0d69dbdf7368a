"""Every released command still has a help of its own, which names every released flag."""

import re
from collections import defaultdict
from functools import cache
from pathlib import Path

import pytest
from click.testing import CliRunner

from cli.app import strake
from cli.reference.commands import program_help
from cli.reference.markdown import GenerateError
from services.programs import PROGRAMS

LIST = Path(__file__).with_name("6c12f56.txt")
REFERENCE = Path(__file__).resolve().parents[3] / "docs/reference/commands"


def parse(text):
    flags = defaultdict(set)
    for line in text.splitlines():
        command, _, listed = line.partition(":")
        flags[tuple(command.split())].update(listed.split())
    return flags


@cache
def help_of(command):
    """Return what `--help` prints for a command, or an empty string if that fails."""
    variables = dict(word.split("=") for word in command if "=" in word)
    match [word for word in command if "=" not in word]:
        case [program, *words] if program.startswith("@"):
            return help_in_reference(program.removeprefix("@"), words)
        case ["run", program, *words] if program in PROGRAMS:
            try:
                return program_help(program, PROGRAMS[program], variables, tuple(words))
            except GenerateError:
                return ""
        case words:
            done = CliRunner().invoke(strake, [*words, "--help"])
            return done.output if done.exit_code == 0 else ""


def help_in_reference(program, words):
    """Read a machine's program from the generated reference, which another test keeps current."""
    top, *sections = (REFERENCE / f"{program}.md").read_text("utf-8").split("\n## ")
    if not words:
        return top
    helps = dict(section.split("\n", 1) for section in sections)
    if own := helps.get(" ".join([program, *words])):
        return own
    # A small command has only a row in the help of its parent.
    row = re.search(rf"(?m)^ {{2,4}}{words[-1]}(\s.*)?$", help_in_reference(program, words[:-1]))
    return row[0] if row else ""


def lost(released):
    for command, flags in released.items():
        text = help_of(command)
        # Some programs answer an unknown command with the help of its parent.
        parents = released.keys() & {command[:length] for length in range(len(command))}
        if not text or text in map(help_of, parents):
            yield " ".join(command)
        else:
            named = set(re.findall(r"[\w-]+", text))
            yield from (" ".join([*command, flag]) for flag in sorted(flags - named))


@pytest.mark.costly
def test_the_released_commands_and_flags_are_offered():
    released = parse(LIST.read_text())
    assert len(released) > 50
    assert list(lost(released)) == []


@pytest.mark.parametrize(
    "command",
    ["keys", "run", "run etcdctl", "ETCDCTL_API=2 run etcdctl", "run gear", "@strakectl etc"],
)
def test_a_lost_command_or_flag_is_noticed(command):
    released = parse(f"{command} gone:\n{command}: --help --hel")
    assert list(lost(released)) == [f"{command} gone", f"{command} --hel"]
