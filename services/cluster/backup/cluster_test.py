"""Backups of a real etcd, through the member's API."""

import hashlib
import json
import time
from contextlib import ExitStack
from dataclasses import replace

import pytest

from services.cluster.backup import (
    age,
    archive,
    job,
    restored_registry,
    restoring,
    scheduler,
)
from services.cluster.backup import status as stored
from services.cluster.backup.routes import Backups
from services.cluster.ca import admission, records, token
from services.cluster.ca.joining import JoinError
from services.cluster.ca.testkit import MEMBER_ID, SecureCluster
from services.cluster.setup.testkit import member_seed
from services.fleet.api.routes import RequestError
from services.fleet.registry import Change
from services.fleet.registry.store import PREFIX


def routes(cluster, config):
    lease = cluster.lease = []
    made = scheduler.Scheduler(cluster.store, cluster.identity, lambda: lease[0], config)
    cluster.scheduler = made
    return Backups(cluster.store, cluster.identity, config, PREFIX, made).routes


@pytest.fixture(scope="module")
def backed_up(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch, ExitStack() as cleanup:
        made = SecureCluster(tmp_path_factory.mktemp("cluster"), cleanup, routes)
        made.lease.append(made.run(made.store.grant(3600)))
        patch.setattr(scheduler, "API_PORT", made.port)
        yield made


def status(cluster):
    return json.loads(cluster.fleetctl("backup", "status", "--json"))


def test_save_and_verify(backed_up, tmp_path):
    file, passphrase = tmp_path / "prod.backup", tmp_path / "passphrase"
    code, _, error = backed_up.attempt("backup", "save", "--no-encryption", str(file))
    assert (code, error, file.stat().st_mode & 0o777) == (0, "", 0o600)
    with file.open("rb") as opened:
        manifest, _ = archive.read(opened, "", str)
    assert manifest.seed.authority == backed_up.paths.authority.read_text()
    passphrase.write_bytes(b"\xef\xbb\xbfsecret\r\n")
    backed_up.fleetctl("backup", "save", f"--passphrase-file={passphrase}", str(file))
    passphrase.write_text("secret")
    shown = backed_up.fleetctl("backup", "verify", f"--passphrase-file={passphrase}", str(file))
    assert "intact, and encrypted" in shown and status(backed_up)["lastGood"]["encrypted"]


@pytest.mark.costly
def test_backups_have_the_passphrase_of_the_credentials(backed_up, tmp_path):
    file, alice = tmp_path / "prod.backup", tmp_path / "alice"
    backed_up.fleetctl("backup", "save", str(file))
    with file.open("rb") as opened:
        assert archive.read(opened, "", (backed_up.admin / "passphrase").read_text().strip)[1]
    assert "intact, and encrypted" in backed_up.fleetctl("backup", "verify", str(file))
    backed_up.fleetctl("user", "add", "alice", "--role=admin", f"--output={alice}")
    for command in ("save", "schedule"):
        code, _, error = backed_up.attempt("backup", command, f"{tmp_path}/new", credentials=alice)
        assert code == 1 and "no passphrase" in error and not (tmp_path / "new").exists()
    (alice / "passphrase").write_text("another")
    code, _, error = backed_up.attempt("backup", "drill", str(file), credentials=alice)
    assert code == 1 and "the passphrase is wrong" in error


@pytest.mark.parametrize("fields", [{}, {"passphrase": "p"}, {"no_encryption": True}])
def test_a_schedule_that_is_unencrypted_by_default_gives_a_warning(fields):
    good = stored.Attempt(time=1.0, ca="ca")
    report = stored.Report(stored.Schedule("/mnt", **fields), good, good, good)
    problem = stored.problem(report, "ca", 2.0)
    assert problem is None if fields else "not encrypted" in problem.message and not problem.failing


def test_a_worker_gets_no_backup(backed_up, tmp_path):
    worker, file = backed_up.join(backed_up.token()), tmp_path / "stolen"
    code, _, error = backed_up.attempt(
        "backup", "save", "--no-encryption", str(file), credentials=worker.paths.directory
    )
    assert (code, list(tmp_path.iterdir())) == (1, []) and "worker may not" in error


@pytest.mark.costly
def test_a_schedule_keeps_the_newest_and_survives_a_bad_successor(backed_up, tmp_path):
    others = ["prod-20010101T000000Z.backup", "prod-20020101T000000Z.backup", "prod.backup"]
    for name in others:
        backed_up.fleetctl("backup", "save", str(tmp_path / name))
    backed_up.fleetctl("backup", "schedule", "--keep=2", str(tmp_path))
    names = sorted(path.name for path in tmp_path.iterdir())
    assert (len(names), names[0], names[2]) == (3, *others[1:])
    code, _, error = backed_up.attempt("backup", "schedule", str(tmp_path / "prod.backup/x"))
    assert code == 1 and "has not been changed" in error
    found = status(backed_up)
    assert (found["schedule"]["destination"], found["problem"]) == (str(tmp_path), None)


@pytest.mark.costly
def test_a_schedule_spares_foreign_and_misdated_backups(backed_up, tmp_path):
    own, foreign, sealed, misdated = (
        tmp_path / f"prod-{year}0101T000000Z.backup" for year in (2001, 2002, 2003, 2999)
    )
    backed_up.fleetctl("backup", "save", str(own))
    snapshot = hashlib.sha256().digest()
    with foreign.open("wb") as file:
        archive.write(file, archive.Manifest(0, member_seed()), len(snapshot), [snapshot], "")
    sealed.write_bytes(age.MAGIC)
    misdated.touch()
    _, out, error = backed_up.attempt("backup", "schedule", "--keep=1", str(tmp_path))
    assert "not deleted" in out + error and not own.exists()
    assert foreign.exists() and sealed.exists() and misdated.exists()


@pytest.mark.costly
def test_unreadable_backups_are_spared_and_do_not_count(backed_up, tmp_path, monkeypatch):
    old, good, later, damaged, dangling = (
        tmp_path / f"prod-{year}0101T000000Z.backup" for year in range(2001, 2006)
    )
    backed_up.fleetctl("backup", "save", str(old))
    good.write_bytes(old.read_bytes())
    damaged.write_bytes(old.read_bytes()[:500])
    dangling.symlink_to("gone")
    snapshot = hashlib.sha256().digest()
    with monkeypatch.context() as patch, later.open("wb") as file:
        patch.setattr(archive, "FORMAT", archive.FORMAT + 1)
        archive.write(file, archive.Manifest(0, member_seed()), len(snapshot), [snapshot], "")
    _, out, error = backed_up.attempt("backup", "schedule", "--keep=2", str(tmp_path))
    assert "cannot be read" in out + error
    assert sorted(tmp_path.iterdir())[:-1] == [good, later, damaged, dangling]


def test_every_restore_passes_the_revisions_of_earlier_ones():
    now, revisions = 1_800_000_000, [5]
    for backup in (0, 0, 2, 1, 0):
        now += 60
        restored = revisions[backup] + restoring.revision_bump(revisions[backup], now)
        assert restored > revisions[-1]
        revisions.append(restored + 100_000)
    assert restoring.revision_bump(revisions[-1], 0) > 0


def plan(cluster, directory):
    schedule = stored.Schedule(str(directory), 3600, created=time.time())
    cluster.run(cluster.store.commit([Change(puts=((stored.SCHEDULE, schedule.encode()),))]))
    return schedule


def test_backups_go_on_while_etcd_is_full(backed_up, tmp_path):
    def alarm(action):
        request = {"action": action, "alarm": "NOSPACE", "memberID": "1"}
        backed_up.run(backed_up.etcd.call("maintenance/alarm", request))

    plan(backed_up, tmp_path)
    alarm("ACTIVATE")
    try:
        assert backed_up.attempt("backup", "status")[0] == 1
        for _ in range(2):
            backed_up.run(backed_up.scheduler.run_if_due())
        found = status(backed_up)
        backed_up.fleetctl("backup", "schedule", "--off")
    finally:
        alarm("DEACTIVATE")
    [backup] = map(str, tmp_path.iterdir())
    assert found["lastGood"]["destination"] == backup and "is full" in found["problem"]["message"]
    backed_up.run(backed_up.scheduler.run_if_due())
    assert backed_up.run(stored.read(backed_up.store)).last_good.destination == backup


@pytest.mark.parametrize("skew", [-864000, 864000])
def test_another_members_wrong_clock_causes_no_extra_backups(backed_up, tmp_path, skew):
    schedule, ca = plan(backed_up, tmp_path), backed_up.state().trust.issuer
    first = stored.Attempt(
        time.time(), "192.0.2.2", ca=ca, scheduled=True, schedule=schedule.created
    )
    for attempt in (first, replace(first, time=first.time + skew)):
        backed_up.run(backed_up.store.commit([stored.recording(attempt)]))
        backed_up.run(backed_up.scheduler.run_if_due())
    assert not list(tmp_path.iterdir())


def test_a_refused_certificate_is_not_blamed_on_the_destination(backed_up, tmp_path):
    schedule, worker = stored.Schedule(str(tmp_path)), backed_up.join(backed_up.token())
    outcome = job.run(schedule, "prod", (), f"https://127.0.0.1:{backed_up.port}", worker.paths)
    report = stored.Report(schedule, scheduled=stored.Attempt(error=outcome.error))
    assert "check the certificates" in stored.problem(report, "", 0).hint


def prepare(store):
    return restored_registry.prepare(store, MEMBER_ID, "192.0.2.9", 900, pause_backups=True)


def test_workers_that_do_not_know_the_new_address_keep_their_registration(backed_up):
    worker, store = backed_up.join(backed_up.token()), backed_up.store
    key, marker, lease = (
        f"machines/{worker.id}",
        f"seen/{worker.id}",
        backed_up.run(store.grant(600)),
    )
    backed_up.run(store.commit([Change(puts=((key, b"{}"), (marker, b"x 1")), lease=lease)]))
    found = backed_up.run(prepare(store))
    assert len(found.workers_to_refresh) == 1 and not backed_up.run(store.get([marker]))
    backed_up.run(backed_up.etcd.call("lease/revoke", {"ID": str(lease)}))
    assert backed_up.run(store.get([key]))


def test_a_worker_with_a_newer_key_takes_the_place_that_a_restore_keeps_for_it(backed_up):
    worker, store = backed_up.join(text := backed_up.token()), backed_up.store
    backed_up.register(worker.id)
    with pytest.raises(JoinError, match="running machine"):
        backed_up.join(text, worker.id)
    backed_up.run(prepare(store))
    state, given = backed_up.run(records.read(store)), token.parse(text)
    state.apply(backed_up.run(store.get([f"machines/{worker.id}"])).values())
    with pytest.raises(RequestError, match="waits for this machine's ID at"):
        admission.check_join(state, worker.id, given.id, given.secret, "", 0, "192.0.2.66")
    backed_up.join(text, worker.id)


def test_a_restored_cluster_uploads_nothing_until_it_is_told_to(backed_up, tmp_path):
    store, scheduler = backed_up.store, backed_up.scheduler
    schedule = stored.Schedule(str(tmp_path))
    backed_up.run(store.commit([Change(puts=((stored.SCHEDULE, schedule.encode()),))]))
    assert backed_up.run(prepare(store)).paused_backups_to == str(tmp_path)
    backed_up.run(scheduler.run_if_due())
    with pytest.raises(RequestError, match="paused"):
        backed_up.run(scheduler.run_now())
    assert "--resume" in stored.problem(backed_up.run(scheduler.report()), "", 0).hint
    assert not list(tmp_path.iterdir())
    assert backed_up.run(scheduler.resume_schedule()) == schedule
    backed_up.run(scheduler.run_if_due())
    assert len(list(tmp_path.iterdir())) == 1
