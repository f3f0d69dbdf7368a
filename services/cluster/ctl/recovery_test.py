"""The checks and the advice of restores and recoveries. `backup.cluster_test` runs real ones."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from services.cluster.backup import archive, restoring
from services.cluster.backup.restored_registry import RestoredCluster
from services.cluster.ca.issuer import new_ca
from services.cluster.ca.records import Trust
from services.cluster.ctl import local, secure
from services.cluster.ctl.__main__ import main
from services.cluster.setup import creation, system
from services.cluster.setup.etcd_api import LOOPBACK, CertificateError, Member
from services.cluster.setup.survey import Survey
from services.fleet import interfaces
from services.lib.machine import identity
from services.lib.systemd import systemctl

NOW = 1_800_000_000
MEMBERS = (OWN, TWO, THREE) = ("192.0.2.1", "192.0.2.2", "192.0.2.3")
QUORUM = (None, [Member(number, host) for number, host in enumerate(MEMBERS)])


@pytest.fixture
def machine(tmp_path, monkeypatch, capsys):
    """The member `OWN`. It gets `survey` from the other hosts, and records its `changes`."""
    plan = creation.Plan(tmp_path / "prod", members=MEMBERS)
    creation.write(plan.directory, creation.render(plan, new_ca("prod", NOW), NOW)[0])
    seed = secure.read_seed(plan.directory)
    data = tmp_path / "etcd"
    (data / "member").mkdir(parents=True)
    (data / "member/identity").touch()
    (tmp_path / "backup").touch()
    manifest = SimpleNamespace(seed=seed, time=NOW, network=True, retired=())

    def run(line, status=0):
        found = main(line.replace("FILE", str(tmp_path / "backup")).split())
        output = "".join(capsys.readouterr())
        assert found == status, output
        assert not (status and this.changes)
        return output

    def restore(snapshot, work, seed, address, *, network, grace, pause_backups, say):
        this.changes.append(("restore", address, network, pause_backups))
        return RestoredCluster(Trust("", members=MEMBERS), (TWO, THREE), this.workers, "")

    def join(seed, address, network, say):
        this.changes.append(("join", address, network, seed.members))

    def look_around(seed, hosts, address):
        return Survey() if list(hosts) == [LOOPBACK] else this.survey

    this = SimpleNamespace(run=run, changes=[], survey=Survey(), seed=seed, workers=(), data=data)
    monkeypatch.setattr(restoring, "restore", restore)
    monkeypatch.setattr(restoring, "join", join)
    monkeypatch.setattr(restoring, "look_around", look_around)
    monkeypatch.setattr(restoring, "local_seed", lambda: this.seed)
    monkeypatch.setattr(restoring, "workspace", lambda: nullcontext(tmp_path))
    monkeypatch.setattr(restoring, "snapshot_of", lambda *_: tmp_path / "snapshot")
    monkeypatch.setattr(archive, "read", lambda *_: (manifest, False))
    monkeypatch.setattr(local, "require_root", lambda _: None)
    monkeypatch.setattr(identity, "load", lambda: None)
    monkeypatch.setattr(system, "etcd_directories", lambda: (data, None))
    monkeypatch.setattr(system, "etcd_data", lambda: this.data)
    monkeypatch.setattr(systemctl, "value", lambda *_: "0")
    monkeypatch.setattr(interfaces, "is_own", lambda host: host == OWN)
    monkeypatch.setattr(interfaces, "listed", lambda hosts: OWN if OWN in hosts else None)
    monkeypatch.setattr("time.sleep", lambda _: None)
    return this


def test_a_lone_survivor_recovers_and_names_the_next_steps(machine):
    machine.workers = ("192.0.2.9",)
    output = machine.run(f"member recover --address {OWN}")
    assert machine.changes == [("restore", OWN, False, False)]
    assert f"Do not start etcd with its old data on {TWO}, {THREE}" in output
    assert "Within 15m, or their units move, run this on 192.0.2.9:" in output


def test_a_copy_of_the_data_pauses_the_backups(machine, tmp_path):
    command = f"member recover --address {OWN} --data-dir"
    assert "name a whole copy" in machine.run(f"{command} {tmp_path}", 1)
    machine.run(f"{command} {machine.data}")
    assert machine.changes == [("restore", OWN, True, True)]


def test_a_cluster_that_can_still_work_is_not_recovered(machine):
    machine.survey = Survey(quorum=QUORUM)
    assert "has its quorum" in machine.run(f"member recover --address {OWN} --force", 1)
    machine.survey = Survey(without_etcd=(TWO,))
    assert f"most members are up: {TWO}" in machine.run(f"member recover --address {OWN}", 1)
    assert f"old data on {TWO}\n" in machine.run(f"member recover --address {OWN} --force")


@pytest.mark.parametrize(
    ("survey", "refusal"),
    [
        (Survey(), "no other member has a quorum"),
        (Survey(refusals={TWO: CertificateError("another CA")}), "another CA"),
        (Survey(QUORUM, views={TWO: []}), "may need this machine's vote"),
    ],
)
def test_a_member_whose_data_may_be_needed_does_not_rejoin(machine, survey, refusal):
    machine.survey = survey
    assert refusal in machine.run(f"member rejoin --address {OWN}", 1)


def test_a_member_rejoins_a_majority(machine):
    machine.survey = Survey(QUORUM, views={TWO: [], THREE: []})
    machine.run(f"member rejoin --address {OWN} {TWO}")
    assert machine.changes == [("join", OWN, False, MEMBERS)]


def test_a_restore_spares_data_and_running_members(machine):
    command = f"backup restore FILE --members {OWN},{TWO}"
    assert "this machine has etcd data" in machine.run(command, 1)
    machine.survey = Survey(running=(THREE,))
    assert f"etcd is still running on {THREE}" in machine.run(f"{command} --force", 1)
    machine.survey = Survey()
    assert f"Now run the same command on {TWO}" in machine.run(f"{command} --force")
    assert machine.changes == [("restore", OWN, False, True)]


def test_a_new_machine_joins_the_restored_member_and_its_network(machine):
    machine.seed = None
    machine.data = None
    assert f"has joined {TWO}" in machine.run(f"backup restore FILE --members {TWO},{OWN}")
    assert machine.changes == [("join", OWN, True, (TWO, OWN))]
