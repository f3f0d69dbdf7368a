"""Tests for reading settings from fleet.conf and from environment variables."""

from __future__ import annotations

import pytest

from services.etcd.client.gateway import GatewayConfig
from services.fleet.client import settings
from services.fleet.client.settings import Settings, SettingsError, load, read
from services.lib.machine.identity import Identity

CASES = {
    "defaults": ("", {}, Settings()),
    "a file": (
        '# my machine\netcd_servers=["http://a:2379","http://b:2379"]\nmetadata="zone=x,disk=ssd"\n'
        "public_ip='10.0.0.1'\nagent_ttl=\"60s\"\nverbosity=1\n",
        {},
        Settings(
            etcd=GatewayConfig(("http://a:2379", "http://b:2379")),
            metadata={"zone": "x", "disk": "ssd"},
            public_ip="10.0.0.1",
            agent_ttl=60.0,
            verbosity=1,
        ),
    ),
    "variables take precedence": (
        "public_ip=10.0.0.1\ndisable_engine=true\netcd_key_prefix=/one\n",
        {"FLEET_PUBLIC_IP": "10.0.0.2", "FLEET_DISABLE_ENGINE": "", "PUBLIC_IP": "10.0.0.3"},
        Settings(public_ip="10.0.0.2", disable_engine=True, etcd_key_prefix="/one/"),
    ),
    "variables from cloud-config": (
        "",
        {"FLEET_ETCD_SERVERS": "http://a,http://b", "FLEET_ETCD_REQUEST_TIMEOUT": "2.5"},
        Settings(etcd=GatewayConfig(("http://a", "http://b"), 2.5)),
    ),
    "minimum TTL": ("agent_ttl=2s\n", {}, Settings(agent_ttl=2.0)),
    "ignored settings": ("token_limit=5\nverify_units=true\n", {}, Settings()),
}
WRONG = {
    "metadata=zone": "line 1: metadata=zone is invalid",
    "\nagent_ttl=soon": "line 2: agent_ttl=soon is invalid",
    "agent_ttl=1s": "line 1: agent_ttl=1s is invalid",
    "etcd_servers=[http://a": "line 1: etcd_servers",
    "etcd_servers=10.0.0.1:2379": "line 1: etcd_servers=10.0.0.1:2379 is invalid",
    "api_cafile=/ca.pem": "incomplete TLS settings for the API",
    "public_ip 10.0.0.1": "line 1 is not a setting",
}


@pytest.mark.parametrize(("text", "variables", "expected"), CASES.values(), ids=CASES)
def test_settings(text, variables, expected):
    assert read(text, variables) == expected


@pytest.mark.parametrize(("text", "message"), WRONG.items())
def test_errors_name_the_invalid_setting(tmp_path, text, message):
    file = tmp_path / "fleet.conf"
    file.write_text(text)
    with pytest.raises(SettingsError, match=f"{file}: {message}".replace("[", r"\[")):
        load({}, file)
    with pytest.raises(SettingsError, match="FLEET_METADATA: metadata=x"):
        load({"FLEET_METADATA": "x"})


@pytest.mark.parametrize(
    ("more", "required"),
    [("", False), ("api_cafile=ca", True), ("api_cafile=ca\naccess_file=roles", False)],
)
def test_client_certificate_is_required_without_an_access_file(more, required):
    tls = read(f"api_certfile=cert\napi_keyfile=key\n{more}", {}).api_tls
    assert tls.client_certificate_required is required


def test_settings_without_effect_are_named():
    found = settings.read("metadata=a=b\nagent_tll=9s\n", {"FLEET_METADATA": "c=d"})
    overridden, unknown = found.warnings
    assert "metadata= in fleet.conf has no effect, because FLEET_METADATA is set" in overridden
    assert unknown.startswith("line 2: agent_tll is not a setting")
    changed = settings.read("agent_ttl=9s\netcd_discover_members=false\nmetadata=x=y", {})
    assert settings.needing_restart(found, changed) == ["etcd_discover_members", "agent_ttl"]


def test_identity_decides_how_to_reach_etcd():
    text = "etcd_servers=http://old:2379\netcd_password=s3cret\nmetadata=role=db\n"
    worker = Identity("prod", "worker", ("10.0.0.1", "10.0.0.2"), metadata={"role": "a", "b": "c"})
    found = settings.in_cluster(settings.read(text, {}), worker, "0" * 31 + "1")
    assert found.etcd.servers == ("https://10.0.0.2:2379", "https://10.0.0.1:2379")
    assert (found.etcd.certfile, found.etcd.password) == (str(worker.paths.certificate), "")
    assert found.metadata == {"role": "db", "b": "c"}
    assert [warning.split()[0] for warning in found.warnings] == ["etcd_servers", "etcd_password"]
    assert "s3cret" not in str(found.warnings)


@pytest.mark.parametrize(("address", "published"), [("10.0.0.1", "10.0.0.1"), ("one.example", "")])
def test_member_publishes_its_address_if_that_is_an_ip_address(address, published):
    member = Identity("prod", "member", (address,), address)
    found = settings.in_cluster(settings.read("", {}), member, "0" * 32)
    assert (found.public_ip, found.warnings) == (published, ())
