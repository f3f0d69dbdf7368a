import os
import subprocess
import sys

import pytest

from services.containers.cli.__main__ import main
from services.containers.cli.command_table import COMMANDS
from services.containers.cli.parser import Parser, UsageError


@pytest.mark.parametrize("name", [command.name for command in COMMANDS])
def test_every_command_has_help(name, capsys):
    with pytest.raises(SystemExit) as stop:
        main(["help", name])
    assert stop.value.code == 0 and f"usage: gear {name}" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("argv", "status", "text"),
    [
        (["instal"], 2, "did you mean install?"),
        (["list"], 2, "did you mean list-units?"),
        (["--json"], 2, "a command is required"),
        (["version", "--nope"], 2, "gear version --help"),
        (["--transport", "pigeon", "version"], 2, "invalid choice"),
        (["version", "a b"], 1, "not a valid host"),
        (["copy", "image", "a"], 2, "the source is also the target"),
        (["copy", "image", "a", "b", "--live"], 2, "only to volumes"),
        (["daemon", "http://127.0.0.1:1"], 1, "never served over TCP without mutual TLS"),
        (["daemon", "127.0.0.1:1", "--tls-dir", "/nonexistent"], 1, "TCP needs ca.crt"),
    ],
)
def test_bad_command_lines(argv, status, text, capsys):
    assert main(argv) == status
    printed = capsys.readouterr()
    assert printed.err.startswith("error: ") and text in printed.err and not printed.out


def test_flags_work_as_in_geard():
    parser = Parser("gear x", None)
    parser.add_argument("names", nargs="*")
    parser.add_argument("-n")
    parser.add_argument("--start", action="store_true")
    parser.add_argument("--write", action="store_true", default=True)
    args = parser.parse(["a", "-n=1:2", "--start=true", "b", "--write=False", "A=--start=1"])
    assert args.names == ["a", "b", "A=--start=1"]
    assert (args.n, args.start, args.write) == ("1:2", True, False)
    with pytest.raises(UsageError):
        parser.parse(["--start=maybe"])


def test_the_frame_imports_nothing_that_is_slow_to_load():
    program = "import sys, services.containers.cli.__main__; print(*sys.modules)"
    env = {"PYTHONPATH": os.pathsep.join(sys.path)}
    loaded = subprocess.check_output([sys.executable, "-S", "-c", program], env=env, text=True)
    assert not {"ssl", "http", "asyncio", "logging", "cryptography"} & set(loaded.split())


@pytest.mark.parametrize("line", ["-u a web ls -u --", "web -u a ls -u --", "web -u=a -- ls -u --"])
def test_a_command_keeps_its_own_options(line):
    parser = Parser("gear x", None)
    parser.add_command(after=1)
    parser.add_argument("name")
    parser.add_argument("-u")
    args = parser.parse(line.split())
    assert (args.name, args.u, args.command) == ("web", "a", ["ls", "-u", "--"])
