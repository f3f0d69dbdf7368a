import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest

from services.cluster.ca import joining, seed, token
from services.cluster.ca.joining import JoinError
from services.cluster.ca.seed import Bootstrap, MemberSeed
from services.cluster.setup import (
    boot,
    etcd_overrides,
    etcd_settings,
    markers,
    system,
    watch,
)
from services.cluster.setup.boot import Setup
from services.cluster.setup.testkit import (
    MACHINE,
    MEMBERS,
    FakeMembers,
    member_seed,
    on_machine,
)
from services.lib.machine import identity
from services.lib.machine.identity import Paths
from services.lib.systemd import systemctl

SEED = member_seed()
TOKEN = token.generate(SEED.ca_fingerprint, MEMBERS)
ADMISSION = SimpleNamespace(
    certificate="issued",
    bundle=SEED.bundle,
    members=MEMBERS,
    settings={"name": "prod", "certificate_lifetime": 600, "metadata": {"role": "web"}},
)


@pytest.fixture
def cluster(monkeypatch):
    made = FakeMembers(local=MEMBERS[0]).install(monkeypatch)
    made.found(MEMBERS[1])
    made.entries = [replace(each, has_started=False) for each in made.entries]
    return made


@pytest.fixture
def commands(monkeypatch, tmp_path, cluster):
    run = []
    monkeypatch.setattr(system, "start_etcd", lambda: cluster.start(cluster.local))
    monkeypatch.setattr(system, "registry_prefix", lambda: "/fleet/")
    monkeypatch.setattr(system, "is_up_or_starting", lambda unit: False)
    monkeypatch.setattr(system, "_ADMITTED", tmp_path / "admitted")
    on_machine(monkeypatch, MEMBERS[0])
    monkeypatch.setattr(systemctl, "run", lambda *words: run.append(" ".join(words)))
    monkeypatch.setattr(system, "admit_etcd", lambda variables: run.append("configure"))
    monkeypatch.setattr(boot, "read_machine_id", lambda: MACHINE)
    monkeypatch.setattr(system, "etcd_data", lambda: None)
    monkeypatch.setattr(system, "_RUNTIME", tmp_path / "run")
    monkeypatch.setattr(system, "_UNITS", tmp_path / "units")
    monkeypatch.setattr(system, "_SKIPPED", tmp_path / "skipped")
    (tmp_path / "skipped").mkdir()
    (tmp_path / "skipped/fleet.service").touch()
    return run


@pytest.fixture
def setup(tmp_path, commands):
    budget = iter(range(5))
    return Setup(Paths(tmp_path / "state"), tmp_path, sleep=lambda seconds: next(budget))


def answer(monkeypatch, *answers):
    """Make the members answer the attempts to join. Return the keys that these present."""
    keys, left = [], list(answers)

    def join(token, machine_id, key, public_key):
        keys.append(key)
        if isinstance(found := left.pop(0), Exception):
            raise found
        return found

    monkeypatch.setattr(joining, "join", join)
    return keys


def test_member(setup, commands, tmp_path):
    (tmp_path / "member.json").write_text("\ufeff" + SEED.encode().replace("\n", "\r\n"))
    assert (setup.boot(), setup.join(), setup.boot()) == (0, 0, 0)
    first, last = "--no-block start fleet-join.service", "--no-block restart fleet.service"
    assert commands == [first, "daemon-reload", "configure", last]
    assert (tmp_path / "member.json").stat().st_mode & 0o777 == 0o600
    assert identity.load(setup.paths).is_member and not setup.paths.problem.exists()


def test_a_member_has_joined_only_when_its_etcd_has_a_quorum(
    setup, commands, cluster, tmp_path, monkeypatch, caplog
):
    caplog.set_level("INFO")
    (tmp_path / "member.json").write_text(SEED.encode())
    monkeypatch.setattr(boot, "_QUIET_CONFIRMATIONS", 0)
    monkeypatch.setattr(system, "start_etcd", lambda: None)

    def sleep(_seconds):
        assert "joined" not in caplog.text and "quorum" in setup.paths.problem.read_text()
        assert markers.JOINING.get(setup.paths) and "restart" not in "".join(commands)
        cluster.start(cluster.local)

    assert replace(setup, sleep=sleep).join() == 0
    assert "joined" in caplog.text and not markers.JOINING.get(setup.paths)


def test_a_member_that_has_lost_its_data_joins_as_a_learner(setup, cluster, tmp_path):
    (tmp_path / "member.json").write_text(SEED.encode())
    setup.join()
    cluster.found(*MEMBERS)
    cluster.up.remove(cluster.local)
    assert (setup.join(), cluster.changes) == (0, ["remove", "add", "promote"])


def test_a_member_has_joined_only_when_fleet_works_on_it(setup, tmp_path, monkeypatch, caplog):
    caplog.set_level("INFO")
    (tmp_path / "member.json").write_text(SEED.encode())
    missing = [f"/fleet/cluster/machines/{MACHINE}", f"/fleet/machines/{MACHINE}"]
    monkeypatch.setattr(system, "is_up_or_starting", lambda unit: True)
    monkeypatch.setattr(boot.Etcd, "machine_can_read", lambda etcd, key: key not in missing)

    def sleep(_seconds):
        assert "joined" not in caplog.text
        missing.pop()

    assert replace(setup, sleep=sleep).join() == 0
    assert "joined" in caplog.text and not missing


@pytest.fixture
def elsewhere(setup, cluster, tmp_path, monkeypatch):
    """A member's disk on a machine with another address."""
    (tmp_path / "member.json").write_text(SEED.encode())
    setup.join()
    cluster.found(*MEMBERS)
    cluster.local = "192.0.2.5"
    monkeypatch.setattr(system, "etcd_member_id", lambda: 1)
    on_machine(monkeypatch, cluster.local)
    monkeypatch.setattr(boot, "ADDRESS_GRACE_S", 0)
    monkeypatch.setattr(system, "configure_etcd", lambda variables: None)
    monkeypatch.setattr(system, "etcd_data", lambda: "/var/lib/etcd")
    return setup


@pytest.mark.parametrize("data", ["/var/lib/etcd", None])
def test_a_clone_stays_out_even_when_the_original_reboots(
    elsewhere, cluster, commands, monkeypatch, data
):
    monkeypatch.setattr(system, "etcd_data", lambda: data)
    cluster.certificates[MEMBERS[0]] = elsewhere.paths.peer_certificate.read_text()

    def sleep(seconds):
        cluster.certificates.clear()
        elsewhere.sleep(seconds)

    with pytest.raises(StopIteration):
        replace(elsewhere, sleep=sleep).join()
    assert not cluster.changes and commands[-1].endswith("stop etcd.service")
    assert f"clone of the member {MEMBERS[0]}" in elsewhere.paths.problem.read_text()
    assert cluster.keys == {"/fleet/conflicts/clone/192.0.2.5": MEMBERS[0].encode()}


def test_a_clone_that_cannot_reach_its_original_asks_the_others(elsewhere, cluster):
    with pytest.raises(StopIteration):
        elsewhere.join()
    assert not cluster.changes and markers.CLONE.get(elsewhere.paths) == MEMBERS[0]


def test_a_replaced_member_leaves_its_rebooting_replacement_alone(elsewhere, cluster):
    cluster.entries[0] = replace(cluster.entries[0], id=77)
    cluster.up.remove(MEMBERS[0])
    with pytest.raises(StopIteration):
        elsewhere.join()
    assert not cluster.changes and "member rejoin" in elsewhere.paths.problem.read_text()


def test_a_clone_finds_an_original_that_has_moved(elsewhere, cluster):
    cluster.entries[0] = replace(cluster.entries[0], address="192.0.2.6")
    cluster.up.add("192.0.2.6")
    with pytest.raises(StopIteration):
        elsewhere.join()
    assert not cluster.changes and markers.CLONE.get(elsewhere.paths) == "192.0.2.6"


def test_a_clone_finds_an_original_with_a_host_name(elsewhere, cluster, monkeypatch):
    named = replace(identity.load(elsewhere.paths), address="one.test")
    cluster.certificates["one.test"] = elsewhere.paths.peer_certificate.read_text()
    monkeypatch.setattr(boot.clones.interfaces, "resolve", lambda host: [])
    assert not boot.clones.is_clone(named, elsewhere.sleep)
    monkeypatch.setattr(boot.clones.interfaces, "resolve", lambda host: [MEMBERS[0]])
    assert boot.clones.is_clone(named, elsewhere.sleep)


def test_one_witness_keeps_a_clone_out(elsewhere, cluster, monkeypatch):
    monkeypatch.setattr(
        boot.Etcd, "connected_peers", lambda etcd: {3} if etcd.host == MEMBERS[1] else {1, 2}
    )
    with pytest.raises(boot.MembershipError, match="still runs"):
        boot.membership.move(1, MEMBERS[0], cluster.local, MEMBERS[1:], elsewhere.paths)
    with pytest.raises(StopIteration):
        elsewhere.join()
    assert not cluster.changes and markers.CLONE.get(elsewhere.paths) == MEMBERS[0]


def test_a_name_that_leads_elsewhere_is_checked_and_not_claimed(
    elsewhere, cluster, commands, monkeypatch
):
    replace(identity.load(elsewhere.paths), address="one.test").save()
    cluster.entries[0] = replace(cluster.entries[0], id=77, address="one.test")
    monkeypatch.setattr(boot.interfaces, "resolve", lambda host: [MEMBERS[0]])
    monkeypatch.setattr(system, "etcd_data", lambda: None)
    commands.clear()
    elsewhere.boot()
    assert f"--no-block start {system.JOIN_UNIT}" in commands
    with pytest.raises(StopIteration):
        elsewhere.join()
    assert not cluster.changes and "--address" in elsewhere.paths.problem.read_text()


def test_a_member_moves_once_the_others_have_lost_its_old_address(elsewhere, cluster):
    moving = replace(elsewhere, sleep=lambda seconds: cluster.up.remove(MEMBERS[0]))
    assert (moving.join(), cluster.changes) == (0, ["update"])


def test_a_member_stays_out_if_its_copy_has_taken_its_place(elsewhere, cluster, monkeypatch):
    async def start_joining():
        with pytest.raises(StopIteration):
            elsewhere.join()

    copy = "192.0.2.7"
    cluster.entries[0] = replace(cluster.entries[0], address=copy)
    cluster.certificates[copy] = elsewhere.paths.peer_certificate.read_text()
    on_machine(monkeypatch, MEMBERS[0])
    monkeypatch.setattr(watch, "_start_joining", start_joining)
    asyncio.run(watch.Watch(None, identity.load(elsewhere.paths))._check_membership())
    assert cluster.keys == {f"/fleet/conflicts/clone/{MEMBERS[0]}": copy.encode()}


def test_a_member_moves_if_another_machine_has_its_old_address(elsewhere, cluster):
    cluster.certificates[MEMBERS[0]] = SEED.bundle
    cluster.up.remove(MEMBERS[0])
    assert (elsewhere.join(), cluster.changes) == (0, ["update"])


def test_a_machine_that_has_left_does_not_join_again(setup, commands, tmp_path):
    (tmp_path / "join-token").write_text(TOKEN.encode())
    markers.LEFT.set(setup.paths)
    assert (setup.boot(), setup.join(), commands) == (0, 0, ["daemon-reload"])


def test_an_older_release_starts_neither_etcd_nor_fleet(setup, tmp_path):
    (tmp_path / "join-token").write_text(TOKEN.encode())
    assert setup.boot() == 0
    for unit in ("etcd.service", "fleet.service", "fleet.socket"):
        [drop_in] = (tmp_path / f"units/{unit}.d").iterdir()
        assert "\nConditionPathExists=/usr/lib/strake/fleet-joined\n" in drop_in.read_text()


def test_a_closed_member_advertises_its_new_address(monkeypatch, tmp_path):
    monkeypatch.setattr(systemctl, "run", lambda *words: "")
    monkeypatch.setattr(etcd_settings, "write_drop_in", lambda variables: None)
    monkeypatch.setattr(etcd_overrides, "DIRECTORY", tmp_path)
    monkeypatch.setattr(etcd_overrides, "ENVIRONMENT", tmp_path / "etcd.env")
    moved = {"ETCD_ADVERTISE_CLIENT_URLS": "https://10.0.0.9:2379"}
    system.configure_etcd(moved)
    assert not etcd_overrides.ENVIRONMENT.exists()
    etcd_overrides.write({"ETCD_ADVERTISE_CLIENT_URLS": "https://10.0.0.1:2379"})
    system.configure_etcd(moved)
    assert "=https://10.0.0.9:2379\n" in etcd_overrides.ENVIRONMENT.read_text()


def test_worker_retries_with_one_key_and_one_message(setup, tmp_path, monkeypatch, caplog):
    (tmp_path / "join-token").write_text(TOKEN.encode())
    keys = answer(monkeypatch, JoinError("away"), JoinError("away"), ADMISSION)
    assert setup.join() == 0
    assert len(keys) == 3 and len(set(keys)) == 1 and caplog.text.count("away") == 1
    assert identity.load(setup.paths).metadata == {"role": "web"}
    assert not setup.paths.problem.exists()


def test_a_worker_has_joined_only_when_it_reaches_etcd(setup, cluster, tmp_path, monkeypatch):
    (tmp_path / "join-token").write_text(TOKEN.encode())
    answer(monkeypatch, ADMISSION)
    cluster.up, problems = set(), []

    def sleep(_seconds):
        problems.append(setup.paths.problem.read_text())
        cluster.up = {MEMBERS[2]}

    assert replace(setup, sleep=sleep).join() == 0
    assert len(problems) == 1 and "port 2379" in problems[0]


def test_refused_token(setup, commands, tmp_path, monkeypatch, caplog):
    (tmp_path / "join-token").write_text(TOKEN.encode())
    answer(monkeypatch, JoinError("the token\nis revoked", "get another", 403))
    assert (setup.join(), commands, identity.load(setup.paths)) == (1, [], None)
    line = "This machine cannot join its cluster: the token is revoked (get another)"
    assert (caplog.messages, setup.paths.problem.read_text()) == ([line], f"{line}\n")


@pytest.mark.parametrize(
    ("name", "text"), [("join-token", TOKEN.encode()[:-1]), ("member.json", SEED.encode()[:-9])]
)
def test_damaged_seed_is_not_quoted(setup, tmp_path, caplog, name, text):
    (tmp_path / name).write_text(text)
    assert setup.join() == 1
    assert "damaged" in caplog.text and TOKEN.secret[:8] not in caplog.text
    assert "PRIVATE" not in caplog.text


def test_data_of_another_etcd_is_left_alone(setup, commands, tmp_path, monkeypatch):
    (tmp_path / "member.json").write_text(SEED.encode())
    monkeypatch.setattr(system, "etcd_data", lambda: "/var/lib/etcd")
    assert (setup.join(), commands) == (1, [])


def test_state_wins_over_the_seed(setup, tmp_path):
    (tmp_path / "member.json").write_text(SEED.encode())
    setup.join()
    rotated, other = member_seed(), member_seed()
    setup.paths.ca.write_text(rotated.bundle)
    for given, is_foreign in ((SEED, False), (other, True), (rotated, False)):
        (tmp_path / "member.json").write_text(given.encode())
        assert (setup.boot(), setup.paths.problem.exists()) == (0, is_foreign)
        assert setup.paths.ca.read_text() == rotated.bundle


def test_seed_has_no_address_variable_and_shows_no_secret(tmp_path):
    given = member_seed(bootstrap=Bootstrap(grants=("/$private_ipv4/",)))
    assert "$" not in given.encode() and "PRIVATE" not in repr(given)
    assert MemberSeed.decode(given.encode()) == given
    for name in ("member.json", "join-token"):
        (tmp_path / name).touch()
    with pytest.raises(seed.SeedError, match="both"):
        seed.load(tmp_path)
