from __future__ import annotations

import json
import os
import re
import socket
import subprocess
import sys
from unittest.mock import Mock

import pytest

from services.etcd.client.testkit import cluster, python_env
from services.etcd.v2.testkit import ours, send, upstream
from services.lib.transport.testkit_certs import write_pem
from services.update.agent import reboot, reboot_schedule
from services.update.locksmith import release
from services.update.locksmith.connection import Connection
from services.update.locksmith.discovery import EtcdSetup
from services.update.locksmith.etcd_lock import EtcdLock
from services.update.locksmith.semaphore import PREFIX
from services.update.locksmith.testkit import MACHINE, SERVERS, fake_machine, fleet_lock_server
from services.update.locksmithctl import flags, target_lock
from services.update.locksmithctl import reboot as reboot_command
from services.update.locksmithctl.__main__ import HANDLERS, main
from services.update.settings import Settings, Strategy


@pytest.fixture(scope="module")
def connection(tmp_path_factory):
    with cluster(tmp_path_factory.mktemp("etcd")) as running:
        yield Connection(running.endpoints)


@pytest.fixture
def machine(tmp_path, monkeypatch, connection):
    connection.run(lambda etcd: etcd.kv.delete(PREFIX, prefix=True))
    machine = fake_machine(tmp_path, monkeypatch)
    machine.etcd = EtcdSetup(connection)
    monkeypatch.setattr(target_lock, "RELEASE_UNIT", tmp_path)
    monkeypatch.setattr(reboot_command, "boot_id", lambda: f"boot-{machine.boot}")
    monkeypatch.setattr(reboot_command, "signal", Mock())
    monkeypatch.setenv("GRPC_VERBOSITY", "NONE")
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    return machine


@pytest.fixture
def ctl(machine, capsys):
    return lambda *argv: (main(argv), *capsys.readouterr())


def test_session_as_with_locksmith(ctl):
    assert ctl("status") == (0, "Available: 1\nMax: 1\n", "")
    assert ctl("lock") == (0, "", "")
    assert ctl("lock", "other") == (1, "", "Error locking: semaphore is at 0\n")
    assert ctl("set-max", "4") == (0, "Old-Max: 1\nMax: 4\n", "")
    assert ctl("lock") == (1, "", "Error locking: holder exists\n")
    assert re.fullmatch(
        rf"Available: 3\nMax: 4\n\nMACHINE ID +HOST +AGE +STATE\n"
        rf"{MACHINE} +{re.escape(socket.gethostname())} +\d+s +locked by hand\n",
        ctl("status")[1],
    )
    assert ctl("unlock") == (0, "", "")
    assert ctl("unlock") == (1, "", "Error unlocking: holder does not exist\n")


def test_groups_and_json(ctl, monkeypatch):
    monkeypatch.setenv("LOCKSMITHCTL_GROUP", "lb")
    assert json.loads(ctl("--json", "lock", "x")[1]) == {"group": "lb", "locked": "x"}
    status = json.loads(ctl("status", "--json")[1])
    assert (status["available"], status["holders"][0]["machine_id"]) == (0, "x")
    assert ctl("-group=", "status")[1] == "Available: 1\nMax: 1\n"


@pytest.mark.parametrize(
    ("argv", "status", "text"),
    [
        (["set-max"], 1, "New maximum value must be set."),
        (["set-max", "many"], 1, "Invalid maximum value: many"),
        (["set-max", "--", "-1"], 1, "Invalid maximum value: -1"),
        (["lock", ""], 1, "The machine ID is empty."),
        (["unlock", "a", "b"], 2, "unexpected argument 'b'"),
        (["frob"], 2, 'unknown subcommand: "frob"'),
        (["-frob", "status"], 2, "flag provided but not defined: -frob"),
        (["status", "-group"], 2, "flag needs an argument: -group"),
        (["-endpoint=", "status"], 2, "is empty"),
        (["-endpoint=ftp://127.0.0.1", "status"], 1, "unknown scheme"),
        (["-etcd-certfile=/none", "status"], 1, "must be set together"),
        (["help", "frob"], 1, "Unrecognized command: frob"),
    ],
)
def test_bad_input(ctl, argv, status, text):
    code, output, errors = ctl(*argv)
    assert (code, output) == (status, "")
    assert text in errors


def test_endpoints_may_be_repeated_and_override_the_variable():
    argv = ["-endpoint", "a, b", "--endpoint=c", "status"]
    assert flags.parse(argv, {"LOCKSMITHCTL_ENDPOINT": "d"}).connection.endpoints == ("a", "b", "c")


def test_help(ctl):
    assert all(name in ctl()[1] for name in HANDLERS)
    assert ctl("help", "lock") == ctl("lock", "-h")
    assert ctl("-version")[1].startswith("locksmithctl version ")


def test_reboot_uses_the_machines_group_and_is_released_afterwards(ctl, machine):
    machine.settings = Settings(strategy=Strategy.OFF, values={"LOCKSMITHD_GROUP": "lb"})
    ctl("-group", "lb", "lock", "other")
    assert (ctl("reboot")[0], machine.rebooted) == (1, False)
    ctl("-group", "lb", "unlock", "other")
    assert (ctl("reboot")[0], machine.rebooted) == (0, True)
    assert MACHINE in ctl("-group", "lb", "status")[1]
    assert "--group lb" in ctl("status")[2]
    machine.start()
    assert release.main() == 0
    assert MACHINE not in ctl("-group", "lb", "status")[1]


def test_reboot_under_a_lock_taken_by_hand_leaves_it_held(ctl, machine):
    ctl("lock")
    assert (ctl("reboot")[0], machine.rebooted) == (0, True)
    machine.start()
    release.main()
    assert MACHINE in ctl("status")[1]


def test_reboot_without_etcd_takes_no_lock(ctl, machine, monkeypatch):
    machine.etcd = EtcdSetup()
    monkeypatch.setattr(Connection, "is_listening", lambda _: False)
    assert ("no lock is taken" in ctl("reboot")[2], machine.rebooted) == (True, True)


def test_reboots_need_root(ctl, monkeypatch):
    monkeypatch.setattr(os, "geteuid", lambda: 500)
    assert ctl("reboot") == (1, "", "Must be root to initiate reboot.\n")
    assert ctl("send-need-reboot")[0] == 1


def test_send_need_reboot_obeys_the_strategy(ctl, machine):
    machine.settings = Settings(strategy=Strategy.OFF)
    assert "reboots are off" in ctl("send-need-reboot")[2]
    assert not reboot_schedule.REQUESTED.exists()
    machine.settings = Settings()
    assert ctl("send-need-reboot") == (0, "", "")
    assert (reboot.main(), machine.rebooted) == (0, True)


def test_unlock_on_a_fleet_lock_machine_ends_its_claim(ctl, machine):
    with fleet_lock_server() as server:
        machine.settings = Settings(strategy=Strategy.FLEET_LOCK, fleet_lock_url=server.url)
        assert "has no status" in ctl("status")[2]
        ctl("reboot")
        machine.start()
        machine.health = "failed"
        assert (release.main(), len(server.holders)) == (release.RETRY, 1)
        assert (ctl("unlock")[0], release.main(), server.holders) == (0, 0, set())


@pytest.mark.costly
@pytest.mark.parametrize("server", SERVERS)
def test_tls_and_password(ctl, tmp_path, server):
    pem = write_pem(tmp_path)
    options = {
        "cert-file": pem["certificate"],
        "key-file": pem["key"],
        "trusted-ca-file": pem["ca"],
    }
    files = pem["ca"], pem["client_certificate"], pem["client_key"]

    async def enable_auth(etcd):
        await etcd.auth.add_user("root", "secret")
        await etcd.auth.grant_role("root", "root")
        await etcd.auth.enable()

    with cluster(tmp_path, 1, SERVERS[server], options, scheme="https") as running:
        tls = [f"-etcd-{n}file={f}" for n, f in zip(("ca", "cert", "key"), files, strict=True)]
        tls.append(f"-endpoint={running[0].client_url}")
        assert ctl(*tls, "lock", "a") == (0, "", "")
        Connection(running.endpoints, *files).run(enable_auth)
        assert "user name and password" in ctl(*tls, "unlock", "a")[2]
        assert ctl(*tls, "-etcd-username=root", "-etcd-password=wrong", "unlock", "a")[0] == 1
        assert ctl(*tls, "-etcd-username=root", "-etcd-password=secret", "unlock", "a")[0] == 0


def original_writes(endpoint, *holders):
    """Write the semaphore as the original locksmithctl does."""
    value = json.dumps({"semaphore": 1 - len(holders), "max": 1, "holders": holders})
    assert send(endpoint, "PUT", f"/v2/keys{PREFIX}semaphore", f"value={value}").status < 300


def test_a_semaphore_in_a_separate_v2_store_is_respected(ctl, tmp_path):
    with upstream(tmp_path) as running:
        flag = f"--endpoint={running[0].client_url}"
        original_writes(running.endpoints[0], "old")
        assert "separate v2 store" in ctl(flag, "status")[2]
        code, _, errors = ctl(flag, "lock", "new")
        assert code == 1 and "is held by old" in errors
        original_writes(running.endpoints[0])
        code, _, errors = ctl(flag, "lock", "new")
        assert code == 0 and "warning: this etcd keeps" in errors


def test_status_does_not_describe_an_earlier_holder_and_loads_little(ctl, tmp_path):
    with ours(tmp_path) as running:
        flag = f"--endpoint={running[0].client_url}"
        assert ctl(flag, "lock", "x") == (0, "", "")
        original_writes(running.endpoints[0], "x")
        assert "locked by hand" in ctl(flag, "status")[1]
        original_writes(running.endpoints[0])
        original_writes(running.endpoints[0], "x")
        (holder,) = EtcdLock(Connection(running.endpoints)).read().holders("")
        assert (holder.machine, holder.since, holder.state) == ("x", None, "")
        argv = [sys.executable, "-Ximporttime", "-m", main.__module__, flag, "status"]
        done = subprocess.run(argv, env=python_env(), capture_output=True, text=True, check=True)
    assert done.stdout.splitlines()[-1].split() == ["x", "-", "-", "-"]
    assert not {"grpc", "asyncio", "services.update.settings", "warning:"} & {*done.stderr.split()}


def test_a_machine_is_recognized_by_the_unit_that_releases_the_lock():
    assert target_lock.RELEASE_UNIT.name == release.SERVICE
