"""Tests that upstream etcdctl prints the same output for our server as for upstream etcd."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from services.etcd.rpc.testkit_upstream import ServerClient, ServerPair, server_pair
from services.etcd.state.backend import Settings
from services.lib.proc import ProgramFailed, run
from tests.harness.programs import programs

TIMEOUT = 30.0
FORMATS = ("simple", "json", "fields", "table")

# Masks for output that varies between members, runs and implementations.
_MASKS = [
    (re.compile(r"https?://[^\s,|\"\]]+|127\.0\.0\.1:\d+"), "URL"),
    (re.compile(r"\b(node0|default)\b"), "NAME"),
    (re.compile(r"\b[0-9a-f]{12,16}\b"), "ID"),
    (re.compile(r"\d+(\.\d+)?(\u00b5s|ms|s| kB| B| MB)\b"), "AMOUNT"),
    (re.compile(r"\b\d{8,}\b"), "NUMBER"),
    (re.compile(r'(raft_?term|dbSize\w*|raft\w*Index|took)"( ?):( ?)[\w.]+', re.IGNORECASE), r"\1"),
    (re.compile(r"(-?TTL)\"? ?: ?\d+"), r"\1"),
    (re.compile(r"(true|false)([,| ]+)\d+([,| ]+)\d+([,| ]+)\d+"), r"\1\2"),
    (re.compile(r"[ -]{2,}"), " "),
]

COMMANDS: list[str] = [
    "put foo bar",
    "put foo baz --prev-kv",
    "put foo2 --ignore-value",
    "put foo2 x",
    "put foo3 y --lease=7b",
    "get foo",
    "get foo --print-value-only",
    "get --prefix foo",
    "get --prefix foo --keys-only",
    "get --prefix foo --count-only -w fields",
    "get --prefix foo --limit 1",
    "get --prefix foo --order=DESCEND --sort-by=MODIFY",
    "get foo --rev=2",
    "get foo --rev=100",
    "get --from-key foo2",
    "get foo foo9",
    "get foo --hex",
    "get foo --consistency=s",
    "get none",
    "del foo2 --prev-kv",
    "del --prefix none",
    "lease grant 100",
    "lease list",
    "lease revoke 7b",
    "lease timetolive 7b",
    "lease timetolive 7b --keys",
    "lease keep-alive --once 7b",
    "compaction 3",
    "compaction 3",
    "compaction 1000",
    "member list",
    "member add x --peer-urls=nonsense",
    "member remove abc",
    "member update abc --peer-urls=http://localhost:1",
    "member promote abc",
    "endpoint health",
    "endpoint status",
    "endpoint hashkv",
    "alarm list",
    "alarm disarm",
    "defrag",
    "move-leader abc",
    "user add alice:secret",
    "user add alice:secret",
    "user add bob --no-password",
    "user get alice",
    "user get nobody",
    "user list",
    "role add r",
    "role add r",
    "role grant-permission r readwrite foo",
    "role grant-permission r read a z",
    "role grant-permission r write --prefix p/",
    "role grant-permission r read --from-key zz",
    "role get r",
    "role list",
    "role revoke-permission r foo",
    "role revoke-permission r foo",
    "user grant-role alice r",
    "user grant-role alice none",
    "user get alice --detail",
    "user revoke-role alice r",
    "user revoke-role alice r",
    "role delete r",
    "user delete bob",
    "auth status",
    "auth enable",
    "user add root:root",
    "user grant-role root root",
    "auth enable",
    "get foo",
    "get foo --user root:root",
    "get foo --user alice:secret",
    "get foo --user alice:wrong",
    "put foo x --user alice:secret",
    "endpoint hashkv",
    "user list",
    "user list --user root:root",
    "auth disable --user root:root",
    "get foo",
]

TXN = """mod("foo") > "0"
value("foo") = "baz"

put txn "done"
get foo

get none

"""


@pytest.fixture(scope="module")
def both(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServerPair]:
    directory = tmp_path_factory.mktemp("etcd")
    with server_pair(directory, Settings(bcrypt_cost=4), {"bcrypt-cost": "4"}) as pair:
        yield pair


@pytest.fixture(
    scope="module", params=[("peers", "3.5"), ("tests", "3.4")], ids=lambda param: param[1]
)
def program(request: pytest.FixtureRequest) -> str:
    path = str(programs(request.param[0]) / "etcdctl")
    version = run([path, "version"], env=ENV, timeout=TIMEOUT).text
    assert f"API version: {request.param[1]}" in version
    return path


LONG_TIMEOUTS = {"ETCDCTL_DIAL_TIMEOUT": "25s", "ETCDCTL_COMMAND_TIMEOUT": "25s"}
"""Long timeouts. On a busy machine, a request that times out may still be applied."""
ENV = {"ETCDCTL_API": "3", **LONG_TIMEOUTS}


def ctl(
    program: str, side: ServerClient, arguments: list[str], stdin: bytes = b""
) -> tuple[int, str]:
    """Run etcdctl and return its exit status and output."""
    command = [program, f"--endpoints={side.target}", *arguments]
    try:
        return 0, run(command, env=ENV, timeout=TIMEOUT, stdin=stdin).text
    except ProgramFailed as failed:
        return failed.returncode, failed.tail


def normalise(text: str) -> str:
    """Mask the parts of the output that may differ, and reduce log lines to their error."""
    if text.startswith("panic:"):
        # etcdctl itself panics on some responses.
        return text.partition("\n")[0]
    text = re.sub(r'\{"level".*?"error":("[^"]*").*?\}', r"\1", text)
    for pattern, replacement in _MASKS:
        text = pattern.sub(replacement, text)
    return text


@pytest.mark.parametrize("output", FORMATS)
def test_commands(both: ServerPair, program: str, output: str) -> None:
    """Run all commands in one test per format, because they depend on each other."""
    for side in (both.theirs, both.ours):
        assert ctl(program, side, ["del", "--from-key", ""])[0] == 0
    different: list[tuple[str, tuple[int, str], tuple[int, str]]] = []
    for line in COMMANDS:
        arguments = [*line.split(), *(() if "-w" in line else ("-w", output))]
        theirs, ours = (
            (code, normalise(text))
            for code, text in (ctl(program, side, arguments) for side in (both.theirs, both.ours))
        )
        if theirs != ours:
            different.append((line, theirs, ours))
    assert not different


def test_txn_from_standard_input(both: ServerPair, program: str) -> None:
    answers = [ctl(program, side, ["txn"], TXN.encode()) for side in (both.theirs, both.ours)]
    assert answers[0] == answers[1]
    assert answers[1][0] == 0


def test_snapshot(both: ServerPair, program: str, tmp_path: Path) -> None:
    code, text = ctl(program, both.ours, ["snapshot", "save", str(tmp_path / "snapshot")])
    assert code == 0 and "Snapshot saved at" in text
