import socket

import pytest

from services.etcd.client.errors import OptionError
from services.etcd.client.options import legacy
from services.etcd.daemon.config import configure
from services.lib.systemd import machine_id
from tests.harness.ports import reserve

LOCAL = "http://localhost:2379"
TLS = {"CERT_FILE": "/c", "KEY_FILE": "/k"}


@pytest.fixture(autouse=True)
def port(monkeypatch):
    monkeypatch.setattr(legacy, "LEGACY_PORT", reserve(1)[0])
    return legacy.LEGACY_PORT


def parse(*argv, **variables):
    return legacy.parse(argv, {f"ETCD_{name}": v for name, v in variables.items()})


def test_defaults_are_those_of_etcd_2(port):
    config = configure(parse())
    assert config.extra["enable_v2"]
    assert config.listen_client_urls == (LOCAL, f"http://localhost:{port}")
    assert config.advertise_client_urls == (LOCAL,)


def test_explicit_settings_win(tmp_path):
    (tmp_path / "off.yml").write_text("enable-v2: false\n")
    (tmp_path / "other.yml").write_text("name: a\n")
    for parsed in (
        parse("--enable-v2=false"),
        parse(ENABLE_V2="false"),
        parse(CONFIG_FILE=str(tmp_path / "off.yml")),
    ):
        assert (parsed.values["enable_v2"], parsed.values["listen_client_urls"]) == (
            False,
            (LOCAL,),
        )
    assert parse(CONFIG_FILE=str(tmp_path / "other.yml")).values["enable_v2"]
    parsed = parse(LISTEN_CLIENT_URLS=LOCAL, ADVERTISE_CLIENT_URLS=LOCAL, ADDR="10.0.0.1:4001")
    assert parsed.values["listen_client_urls"] == parsed.values["advertise_client_urls"] == (LOCAL,)
    assert "addr" in parsed.ignored_settings()


def test_port_of_another_program_is_left_alone(port):
    with socket.create_server(("127.0.0.1", port)):
        assert parse().values["listen_client_urls"] == (LOCAL,)


def test_addresses_of_etcd_0_4():
    for parsed in (
        parse(ADDR="10.0.0.1:4001", PEER_ADDR="10.0.0.1:7001"),
        parse("-addr", "10.0.0.1:4001", "-peer-addr=10.0.0.1:7001", ADDR="10.0.0.2:1"),
    ):
        config = configure(parsed)
        assert config.advertise_client_urls == ("http://10.0.0.1:4001",)
        assert config.listen_client_urls == ("http://0.0.0.0:4001", LOCAL)
        assert config.initial_cluster == {"default": ("http://10.0.0.1:7001",)}
        assert config.listen_peer_urls == ("http://0.0.0.0:7001",)


@pytest.mark.parametrize(
    ("variables", "listening"),
    [
        ({"ADDR": "10.0.0.1:2379"}, ("http://0.0.0.0:2379",)),
        ({"ADDR": "[fd00::1]:4001"}, ("http://[::]:4001", LOCAL)),
        ({"ADDR": "a:4001", "BIND_ADDR": "10.0.0.1"}, ("http://10.0.0.1:4001", LOCAL)),
        ({"ADDR": "a:4001", "BIND_ADDR": ":80"}, ("http://0.0.0.0:80", LOCAL)),
        ({"ADDR": "a:4001", "BIND_ADDR": "10.0.0.1:2379"}, ("http://10.0.0.1:2379", LOCAL)),
        ({"BIND_ADDR": "0.0.0.0"}, ("http://0.0.0.0:4001", LOCAL)),
        ({"ADDR": "a:4001", **TLS}, ("https://0.0.0.0:4001",)),
    ],
)
def test_listening_addresses(variables, listening):
    assert configure(parse(**variables)).listen_client_urls == listening


def test_ca_file_requires_client_certificates():
    assert configure(parse(CA_FILE="/ca", **TLS)).client_tls.trusted_ca == "/ca"


def test_settings_without_effect_are_named_and_do_not_stop_the_member():
    parsed = parse("-snapshot", "-name", "a", PEERS="b:7001", ADDR="$public_ipv4:4001")
    assert configure(parsed).name == "a"
    assert set(parsed.unknown) == {"snapshot", "peers", "addr"}
    with pytest.raises(OptionError, match="not defined: -adr"):
        parse("-adr", "a:1")


def test_machines_without_a_host_name_register_with_their_machine_id(tmp_path, monkeypatch):
    monkeypatch.setattr(machine_id, "PATH", tmp_path / "id")
    (tmp_path / "id").write_text("69d2\n")
    assert parse(NAME="localhost", DISCOVERY="http://a/b").values["name"] == "69d2"
    assert parse(NAME="one", DISCOVERY="http://a/b").values["name"] == "one"
    assert parse(NAME="localhost").values["name"] == "localhost"
