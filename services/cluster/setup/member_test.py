import json
import time
from dataclasses import replace

import pytest

from services.cluster.ca import seed
from services.cluster.ca.records import Trust
from services.cluster.setup import discovery, markers, member
from services.cluster.setup.etcd_api import MembershipError
from services.cluster.setup.testkit import (
    MACHINE,
    MEMBERS,
    FakeMembers,
    member_seed,
    on_machine,
)
from services.fleet import interfaces
from services.fleet.addresses import AddressError
from services.lib import files
from services.lib.certificates import pki
from services.lib.machine import identity
from services.lib.machine.identity import Paths, member_url

ONE, TWO, THREE = MEMBERS
NEW = "192.0.2.4"


@pytest.fixture
def cluster(monkeypatch):
    return FakeMembers(blank=set(MEMBERS)).install(monkeypatch)


@pytest.fixture
def paths(tmp_path):
    return Paths(tmp_path / "cluster")


@pytest.fixture
def join(monkeypatch, paths, cluster):
    """Join from a machine with some addresses, and return etcd's variables."""

    def run(*addresses, **fields):
        on_machine(monkeypatch, *addresses)
        variables = {}
        member.join(member_seed(**fields), MACHINE, time.time(), variables.update, paths)
        return variables

    return run


def test_first_founder(join, paths):
    variables = join("10.0.2.15", TWO)
    assert (variables["ETCD_NAME"], variables["ETCD_INITIAL_CLUSTER_STATE"]) == (TWO, "new")
    assert variables["ETCD_INITIAL_CLUSTER"] == ",".join(f"{h}=https://{h}:2380" for h in MEMBERS)
    assert identity.load(paths).etcd_urls == tuple(
        member_url(h, 2379) for h in ("127.0.0.1", ONE, THREE)
    )
    assert pki.describe(paths.certificate.read_text()).hosts > {TWO, "10.0.2.15", "127.0.0.1"}
    for path in paths.directory.iterdir():
        secret = "PRIVATE KEY" in path.read_text() or path == paths.bootstrap
        assert path.stat().st_mode & 0o777 == (0o600 if secret else 0o644)


def test_ipv6_founder_also_listens_on_ipv4_loopback(join):
    variables = join("2001:db8::1", members=("2001:db8::1",))
    assert variables["ETCD_INITIAL_CLUSTER"] == "2001:db8::1=https://[2001:db8::1]:2380"
    assert variables["ETCD_LISTEN_CLIENT_URLS"] == "https://0.0.0.0:2379,https://[::]:2379"


def test_late_founder_changes_nothing(join, cluster):
    cluster.found(ONE, TWO)
    assert (join(THREE)["ETCD_INITIAL_CLUSTER_STATE"], cluster.changes) == ("new", [])


def test_reset_member_replaces_itself_once_even_if_interrupted(join, cluster):
    cluster.found(*MEMBERS)
    cluster.up.remove(THREE)
    for _ in range(2):
        assert join(THREE)["ETCD_INITIAL_CLUSTER_STATE"] == "existing"
    assert cluster.changes == ["remove", "add"]


def test_member_is_added_only_while_all_others_run(join, cluster, paths):
    with pytest.raises(MembershipError, match="none of the members"):
        join(NEW)
    cluster.found(ONE, TWO)
    with pytest.raises(MembershipError, match=f"{THREE} is down"):
        join(NEW)
    assert (identity.load(paths), cluster.changes) == (None, [])
    cluster.up.add(THREE)
    assert join(NEW)["ETCD_INITIAL_CLUSTER_STATE"] == "existing"
    assert identity.load(paths).members == (*MEMBERS, NEW)


def test_seed_of_a_running_cluster_never_founds_one(join):
    with pytest.raises(MembershipError, match="waiting for a quorum"):
        join(ONE, running=True)


def test_seed_with_a_rotated_ca_founds_no_second_cluster(join, cluster):
    cluster.other_ca = {THREE}
    with pytest.raises(MembershipError, match="certificates"):
        join(ONE)


def test_discovery_waits_for_all_founders_and_adds_the_rest(join, cluster, monkeypatch):
    registered = []
    monkeypatch.setattr(discovery, "members", lambda url: tuple(registered))
    monkeypatch.setattr(discovery, "register", lambda url, address: registered.append(address))
    fields = {"members": (), "discovery": "http://192.0.2.9/token", "size": 3}
    for address in (ONE, ONE, TWO):
        with pytest.raises(member.NotYetError, match="of 3 members"):
            join(address, **fields)
    assert join(THREE, **fields)["ETCD_INITIAL_CLUSTER_STATE"] == "new"
    cluster.found(*MEMBERS)
    assert join(NEW, **fields)["ETCD_INITIAL_CLUSTER_STATE"] == "existing"
    assert tuple(registered) == MEMBERS


def test_a_machine_that_discovery_knows_founds_nothing_after_losing_its_disk(join, monkeypatch):
    monkeypatch.setattr(discovery, "members", lambda url: MEMBERS)
    with pytest.raises(MembershipError, match="waiting for a quorum"):
        join(ONE, members=(), discovery="http://192.0.2.9/token", size=3)


def test_a_member_keeps_its_subnet_for_the_configs_of_further_members(join, paths):
    join(ONE, subnet="192.0.2.0/24")
    assert markers.JOINING.get(paths) == "founder"
    assert seed.of_running(identity.load(paths), Trust()).subnet == "192.0.2.0/24"


@pytest.mark.parametrize("written", range(12))
def test_full_disk_leaves_no_identity(join, paths, monkeypatch, written):
    write, budget = files.write, iter(range(written))

    def failing(*args, **options):
        if next(budget, None) is None:
            raise OSError("No space left on device")
        write(*args, **options)

    monkeypatch.setattr(files, "write", failing)
    with pytest.raises(OSError, match="No space"):
        join(ONE)
    assert identity.load(paths) is None
    monkeypatch.setattr(files, "write", write)
    join(ONE)
    assert not member.refresh(identity.load(paths), MACHINE, time.time())


def test_refresh(join, paths, monkeypatch):
    join(ONE, certificate_lifetime=600)
    own, now = identity.load(paths), time.time()
    assert not member.refresh(own, MACHINE, now)
    assert member.refresh(own, MACHINE, now + 86400), "expired"
    assert member.refresh(own, MACHINE, now), "the clock was set back"
    on_machine(monkeypatch, ONE, PUBLIC_IPV4="198.51.100.1")
    assert member.refresh(own, MACHINE, now), "a new address"
    paths.peer_certificate.write_text("")
    assert member.refresh(own, MACHINE, now), "a damaged file"
    with pytest.raises(member.NotYetError, match="1970"):
        member.refresh(own, MACHINE, 0)
    assert not member.refresh(own, MACHINE, now)


def test_changed_address(join, cluster, paths, monkeypatch):
    join(THREE)
    cluster.found(ONE, TWO)
    on_machine(monkeypatch, NEW, PUBLIC_IPV4=THREE, PRIVATE_IPV4=THREE)
    own, variables = identity.load(paths), {}
    assert member.has_lost_address(own)
    member.move(own, "", MACHINE, time.time(), variables.update)
    assert (
        member_url(cluster.entries[2].address, 2380)
        == variables["ETCD_INITIAL_ADVERTISE_PEER_URLS"]
    )
    assert identity.load(paths) == replace(own, address=NEW, members=(ONE, TWO, NEW))


def test_own_address(monkeypatch):
    on_machine(monkeypatch, "10.0.2.15", ONE, PUBLIC_IPV4="198.51.100.1", PRIVATE_IPV4=ONE)
    names = {"one": ["127.0.1.1"], "two": [TWO], "gone": []}
    monkeypatch.setattr(interfaces, "resolve", lambda host: names.get(host, [host]))
    assert interfaces.listed(["gone", "two", "one"]) == "one"
    assert interfaces.listed([TWO, "198.51.100.1"]) == "198.51.100.1"
    assert interfaces.choose("", [], "discovery") == ONE
    assert interfaces.choose("192.0.2.0/24", [TWO]) == ONE
    with pytest.raises(AddressError, match="both this machine"):
        interfaces.listed(["one", ONE])
    with pytest.raises(AddressError, match="no address in"):
        interfaces.choose("203.0.113.0/24", [TWO])


def test_identity_keeps_the_keys_of_later_releases(join, paths):
    join(ONE)
    paths.settings.write_text(json.dumps({**json.loads(paths.settings.read_text()), "later": 1}))
    replace(identity.load(paths), members=(ONE, NEW)).save()
    assert json.loads(paths.settings.read_text())["later"] == 1
    assert paths.endpoints.read_text() == f"https://127.0.0.1:2379,https://{NEW}:2379\n"
