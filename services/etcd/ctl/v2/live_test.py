"""etcdctl for v2 as a process, and the commands that upstream cannot run against our data."""

from __future__ import annotations

import json
import os
import pty
import signal
import subprocess
import sys
import termios
from contextlib import contextmanager

import pytest

from services.etcd.client.testkit import cluster, python_env
from services.etcd.ctl.testkit import OURS
from services.etcd.ctl.v2.testkit import OUR_SERVER, PATIENT, TIMEOUT_S, etcdctl
from tests.harness.ports import reserve

OPTIONS = {"enable-v2": "true", "bcrypt-cost": "4"}


@pytest.fixture(scope="module")
def data(tmp_path_factory):
    return tmp_path_factory.mktemp("data")


@pytest.fixture(scope="module")
def env(data):
    with cluster(data, program=OUR_SERVER, options=OPTIONS) as running:
        yield {**python_env(), "ETCDCTL_ENDPOINTS": running[0].client_url}


def ok(line, env):
    outcome = etcdctl(f"{PATIENT} {line}", env)
    assert (outcome.status, outcome.err) == (0, "")
    return outcome.out


def index_of_set(key, env):
    return json.loads(ok(f"-o json set {key} start", env))["node"]["modifiedIndex"]


@contextmanager
def started(argv, env, **streams):
    env = {**env, "ETCDCTL_API": "2"}
    with subprocess.Popen([*OURS, *argv], env=env, stdout=subprocess.PIPE, **streams) as process:
        try:
            yield process
        finally:
            process.kill()


SIDEKICK = r"""
    set -e
    etcdctl set /services/web/one '{ "host": "node1", "port": 80 }' --ttl 60
    etcdctl set /services/web/two 10.0.0.2:80 --ttl 60 >/dev/null
    SECRET=$(etcdctl get /db/password 2>/dev/null || etcdctl set /db/password $(echo "ab+/= cd"))
    echo "$SECRET `etcdctl get /db/password`"
    etcdctl rm /services/web/one
    etcdctl rm --recursive /services/web/two && etcdctl ls /services/web
"""


def test_the_lines_of_a_sidekick_unit(env):
    script = f'etcdctl() {{ {" ".join(OURS)} {PATIENT} "$@"; }}\n{SIDEKICK}'
    outcome = etcdctl("", {**env, "ETCDCTL_API": "2"}, program=["sh", "-c", script])
    assert (outcome.status, outcome.err) == (0, "")
    assert outcome.out.splitlines() == [
        '{ "host": "node1", "port": 80 }',
        "ab+/= ab+/=",
        'PrevNode.Value: { "host": "node1", "port": 80 }',
        "PrevNode.Value: 10.0.0.2:80",
    ]


def test_set_needs_no_variable_and_imports_little(env):
    program = [sys.executable, "-X", "importtime", *OURS[1:]]
    outcome = etcdctl(f"{PATIENT} set /quick é", {**env, "LC_ALL": "C"}, program=program)
    imported = {line.rpartition("|")[2].strip() for line in outcome.err.splitlines()}
    assert (outcome.status, outcome.out) == (0, "é\n")
    assert "socket" in imported
    assert not imported & {"grpc", "google.protobuf", "asyncio", "dataclasses", "ssl"}
    assert etcdctl("get /quick --command-timeout 60s", env, program=OURS).out == "/quick\né\n"


def test_updatedir_sets_and_removes_a_ttl(env):
    """The differential test lacks this case, because upstream's server 3.5.16 fails on it."""
    ok("mkdir /expiring", env)
    assert ok("updatedir /expiring --ttl 3600", env) == ""
    result = json.loads(ok("-o json updatedir /expiring", env))
    assert result["prevNode"]["ttl"] > 3000 and "ttl" not in result["node"]


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("set /full value >/dev/full", "cannot write the output: No space left on device"),
        ("-u bob ls <&-", "cannot read a password, because stdin is closed"),
    ],
)
def test_unusable_standard_streams(env, line, message):
    outcome = etcdctl("", env, program=["sh", "-c", f"{' '.join(OURS)} {PATIENT} {line}"])
    assert outcome == (1, "", f"{message}\n")


def test_ignored_settings_are_named(env):
    outcome = etcdctl(f"{PATIENT} set /typo value --tll 60 --ttl -1", env)
    assert (outcome.status, outcome.out) == (0, "value\n")
    assert outcome.err.splitlines() == [
        "warning: ignoring --tll, which is not a flag of set",
        "warning: ignoring the negative TTL -1",
    ]


def test_watch_forever_prints_each_change_at_once(env):
    index = index_of_set("/forever/key", env)
    argv = [*PATIENT.split(), "watch", "-f", "/forever", "-r", f"--after-index={index}"]
    with started(argv, env) as process:
        for value in ("one", "two"):
            ok(f"set /forever/key {value}", env)
            assert process.stdout.readline() == b"[set] /forever/key\n"
            assert process.stdout.readline() == f"{value}\n".encode()
        process.send_signal(signal.SIGINT)
        assert process.wait(TIMEOUT_S) == 0


def test_exec_watch_misses_no_change(env):
    index = index_of_set("/exec/key", env)
    script = "echo $ETCDCTL_API $ETCD_WATCH_ACTION $ETCD_WATCH_KEY $ETCD_WATCH_VALUE"
    script += " $ETCD_WATCH_MODIFIED_INDEX; exit 1"
    argv = ["exec-watch", "-r", f"--after-index={index}", "/exec", "--", "sh", "-c", script]
    with started([*PATIENT.split(), *argv], env, stderr=subprocess.PIPE) as process:
        expected = {f"2 set /exec/{n} start {index_of_set(f'/exec/{n}', env)}\n" for n in range(20)}
        assert {process.stdout.readline().decode() for _ in expected} == expected
        ok("mkdir /exec/dir", env)
        assert process.stderr.readline() == b"Ignored dir /exec/dir change\n"
        process.send_signal(signal.SIGINT)
        assert process.wait(TIMEOUT_S) == 0


def test_exec_watch_ends_if_the_command_cannot_start(env):
    index = index_of_set("/missing", env)
    ok("set /missing changed", env)
    outcome = etcdctl(f"{PATIENT} exec-watch --after-index {index} /missing -- no-program", env)
    assert outcome == (1, "", 'exec: "no-program": executable file not found in $PATH\n')


def test_a_password_is_read_from_the_terminal_without_echo(env):
    controller, terminal = pty.openpty()
    streams = {"stdin": terminal, "stderr": subprocess.PIPE, "start_new_session": True}
    with started([*PATIENT.split(), "user", "add", "typist"], env, **streams) as process:
        assert process.stderr.read(14) == b"New password: "
        assert not termios.tcgetattr(terminal)[3] & termios.ECHO
        os.write(controller, b"secret\n")
        assert process.stdout.readline() == b"User typist created\n"
    os.close(controller)
    os.close(terminal)


def test_passwd_does_not_create_a_user(env):
    assert etcdctl(f"{PATIENT} user passwd mistyped", env, b"secret\n").status == 1
    assert "mistyped" not in ok("user list", env)


def test_roles_can_be_separated_by_commas(env):
    for line in ("user add many:secret", "role add a", "role add b", "user grant many --roles a,b"):
        ok(line, env)
    assert ok("user get many", env).split() == ["User:", "many", "Roles:", "a", "b"]


@pytest.mark.costly
def test_import(env, tmp_path):
    node = {"key": "/imported", "value": "old", "createdIndex": 7, "modifiedIndex": 7}
    dump = {"action": "get", "node": {"dir": True, "nodes": [node]}}
    (tmp_path / "dump.json").write_text(json.dumps(dump))
    line = f"import --snap {tmp_path}/dump.json --hidden /_x -c 4"
    hurried = etcdctl(f"--total-timeout 1ns {line}", env, program=OURS)
    assert hurried.status == 1 and "the import stopped" in hurried.err
    outcome = etcdctl(f"{PATIENT} {line}", env, program=OURS)
    assert outcome.status == 0 and outcome.out.endswith("finished importing 1 keys\n")
    assert ok("get /imported", env) == "old\n"
    assert etcdctl("import", env) == (1, "no snapshot file provided (use --snap)\n", "")


@pytest.mark.costly
def test_a_backup_of_a_running_member_starts_a_new_cluster(env, data, tmp_path):
    for line in ("mkdir /saved/empty", "set /saved/_hidden secret --ttl 3600", "set /saved/last 1"):
        ok(line, env)
    line = f"backup --data-dir {data}/node0 --backup-dir {tmp_path}/node0"
    assert etcdctl(line, {}) == (0, "", "")
    assert os.listdir(tmp_path / "node0") == ["member"]
    again = etcdctl(line, {})
    assert again.status == 1 and "is not empty" in again.err
    options = {**OPTIONS, "force-new-cluster": "true"}
    with cluster(tmp_path, program=OUR_SERVER, options=options) as restored:
        new = {"ETCDCTL_ENDPOINTS": restored[0].client_url}
        assert ok("ls --sort -p /saved", new) == "/saved/empty/\n/saved/last\n"
        assert json.loads(ok("-o json get /saved/_hidden", new))["node"]["ttl"] > 3000
        (member,) = ok("member list", new).splitlines()
        assert member.partition(":")[0] not in ok("member list", env)
        _check_membership_changes(new, member.partition(":")[0])


def _check_membership_changes(env, member):
    peer_url = f"http://127.0.0.1:{reserve(1)[0]}"
    assert ok(f"member update {member} {peer_url}", env).startswith("Updated member")
    assert f"peerURLs={peer_url} " in ok("member list", env)
    by_name = etcdctl(f"{PATIENT} member remove node0", env)
    assert by_name.status == 1 and f"\tetcdctl member remove {member}\n" in by_name.err


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ("--backup-dir {new}", "no directory provided (use --data-dir)"),
        ("--data-dir {new} --backup-dir {new}", "contains no member data"),
        ("--data-dir {data} --wal-dir {new} --backup-dir {new}", "contains no WAL"),
        ("--data-dir {data} --backup-dir {data}", "is not empty"),
        ("--data-dir {data} --backup-dir /dev/null/backup", "cannot back up"),
    ],
)
def test_a_refused_backup_writes_nothing(env, data, tmp_path, flags, message):
    outcome = etcdctl("backup " + flags.format(data=data / "node0", new=tmp_path / "new"), {})
    assert outcome.status == 1 and message in outcome.err
    assert not os.listdir(tmp_path)


def test_a_server_without_v2_is_explained(tmp_path):
    with cluster(tmp_path, program=OUR_SERVER) as running:
        env = {"ETCDCTL_ENDPOINTS": running[0].client_url}
        for line in ("set /a b", "watch /a", "cluster-health", "member list", "user list"):
            outcome = etcdctl(f"{PATIENT} {line}", env)
            assert outcome.status != 0 and outcome.err.endswith("start etcd with --enable-v2\n")
