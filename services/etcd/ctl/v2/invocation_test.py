from __future__ import annotations

import shlex

import pytest

from services.etcd.ctl.v2 import settings
from services.etcd.ctl.v2.command_table import ROOT
from services.etcd.ctl.v2.commands.watch import key_and_command
from services.etcd.ctl.v2.invocation import parse_invocation
from services.etcd.ctl.v2.testkit import etcdctl
from services.etcd.testkit_dns import name_server


def parse(line, **env):
    return parse_invocation(shlex.split(line), {f"ETCDCTL_{k}": v for k, v in env.items()})


@pytest.mark.parametrize(
    ("line", "args", "flag", "value"),
    [
        ("set /a b --ttl 60", ("/a", "b"), "ttl", 60),
        ("set /a -ttl=60 b", ("/a", "b"), "ttl", 60),
        ("set --ttl 1 --ttl 2 /a -b", ("/a", "-b"), "ttl", 2),
        ("set /a -- --ttl 60", ("/a", "--ttl", "60"), "ttl", 0),
        ("set /a b --swap-with-value --ttl", ("/a", "b"), "swap-with-value", "--ttl"),
        ("mk --in-order /queue job --ttl 5", ("/queue", "job"), "ttl", 5),
        ("watch --forever /a --recursive", ("/a",), "recursive", True),
        ("ls -r=false -", ("-",), "recursive", False),
        ("--timeout 1m -- ls", (), "timeout", 60.0),
        ("user grant bob --roles a --roles b", ("bob",), "roles", ("a", "b")),
    ],
)
def test_flags_stand_anywhere(line, args, flag, value):
    invocation = parse(line)
    assert (invocation.args, invocation.values[flag]) == (args, value)


@pytest.mark.parametrize(
    "line",
    [
        "/key -- sh -c true",
        "--recursive --after-index 0 /key -- sh -c true",
        "/key --recursive -- sh -c true",
        "-- /key -- sh -c true",
        "-- sh -c true /key",
        "/key sh -c true",
    ],
)
def test_forms_of_exec_watch(line):
    assert key_and_command(parse(f"exec-watch {line}")) == ("/key", ["sh", "-c", "true"])


@pytest.mark.parametrize(
    ("flags", "env", "expected"),
    [
        ("", {}, ["http://127.0.0.1:2379", "http://127.0.0.1:4001"]),
        ("-C '10.0.0.1:4001, host:4001,'", {}, ["http://10.0.0.1:4001", "http://host:4001"]),
        ("", {"PEERS": "https://[::1]:1"}, ["https://[::1]:1"]),
        ("--peers a:1", {"ENDPOINT": "b:1"}, ["http://b:1"]),
        ("--endpoint a:1", {"ENDPOINTS": "b:1"}, ["http://b:1"]),
        ("--endpoints a:1", {"ENDPOINTS": "b:1"}, ["http://a:1"]),
    ],
)
def test_endpoints(flags, env, expected):
    assert settings.endpoints_of(parse(f"{flags} ls", **env)) == expected


def test_srv_discovery(capsys):
    records = {
        "_etcd-client-ssl._tcp.example.test.": ("0 0 1 secure.example.test.",),
        "_etcd-client._tcp.example.test.": ("0 0 2 plain.example.test.",),
    }
    secure, plain = "https://secure.example.test:1", "http://plain.example.test:2"
    strict, lax = (
        parse("-D example.test ls"),
        parse("--insecure-discovery ls", DISCOVERY_SRV="example.test"),
    )
    with name_server(records):
        assert settings.endpoints_of(strict) == [secure]
        assert settings.endpoints_of(lax) == [secure, plain]
        missing = etcdctl("-D other.test ls", {})
    assert capsys.readouterr().err == f'ignoring discovered insecure endpoint "{plain}"\n'
    assert settings.tls_of(strict).server_name == "example.test"
    assert settings.tls_of(lax).server_name == ""
    assert missing.status == 1 and "no record for _etcd-client._tcp.other.test" in missing.err


def test_the_variables_of_v3_apply_unless_v2_is_selected():
    env = {"CACERT": "v3.pem", "USER": "bob", "PASSWORD": "secret"}
    assert settings.tls_of(parse("ls", **env)).ca_file == "v3.pem"
    assert settings.tls_of(parse("ls", CA_FILE="v2.pem", **env)).ca_file == "v2.pem"
    assert settings.credentials_of(parse("ls", **env)) == ("bob", "secret")
    assert settings.credentials_of(parse("ls", API="2", **env)) is None
    assert settings.credentials_of(parse("ls", API="2", USERNAME="a:b:c")) == ("a", "b:c")


@pytest.mark.parametrize("command", ROOT.subcommands, ids=lambda command: command.name)
def test_help_lists_every_subcommand_and_flag(command):
    assert command.summary in etcdctl("", {}).out
    shown = etcdctl(f"{command.name} --help", {})
    assert shown == etcdctl(f"help {command.name}", {})
    assert shown.status == 0 and shown.out.startswith(f"NAME:\n   etcdctl {command.name} - ")
    assert all(each.name in shown.out for each in (*command.flags, *command.subcommands))


def test_version():
    assert etcdctl("-v", {}) == (0, "etcdctl version: 3.5.16\nAPI version: 2\n", "")
