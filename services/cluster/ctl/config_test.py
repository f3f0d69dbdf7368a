"""The `config` commands against the real API and rollout, with model machines."""

import gzip
import io
import json
import re
import sys
from base64 import b64encode
from hashlib import sha256
from pathlib import Path

import pytest

from services.cluster.ctl import config_progress
from services.cluster.ctl.__main__ import main as fleetctl
from services.cluster.ctl.command_table import COMMANDS
from services.cluster.group_config.model import MAX_CONFIG_BYTES
from services.cluster.group_config.routes import ConfigApi
from services.cluster.group_config.testkit import World
from services.cluster.group_config.validation import Finding, Validation
from services.fleet.api.access import Access, Role
from services.fleet.api.handler import Api
from services.fleet.api.inprocess import serving
from services.fleet.api.memory_backend import MemoryBackend
from services.fleet.client.endpoint import connect
from services.fleet.client.errors import ApiError
from services.fleet.ctl.program import parse_command_line
from services.fleet.ctl.testkit import check_transcript
from services.fleet.model import FleetMachine
from services.fleet.registry import Registry, changes
from services.lib.errors import StrakeError
from services.lib.transport.http import HttpResponse

TOKENS = {role.name.lower(): role for role in (Role.VIEWER, Role.OPERATOR, Role.ADMIN)}


async def validate(data):
    if data == b"unchecked":
        raise StrakeError("there is no config service")
    findings = {
        b"invalid": (Finding("error", 3, "storage.disks erases disks"),),
        b"odd": (Finding("warning", 2, "unknown key"),),
    }.get(data, ())
    watched = ("/a/",) if data == b"odd" else ()
    return Validation(data != b"invalid", "cloud-config", "", findings, watched)


async def ungranted(names):
    return list(names)


class Server:
    """Serves the API. The world moves on by one tick for each request for the status."""

    def __init__(self):
        self.world = World("a", "b", role="web")
        self.world.put("engine", b"a 1")
        self.on_poll = lambda: None
        access = Access(
            Role.NONE, {}, {sha256(k.encode()).hexdigest(): v for k, v in TOKENS.items()}
        )
        routes = ConfigApi(Registry(self.world.store), ungranted, validate).routes
        self._api = Api(MemoryBackend(()), lambda: access, more_routes=routes)

    async def __call__(self, request):
        if request.method == "GET" and request.path.endswith("/config"):
            if response := self.on_poll():
                return response
            self.world.tick()
        return await self._api(request)


@pytest.fixture
def server(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("LOGNAME", "core")
    monkeypatch.setattr(config_progress, "POLL_S", 0)
    monkeypatch.setattr(config_progress, "_MAX_LOAD", 1e9)
    for word in ("one", "two", "bad@b", "invalid", "odd", "unchecked"):
        Path(word).write_text(word)
    found = Server()
    with serving(found) as url:
        monkeypatch.setenv("FLEETCTL_ENDPOINT", url)
        yield found


@pytest.fixture
def check(server, capsys):
    def capture():
        out, err = capsys.readouterr()
        return re.sub(r"\d{4}-\S+Z", "TIME", re.sub(r"\t+", " | ", out)), err

    return lambda script: check_transcript(script, capture, fleetctl)


@pytest.fixture
def run(server, capsys):
    def command(*args):
        status = fleetctl(["config", *args])
        return status, *capsys.readouterr()

    return command


def test_set_fail_and_roll_back(check):
    check("""
        $ fleetctl config set role=web one
        role=web: stored revision 1
        role=web: a.../10.0.0.1: applying
        role=web: a.../10.0.0.1: applied
        role=web: b.../10.0.0.2: applying
        role=web: b.../10.0.0.2: applied
        role=web: revision 1 is applied on 2 of 2 machines
        $ fleetctl config set role=web one
        role=web: unchanged at revision 1
        role=web: revision 1 is applied on 2 of 2 machines
        $ fleetctl config set role=web bad@b
        ! role=web: revision 2 failed on b.../10.0.0.2: web.service failed
        ! hint: see each machine's state: fleetctl config status
        role=web: stored revision 2
        role=web: a.../10.0.0.1: applying
        role=web: a.../10.0.0.1: applied
        role=web: b.../10.0.0.2: applying
        role=web: b.../10.0.0.2: reverted to revision 1 (revision 2 failed: web.service failed)
        role=web: a.../10.0.0.1: reverting
        role=web: a.../10.0.0.1: reverted to revision 1
        [1]
        $ fleetctl config status
        role=web: revision 2 failed on b.../10.0.0.2: web.service failed; reverted

        GROUP | MACHINE | REVISION | STATE | DETAIL
        role=web | a.../10.0.0.1 | 1 | current | -
        role=web | b.../10.0.0.2 | 1 | reverted | revision 2 failed: web.service failed
        $ fleetctl config rollback role=web --no-block
        ! role=web: the last revision failed and is undone; to go further back, name one
        role=web: unchanged at revision 1
        $ fleetctl config set --no-block role=web two
        role=web: stored revision 3
        $ fleetctl config rollback --no-block role=web
        role=web: stored revision 4
        $ fleetctl config history
        GROUP | REVISION | TIME | AUTHOR | OUTCOME | DETAIL
        role=web | 1 | TIME | core | applied | -
        role=web | 2 | TIME | core | failed | on b.../10.0.0.2: web.service failed
        role=web | 3 | TIME | core | superseded | -
        role=web | 4 | TIME | core | pending | rollback to 1
    """)


def test_rollback_and_removal(run, server):
    for args in (("set", "one"), ("set", "all", "two"), ("rollback",)):
        assert run(*args)[0] == 0
    assert server.world.configs("b") == ["one"]
    assert run("rollback", "2")[0] == 0
    assert run("get")[1] == "two"
    assert run("remove", "all")[1].endswith("all: the config is removed\n")
    assert server.world.configs("b") == []
    assert run("list", "--json")[1] == "[]\n"
    assert "it was removed" in run("get")[2]
    assert "removal" in run("history")[1]
    assert run("rollback")[0] == 0
    assert server.world.configs("b") == ["two"]


def test_the_same_file_is_tried_again_after_a_failure(run, server):
    assert [run("set", "bad@b")[0] for _ in range(2)] == [1, 1]
    assert server.world.outcomes("all") == ["failed", "failed"]
    assert "no revision has been applied" in run("get")[2]


def test_a_machine_that_a_revision_has_cut_off_is_not_called_skipped(capsys):
    edit = {"group": "all", "revision": 2, "changed": True}
    machine = {"id": "a", "primaryIP": "10.0.0.1", "revision": 1, "notes": [], "templateErrors": []}
    machine |= {"state": "down", "detail": "revision 2 failed: no contact"}
    config_progress._Rollout(edit, quiet=False)._show(machine, failed=True, removal=False)
    assert capsys.readouterr().out.endswith("a.../10.0.0.1: down\n")


def test_machines_that_are_skipped_are_named(check, server):
    server.world.stop("b")
    server.world.store.keys.apply(changes.join(FleetMachine("old", "10.0.0.9"), 0))
    check("""
        $ fleetctl config set all one role=db two
        all: stored revision 1
        role=db: stored revision 1
        all: b.../10.0.0.2: down, skipped
        all: old.../10.0.0.9: unsupported, skipped (its fleetd is too old)
        all: a.../10.0.0.1: applying
        role=db: no machine matches; the first one that does will try the config
        role=db: to add a machine: fleetctl metadata set MACHINE role=db
        all: a.../10.0.0.1: applied
        all: revision 1 is applied on 1 of 3 machines
        $ fleetctl config list
        GROUP | REVISION | STATE | MACHINES
        all | 1 | applied | 1/3
        role=db | 1 | waiting | 0/0
    """)


def test_a_machine_that_fails_to_catch_up_makes_set_fail(run, server):
    server.world.stop("b")
    assert run("set", "bad@b")[0] == 0
    server.world.start("b")
    server.world.run(10)
    status, out, err = run("set", "bad@b")
    assert (status, out.splitlines()[0]) == (1, "all: unchanged; trying again on 1 machine")
    assert "revision 1 could not be applied on b.../10.0.0.2" in err


def test_nothing_is_stored_if_one_config_is_invalid(check, server):
    check("""
        $ fleetctl config set all one role=web invalid
        ! invalid: line 3: error: storage.disks erases disks
        ! hint: nothing was stored
        [1]
        $ fleetctl config set unchecked
        ! there is no config service
        ! hint: try again, or use --endpoint to reach a machine that has the config service
        [1]
        $ fleetctl config status
        No config is stored.
        $ fleetctl config set --no-block odd
        ! odd: line 2: warning: unknown key
        ! odd: info: its templates read /a/, so workers need: fleetctl grant add --read-only /a/
        all: stored revision 1
    """)


@pytest.mark.parametrize(
    ("args", "status", "message"),
    [
        ("set", 2, "needs a file"),
        ("set role=web", 2, "needs a file"),
        ("set role=web zone=a one", 2, "role=web,zone=a"),
        ("set web one", 2, '"web" is not a group'),
        ("set one role=web", 2, '"one" is not a group'),
        ("set a=b one a=b two", 2, "given twice"),
        ("set missing", 1, "missing: cannot be read: No such file"),
        ("set .", 1, "Is a directory"),
        ("set /dev/zero", 1, "larger than 1 MiB"),
        ("set /dev/null", 1, "fleetctl config remove all"),
        ("get role=db", 1, "no config is stored for role=db"),
        ("get web", 2, "neither a group"),
        ("get 7", 1, "all has no revision 7"),
        ("get all 1 2", 2, "unexpected argument: 2"),
        ("status role=db", 1, "no config is stored"),
        ("status role=web", 1, "no config is stored"),
        ("history role=db", 1, "no config is stored"),
        ("rollback", 1, "no earlier revision"),
        ("rollback 0", 1, "no revision 0"),
        ("remove", 2, "needs one group"),
        ("remove role=db", 1, "no config is stored"),
    ],
)
def test_bad_input_changes_nothing(run, server, args, status, message):
    server.world.set("all", "one")
    server.world.run(10)
    before = server.world.backup()
    found, out, err = run(*args.split())
    assert (found, out, server.world.backup()) == (status, "", before)
    assert message in err


@pytest.mark.parametrize(
    "data",
    [
        b"\xef\xbb\xbfa\r\nb\r\n",
        gzip.compress(b"a\nb\n", mtime=0),
    ],
    ids=range(2),
)
def test_a_file_is_stored_exactly_and_compared_as_text(server, capsysbinary, monkeypatch, data):
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(data)))
    assert fleetctl(["config", "set", "--no-block", "rack=a/b c", "-"]) == 0
    capsysbinary.readouterr()
    Path("plain").write_text("a\nb\n")
    assert fleetctl(["config", "diff", "rack=a/b c", "plain"]) == 0
    assert fleetctl(["config", "get", "rack=a/b c"]) == 0
    assert capsysbinary.readouterr().out == data


def test_a_config_in_utf16_is_returned_exactly_but_not_compared(server, capsysbinary):
    Path("wide").write_bytes("a\n".encode("utf-16"))
    assert fleetctl(["config", "set", "--no-block", "wide"]) == 0
    assert fleetctl(["config", "diff"]) == 1
    assert b"UTF-16, not UTF-8" in capsysbinary.readouterr().err
    assert fleetctl(["config", "get"]) == 0
    assert capsysbinary.readouterr().out == Path("wide").read_bytes()


def test_diff(run):
    Path("three").write_text("three\n")
    assert run("diff", "three")[1] == "--- /dev/null\n+++ three\n@@ -0,0 +1 @@\n+three\n"
    run("set", "one")
    run("set", "three")
    change = "@@ -1 +1 @@\n-one\n\\ No newline at end of file\n+three\n"
    for args in ((), ("1",), ("all", "1", "2")):
        assert run("diff", *args) == (0, f"--- all revision 1\n+++ all revision 2\n{change}", "")
    assert json.loads(run("diff", "--json", "three")[1])["diff"] == ""


def test_json(run):
    status, out, _ = run("set", "--json", "bad@b")
    (result,) = json.loads(out)
    assert (status, result["revision"], result["outcome"]) == (1, 1, "failed")
    assert [machine["state"] for machine in result["machines"]] == ["current", "reverted"]
    assert json.loads(run("get", "--json", "1")[1])["text"] == "bad@b"
    assert json.loads(run("history", "--json")[1])[0]["machineID"] == "b"
    out = run("status", "--json")[1]
    assert json.loads(out)["groups"][0]["state"] == "failed"
    assert "bad@b" not in out
    assert sha256(b"bad@b").hexdigest() not in out


def test_set_outlasts_a_restart_of_the_api(run, server):
    responses = [None, None, HttpResponse(503), HttpResponse(503)]
    server.on_poll = lambda: responses and responses.pop(0)
    status, _, err = run("set", "one")
    assert (status, err) == (0, "waiting: the server returned status 503\n")


def test_set_gives_up_on_a_leader_that_cannot_roll_out(run, server, monkeypatch):
    monkeypatch.setattr(config_progress, "OUTAGE_S", -1)
    server.world.put("engine", b"old 1")
    status, _, err = run("set", "one")
    assert status == 1
    assert "outcome is unknown: the engine's leader, old, has a fleetd that is too old" in err
    assert "run `systemctl restart fleet` there" in err


def test_an_interrupt_leaves_the_rollout_going(run, server, monkeypatch):
    def interrupt(_):
        raise KeyboardInterrupt

    monkeypatch.setattr(config_progress.time, "sleep", interrupt)
    status, _, err = run("set", "one")
    server.world.run(10)
    assert (status, "goes on" in err, server.world.configs("b")) == (130, True, ["one"])


def test_set_fails_when_somebody_else_replaces_its_revision(run, server, monkeypatch):
    monkeypatch.setattr(config_progress.time, "sleep", lambda _: server.world.set("all", "two"))
    status, _, err = run("set", "one")
    assert (status, "a newer revision has replaced revision 1" in err) == (1, True)


@pytest.mark.parametrize("role", TOKENS)
def test_only_administrators_see_or_change_configs(run, server, role):
    run("set", "one")
    Path("token").write_text(role)
    with serving(server, "http://127.0.0.1:0") as url:
        flags = ("--endpoint", url, "--token-file", "token")
        assert [run(name, *flags)[0] for name in ("status", "history", "list")] == [0, 0, 0]
        for args in ("get", "diff", "set two", "rollback 1", "remove all"):
            status, _, err = run(*args.split(), *flags)
            assert (status, "admin role is required" in err) == (role != "admin",) * 2
    assert ("core from 127.0.0.1" in run("history")[1]) == (role == "admin")


@pytest.mark.parametrize(
    ("configs", "code"),
    [
        (None, 400),
        ([], 400),
        (["all"], 400),
        ([{"group": 1, "data": ""}], 400),
        ([{"group": "all", "data": "not base64"}], 400),
        ([{"group": "all", "data": b64encode(b"invalid").decode()}], 422),
        ([{"group": "all", "data": b64encode(b"x" * (MAX_CONFIG_BYTES + 1)).decode()}], 413),
    ],
    ids=range(7),
)
def test_the_api_checks_what_other_clients_send(server, configs, code):
    _, flags = parse_command_line(["config", "list"], COMMANDS)
    with connect(flags) as client, pytest.raises(ApiError) as raised:
        client.call("POST", "config", {"configs": configs})
    assert raised.value.code == code


def test_an_older_server_is_named(capsys):
    with serving(Api(MemoryBackend(()))) as url:
        assert fleetctl(["--endpoint", url, "config", "status"]) == 1
    assert "does not store configs" in capsys.readouterr().err
