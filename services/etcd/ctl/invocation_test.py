"""Tests that command lines are accepted and rejected as upstream etcdctl does."""

from __future__ import annotations

from collections.abc import Mapping

import pytest

from services.etcd.ctl import help as help_text
from services.etcd.ctl.command_table import COMMANDS, GROUPS
from services.etcd.ctl.errors import CtlError, UsageError
from services.etcd.ctl.invocation import HelpRequest, Invocation, parse_invocation
from services.lib.cli.commands import Command


def invoke(line: str, env: Mapping[str, str] | None = None) -> Invocation:
    invocation = parse_invocation(line.split(), env or {})
    assert isinstance(invocation, Invocation)
    return invocation


@pytest.mark.parametrize(
    ("line", "name", "args"),
    [
        ("get a b", "get", ("a", "b")),
        ("-w json get a", "get", ("a",)),
        ("--write-out json get a", "get", ("a",)),
        ("lease grant 10", "lease grant", ("10",)),
        ("lease -w json grant 10", "lease grant", ("10",)),
        ("le g 10", "lease grant", ("10",)),
        ("p a 1", "put", ("a", "1")),
        ("put -- -a -b", "put", ("-a", "-b")),
        ("put a - ", "put", ("a", "-")),
        ("member list", "member list", ()),
    ],
)
def test_commands_are_found(line: str, name: str, args: tuple[str, ...]) -> None:
    found = invoke(line)
    assert (found.command.name, found.args) == (name, args)


@pytest.mark.parametrize(
    ("line", "flag", "value"),
    [
        ("get a --prefix", "prefix", True),
        ("get --prefix a", "prefix", True),
        ("get a --prefix=false", "prefix", False),
        ("get a --limit 5", "limit", 5),
        ("get a --limit=0x10", "limit", 16),
        ("get a", "consistency", "l"),
        ("get a -wjson", "write-out", "json"),
        ("get a -w=json", "write-out", "json"),
        ("txn -iw json", "write-out", "json"),
        ("txn -iw json", "interactive", True),
        ("get a --command-timeout=1m", "command-timeout", 60.0),
        ("get a --endpoints=a:1,b:2 --endpoints c:3", "endpoints", ("a:1", "b:2", "c:3")),
        ("endpoint health --cluster", "cluster", True),
        ("endpoint --cluster health", "cluster", True),
    ],
)
def test_flags(line: str, flag: str, value: object) -> None:
    assert invoke(line).values[flag] == value


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("l grant 10", 'unknown command "l" for "etcdctl"'),
        ("foo", 'unknown command "foo" for "etcdctl"'),
        ("--prefix get a", 'unknown command "a" for "etcdctl"'),
        ("get --nope", "unknown flag: --nope"),
        ("get -x", "unknown shorthand flag: 'x' in -x"),
        ("get a --limit", "flag needs an argument: --limit"),
        ("get a -w", "flag needs an argument: 'w' in -w"),
        (
            "get a --limit=x",
            'invalid argument "x" for "--limit" flag: strconv.ParseInt: parsing "x": '
            "invalid syntax",
        ),
        (
            "get a --prefix=x",
            'invalid argument "x" for "--prefix" flag: strconv.ParseBool: parsing "x": '
            "invalid syntax",
        ),
        (
            "txn -i=x",
            'invalid argument "x" for "-i, --interactive" flag: strconv.ParseBool: '
            'parsing "x": invalid syntax',
        ),
        ("get --=x", "bad flag syntax: --=x"),
    ],
)
def test_usage_errors(line: str, message: str) -> None:
    with pytest.raises(UsageError) as caught:
        parse_invocation(line.split(), {})
    assert caught.value.message == message


def test_environment_sets_global_flags() -> None:
    env = {"ETCDCTL_ENDPOINTS": "x:1", "ETCDCTL_WRITE_OUT": "json", "ETCDCTL_API": "3"}
    invocation = invoke("get a", env)
    assert invocation.get_list("endpoints") == ("x:1",)
    assert invocation.get_string("write-out") == "json"
    assert invocation.warnings == ()


def test_environment_does_not_set_command_flags() -> None:
    invocation = invoke("get a", {"ETCDCTL_PREFIX": "true"})
    assert invocation.get_bool("prefix") is False
    assert invocation.warnings == ("unrecognized environment variable ETCDCTL_PREFIX",)


@pytest.mark.parametrize(
    ("line", "env"),
    [
        ("--endpoints a:1 get a", {"ETCDCTL_ENDPOINTS": "x:1"}),
        ("get a", {"ETCDCTL_API": "4"}),
        ("get a", {"ETCDCTL_COMMAND_TIMEOUT": "5"}),
    ],
    ids=["conflict", "api", "value"],
)
def test_invalid_or_conflicting_environment(line: str, env: Mapping[str, str]) -> None:
    with pytest.raises(CtlError):
        parse_invocation(line.split(), env)


@pytest.mark.parametrize("line", ["", "help", "-h", "--help", "lease", "lease nope", "help get"])
def test_help_is_requested(line: str) -> None:
    found = parse_invocation(line.split(), {})
    assert isinstance(found, HelpRequest)
    assert help_text.render(found.node).startswith("NAME:\n\t")


@pytest.mark.parametrize("command", COMMANDS, ids=lambda command: command.name)
def test_every_command_has_help(command: Command) -> None:
    shown = help_text.render(command)
    assert command.summary in shown
    for flag in command.flags:
        assert f"--{flag.name}" in shown


def test_command_table_is_consistent() -> None:
    groups = {group.name for group in GROUPS}
    assert {command.words[0] for command in COMMANDS if len(command.words) > 1} == groups
    assert len({command.words for command in COMMANDS}) == len(COMMANDS)
