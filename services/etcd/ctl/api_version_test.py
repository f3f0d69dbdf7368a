from __future__ import annotations

import pytest

from services.etcd.ctl import app, command_table
from services.etcd.ctl.api_version import SHARED_COMMANDS, SHARED_FLAGS, V2_ONLY_COMMANDS, is_v2
from services.etcd.ctl.invocation import children
from services.etcd.ctl.v2.command_table import HELP, ROOT


@pytest.mark.parametrize(
    "line",
    [
        "set /a b",
        "ls",
        "cluster-health",
        "--endpoints=http://a:1 --debug mk /a b",
        "--endpoints get rm /a",
        "--peers a:1 --no-sync set /a b",
        "-C a:1 get /a",
        "-no-sync member list",
        "-o json watch /a",
        "user remove bob",
        "help exec-watch",
        "get --quorum /a",
        "get /a --sort",
        "watch --recursive /a",
        "watch -f --after-index 3 /a",
        "role grant r -path /a -readwrite",
        "role revoke r --path=/a --read",
        "user grant u -roles r",
        "member add name http://a:2380",
        "member update 1f http://a:2380",
    ],
)
def test_a_line_that_only_v2_understands_needs_no_variable(line):
    assert is_v2(line.split(), {})
    assert is_v2(line.split(), {"ETCDCTL_API": ""})
    assert not is_v2(line.split(), {"ETCDCTL_API": "3"})


@pytest.mark.parametrize(
    "line",
    [
        "",
        "--help",
        "--version",
        "help get",
        "get /a",
        "get ls",
        "watch /a",
        "put set ls",
        "member list",
        "user grant bob admin",
        "--endpoints set --debug get /a",
        "--user set get /a",
        "-wjson get set",
        "-d ls get /a",
        "--no-sync put a b",
        "get -h",
        "get --quorum --prefix /a",
        "get -- --quorum",
        "watch /a -- ls --recursive",
        "member add name --peer-urls http://a:2380",
        "member add name http://a:2380 --learner",
    ],
)
def test_other_lines_are_v3_by_default(line):
    assert not is_v2(line.split(), {})
    assert is_v2(line.split(), {"ETCDCTL_API": "2"})


def test_the_shared_names_are_those_of_both_tables():
    assert {each.name for each in ROOT.subcommands} & children(None).keys() == SHARED_COMMANDS
    v3_flags = (*command_table.GLOBAL, command_table.HELP)
    v3_names = {name for flag in v3_flags for name in (flag.name, flag.short) if name}
    shared = {flag.name for flag in (*ROOT.flags, HELP) if {flag.name, flag.short} & v3_names}
    assert shared == SHARED_FLAGS


def test_no_flag_of_a_shared_command_is_in_both_tables():
    def names(flags):
        return {name for flag in flags for name in (flag.name, flag.short) if name}

    for word in SHARED_COMMANDS:
        v2 = ROOT.subcommand(word)
        v3 = [f for each in command_table.COMMANDS if each.words[0] == word for f in each.flags]
        v2_flags = [flag for each in (v2, *v2.subcommands) for flag in each.flags]
        assert not names(v2_flags) & names((*v3, *command_table.GLOBAL))


def test_no_v2_command_is_an_abbreviation_of_a_v3_command():
    assert not [v3 for v3 in children(None) for v2 in V2_ONLY_COMMANDS if v3.startswith(v2.name)]


@pytest.mark.parametrize(
    ("line", "env", "hint"),
    [
        ("set /a b", {"ETCDCTL_API": "3"}, "set ETCDCTL_API=2; with the v3 API, use etcdctl put"),
        ("--cacert ca.pem mkdir /a", {}, "the global flags that ETCDCTL_API=2 etcdctl --help"),
        ("watch /a --recursive", {}, "for the v2 API: set ETCDCTL_API=2"),
        ("role grant r --path /a --read", {}, "for the v2 API: set ETCDCTL_API=2"),
        ("get a", {"ETCDCTL_API": "4"}, "set ETCDCTL_API to 2 or 3"),
    ],
)
def test_v3_explains_a_v2_command_line(capsys, line, env, hint):
    assert app.main(line.split(), env) == 1
    assert hint in capsys.readouterr().err


def test_v3_does_not_suggest_v2_for_a_mistyped_flag(capsys):
    assert app.main(["get", "a", "--prefx"], {}) == 1
    assert "v2" not in capsys.readouterr().err
