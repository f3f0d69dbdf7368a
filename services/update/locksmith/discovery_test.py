from __future__ import annotations

import pytest

from services.cluster.setup import etcd_settings
from services.etcd.client.options import local
from services.fleet.client import fleet_conf
from services.lib.machine import identity
from services.lib.machine.identity import Identity, Paths
from services.lib.transport.testkit_certs import write_pem
from services.update.locksmith import discovery, inhibitors, units
from services.update.locksmith.connection import Connection
from services.update.locksmith.discovery import from_units, split_urls
from services.update.locksmith.units import Unit

LOCAL = ("http://127.0.0.1:2379",)
IDLE = "LoadState=loaded\nActiveState=inactive\nUnitFileState=disabled\n"
ACTIVE = f"{IDLE}ActiveState=active\n"
DROP_IN = "DropInPaths=/run/systemd/system/etcd2.service.d/20-cloudinit.conf\n"
SERVERS = "Environment=FLEET_ETCD_SERVERS=https://a:2379,https://b:2379 FLEET_ETCD_CAFILE=/ca\n"


def unit(shown: str) -> Unit:
    """A later line replaces an earlier one with the same key."""
    return units.from_properties(dict(line.partition("=")[::2] for line in shown.splitlines()))


@pytest.fixture(autouse=True)
def _own_files(tmp_path, monkeypatch):
    monkeypatch.setattr(fleet_conf, "PATH", tmp_path / "fleet.conf")
    monkeypatch.setattr(identity, "PATHS", Paths(tmp_path / "cluster"))


def found(etcd=IDLE, fleet=IDLE, **values):
    return from_units(values, unit(etcd), unit(fleet), Unit())


def test_standalone_machine_has_no_etcd():
    assert found(LOCKSMITHD_GROUP="lb").cluster is None
    assert found("LoadState=masked\nActiveState=inactive\n" + DROP_IN).cluster is None


@pytest.mark.parametrize(
    "state", ["ActiveState=failed", "ActiveState=activating", "UnitFileState=enabled"]
)
def test_member_that_is_down_counts(state):
    etcd = found(f"{IDLE}{state}\n")
    assert (etcd.cluster, etcd.member, etcd.member_active) == (*[Connection(LOCAL)] * 2, False)


def test_stopped_member_is_recognized_by_its_data(tmp_path):
    unit = f"{IDLE}{DROP_IN}Environment=ETCD_DATA_DIR={tmp_path}\n"
    assert (found(unit).cluster, found(unit).member) == (Connection(LOCAL), None)
    (tmp_path / "wal").touch()
    assert found(unit).member == Connection(LOCAL)


@pytest.mark.parametrize("fell_back", [False, True])
def test_proxy_leads_to_the_lock_but_is_no_member(tmp_path, fell_back):
    setting = "ETCD_DISCOVERY=http://a/b" if fell_back else "ETCD_PROXY=on"
    unit = f"{ACTIVE}{DROP_IN}Environment=ETCD_DATA_DIR={tmp_path} {setting}\n"
    if fell_back:
        (tmp_path / "proxy").mkdir()
        (tmp_path / "proxy/cluster").touch()
    assert found(unit) == discovery.EtcdSetup(Connection(LOCAL))
    (tmp_path / "member").mkdir()
    (tmp_path / "member/identity").touch()
    assert found(unit).member == Connection(LOCAL)


def test_member_with_tls_and_the_address_of_etcd_0_4():
    files = "ETCD_CERT_FILE=/c ETCD_KEY_FILE=/k ETCD_CA_FILE=/ca"
    unit = f"{ACTIVE}Environment=ETCD_ADDR=a:4001 {files}\n"
    assert found(unit).member == Connection(
        ("https://a:4001", "https://127.0.0.1:4001"), "/ca", "/c", "/k"
    )


def test_worker_uses_fleets_servers_although_it_shares_the_members_config(tmp_path):
    etcd = (
        f"{IDLE}{DROP_IN}UnitFileState=enabled\nEnvironment=ETCD_DATA_DIR={tmp_path}\n"
        "ConditionResult=no\nConditionTimestampMonotonic=5\n"
    )
    worker = found(etcd, ACTIVE + SERVERS)
    assert worker.cluster == Connection(("https://a:2379", "https://b:2379"), "/ca")
    assert worker.member is None


def test_worker_without_fleet_uses_the_members_that_the_shared_config_names(tmp_path):
    worker = found(
        f"{IDLE}{DROP_IN}UnitFileState=enabled\nConditionResult=no\nConditionTimestampMonotonic=5\n"
        f"Environment=ETCD_DATA_DIR={tmp_path} ETCD_ADVERTISE_CLIENT_URLS=http://w:2379"
        " ETCD_INITIAL_CLUSTER=a=http://a:2380,b=http://b:2380\n"
    )
    assert worker.cluster.endpoints[-2:] == ("http://a:2379", "http://b:2379")
    assert worker.member is None


def test_fleet_conf_is_read():
    fleet_conf.PATH.write_bytes(
        b'\xef\xbb\xbfetcd_servers = ["http://a:2379", "http://[fd00::1]:2379"]\r\n'
        b'etcd_username=me\r\netcd_password="x y"\r\n'
    )
    servers = ("http://a:2379", "http://[fd00::1]:2379")
    assert found().cluster == Connection(servers, username="me", password="x y")


def test_member_that_is_down_falls_back_to_fleets_servers():
    assert found(ACTIVE, ACTIVE + SERVERS).cluster.endpoints == LOCAL
    assert found(f"{IDLE}ActiveState=failed\n", ACTIVE + SERVERS).cluster.ca_file == "/ca"


def test_locksmiths_endpoints_and_files_come_first():
    etcd = found(
        ACTIVE, LOCKSMITHD_ENDPOINT="https://x:1, https://y:1", LOCKSMITHD_ETCD_CAFILE="/x"
    )
    assert etcd.cluster == Connection(("https://x:1", "https://y:1"), "/x")
    assert etcd.member == Connection(LOCAL)


def test_member_with_flags_and_an_environment_file(tmp_path):
    (tmp_path / "metadata").write_text("IP=10.0.0.1\n")
    etcd = found(
        f"{ACTIVE}EnvironmentFiles={tmp_path}/metadata (ignore_errors=no)\n"
        'Environment=ETCD_TRUSTED_CA_FILE=/ca "ETCD_OPTS=--cert-file /c --key-file /k"\n'
        "ExecStart={ path=/usr/bin/etcd ; argv[]=/usr/bin/etcd $ETCD_OPTS"
        ' --listen-client-urls="https://0.0.0.0:2379" --advertise-client-urls=https://${IP}:2379'
        " --initial-cluster a=https://10.0.0.1:2380,b=https://b:2380 ; ignore_errors=no }\n"
    )
    own = ("https://10.0.0.1:2379", "https://127.0.0.1:2379")
    assert etcd.member == Connection(own, "/ca", "/c", "/k")
    assert etcd.cluster.endpoints == (*own, "https://b:2379")


def test_member_with_a_config_file(tmp_path):
    pem = write_pem(tmp_path)
    (tmp_path / "etcd.yml").write_text(
        "listen-client-urls: https://10.0.0.1:2379\nclient-transport-security:\n"
        f"  {{cert-file: {pem['certificate']}, key-file: /k, trusted-ca-file: /ca}}\n"
    )
    etcd = found(f"{ACTIVE}Environment=ETCD_CONFIG_FILE={tmp_path}/etcd.yml\n")
    assert etcd.member == Connection(("https://10.0.0.1:2379",), "/ca", pem["certificate"], "/k")


def test_peer_certificate_replaces_one_that_is_only_for_servers(monkeypatch):
    monkeypatch.setattr(local, "allows_client_use", lambda path: path.name == "peer")
    variables = (
        "ETCD_LISTEN_CLIENT_URLS=https://h:1 ETCD_CERT_FILE=/server ETCD_PEER_CERT_FILE=/peer"
    )
    assert found(f"{ACTIVE}Environment={variables}\n").member.cert_file == "/peer"


def test_url_lists():
    assert split_urls("[]") == ()
    assert split_urls("[::1]:2379, a:1") == ("[::1]:2379", "a:1")


def test_only_blocking_shutdown_inhibitors_are_named():
    reply = (
        '{"type":"a(ssssuu)","data":[[["sleep:shutdown","backup","copying\\nfiles","block",0,42],'
        '["shutdown","kubelet","pods","delay",0,7],["idle","player","film","block",500,8]]]}'
    )
    assert inhibitors.parse(reply) == ["backup (PID 42, UID 0): copying files"]


@pytest.mark.parametrize(("role", "address"), [("worker", ""), ("member", "192.0.2.1")])
def test_secure_cluster_uses_the_certificate_of_the_machine(tmp_path, role, address):
    paths = Paths(tmp_path / "cluster")
    paths.directory.mkdir()
    own = Identity("prod", role, ("192.0.2.1", "192.0.2.2"), address, paths=paths)
    own.save()
    variables = " ".join(map("=".join, etcd_settings.environment(own).items()))
    etcd = found(f"{ACTIVE}Environment={variables}\n" if address else IDLE, ACTIVE + SERVERS)
    lock = etcd.cluster
    assert set(lock.endpoints) >= set(own.etcd_urls) and bool(etcd.member) == own.is_member
    files = tuple(map(str, (paths.ca, paths.certificate, paths.key)))
    assert (lock.ca_file, lock.cert_file, lock.key_file) == files


def test_endpoint_from_before_the_cluster_was_closed_is_replaced(tmp_path):
    paths = Paths(tmp_path / "cluster")
    paths.directory.mkdir()
    Identity("prod", "worker", ("192.0.2.1",), paths=paths).save()
    closed, other = "https://192.0.2.1:2379", "http://192.0.2.9:2379"
    for given, used in {"http://192.0.2.1:4001": closed, LOCAL[0]: closed, other: other}.items():
        assert found(LOCKSMITHD_ENDPOINT=given).cluster.endpoints == (used,)
