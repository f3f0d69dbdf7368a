"""Tests for the flag syntaxes that fleet 1.0 accepts."""

import pytest

from services.fleet.ctl import flags
from services.fleet.ctl.command_table import FULL
from services.fleet.ctl.flags import UsageError
from services.fleet.ctl.program import main, parse_command_line

COMMAND_LINES = {
    "flag after the command": ("list-units --full --fields unit a", "list-units", {"full": True}),
    "flag before the command": (
        "--ssh-username bob list-units",
        "list-units",
        {"ssh_username": "bob"},
    ),
    "global flag after the command": ("list-units --tunnel=h", "list-units", {"tunnel": "h"}),
    "one dash": ("list-units -full -no-legend", "list-units", {"full": True, "no_legend": True}),
    "short": ("list-machines -l", "list-machines", {"full": True}),
    "short flag with two dashes": ("list-machines --l", "list-machines", {"full": True}),
    "follow": ("journal -f a", "journal", {"follow": True, "args": ["a"]}),
    "agent": ("ssh --A a", "ssh", {"forward_agent": True, "args": ["a"]}),
    "on": ("list-units --full=true", "list-units", {"full": True}),
    "off": ("list-units --full=false", "list-units", {"full": False}),
    "disable a default-on flag": (
        "--strict-host-key-checking=false ssh a",
        "ssh",
        {"strict_host_key_checking": False},
    ),
    "between arguments": ("start a --no-block b", "start", {"no_block": True, "args": ["a", "b"]}),
    "value that is a command name": ("--tunnel start stop a", "stop", {"tunnel": "start"}),
    "after a double dash": ("ssh a -- ls -l --full", "ssh", {"args": "a ls -l --full".split()}),
    "flag of the remote command": ("ssh a ls -l", "ssh", {"args": ["a", "ls", "-l"]}),
    "flag before the remote command": (
        "ssh a --ssh-port 23 ls -A",
        "ssh",
        {"ssh_port": 23, "args": ["a", "ls", "-A"]},
    ),
    "repeated": ("run --env A=1 -e B=2 --image x", "run", {"env": ("A=1", "B=2")}),
    "command prefix": ("destr a", "destroy", {"args": ["a"]}),
    "command after a double dash": ("-- cat -a", "cat", {"args": ["-a"]}),
    "no arguments": ("", "help", {"args": []}),
    "help for a command": ("start --help", "help", {"args": ["start"]}),
    "help": ("-h", "help", {"args": []}),
    "version": ("--version", "version", {}),
    "deprecated flag name": ("--etcd-cafile=x list-units", "list-units", {"ca_file": "x"}),
}


@pytest.mark.parametrize(
    ("command_line", "name", "expected"), COMMAND_LINES.values(), ids=COMMAND_LINES
)
def test_command_lines(command_line, name, expected):
    command, found = parse_command_line(command_line.split())
    assert command.name == name
    assert {key: (vars(found) | found.options._asdict())[key] for key in expected} == expected


USAGE_ERRORS = {
    "unknown flag": ("list-units --bogus", "-bogus"),
    "flag of another command": ("list-units --replace", "-replace"),
    "unknown command": ("frobnicate", 'unknown command "frobnicate"'),
    "ambiguous command prefix": ("st a", 'unknown command "st"'),
    "no value": ("start --block-attempts", "flag needs an argument"),
    "invalid number": ("start --block-attempts=x a", 'invalid value "x"'),
    "invalid boolean": ("list-units --full=perhaps", "expected true or false"),
}


@pytest.mark.parametrize(("command_line", "message"), USAGE_ERRORS.values(), ids=USAGE_ERRORS)
def test_usage_errors(command_line, message):
    with pytest.raises(UsageError) as caught:
        parse_command_line(command_line.split())
    assert message in caught.value.message
    assert main(command_line.split()) == 2


def test_environment():
    environment = {
        "FLEETCTL_ENDPOINT": "http://a",
        "FLEETCTL_TUNNEL": "",
        "FLEETCTL_SSH_TIMEOUT": "2.5",
        "FLEETCTL_STRICT_HOST_KEY_CHECKING": "false",
        "FLEETCTL_SSH_USERNAME": "bob",
        "FLEETCTL_FULL": "true",
    }
    own = FULL
    found = flags.parse(["--ssh-username=eve"], (own,), environment=environment)
    assert (found.endpoint, found.tunnel, found.ssh_timeout) == ("http://a", "", 2.5)
    assert (found.ssh_username, found.full) == ("eve", False)
    assert found.strict_host_key_checking is False
    with pytest.raises(UsageError, match="for FLEETCTL_SSH_TIMEOUT"):
        flags.parse([], (), environment={"FLEETCTL_SSH_TIMEOUT": "soon"})
