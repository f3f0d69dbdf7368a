"""Tests for what is particular to each platform, against its mock."""

from __future__ import annotations

import base64
import gzip
import json
from dataclasses import replace
from pathlib import Path

import pytest

from services.config.apply import record
from services.config.desired import Context, Level
from services.config.read import is_first_boot_only, read
from services.config.sources import PLATFORMS, erase_applied_config, local, network, platform
from services.config.sources.client import Client, Request
from services.config.sources.metadata import Metadata, SourceError
from services.config.sources.testkit import FakeSystem
from tests.harness.mocks.clouds import CLOUDS, SSH_KEY, Instance, drives, serve_metadata
from tests.harness.mocks.clouds.service import MockRequest, MockResponse

GIVEN = Instance()
ROWS = {row.name: row for row in PLATFORMS}
VMWARE = {"sys_vendor": "VMware, Inc."}
ROUTES = {"/proc/net/route": b"Iface\neth1\t00000000\t0100070A\t0003\t0\t0\t1024\t00000000\n"}
IGNITION = b'{"ignition": {"version": "3.4.0"}, "passwd": {"users": [{"name": "secret"}]}}'
APPLIED = {str(record.APPLIED): json.dumps({"sha256": record.digest(IGNITION)}).encode()}


def query(name: str, machine: FakeSystem, instance: Instance = GIVEN) -> Metadata:
    with serve_metadata(CLOUDS[name], instance) as service:
        online = network(ROWS[name], machine, Client((service.url,)))
    metadata = local(ROWS[name], machine).merge(online)
    assert (metadata.complete, metadata.notes) == (True, ())
    return metadata


def texts(metadata: Metadata) -> list[str]:
    return [file.content.decode() for file in metadata.files]


def test_azure_has_the_addresses_of_the_primary_interface(tmp_path: Path) -> None:
    found = query("azure", FakeSystem(tmp_path), Instance(second_ipv4="10.7.0.4"))
    assert found.addresses == {"private_ipv4": "10.1.2.3", "public_ipv4": "192.0.2.3"}


def test_azures_primary_interface_has_the_default_route(tmp_path: Path) -> None:
    files = {"/sys/class/net/eth1/address": GIVEN.second_mac.encode(), **ROUTES}
    found = query("azure", FakeSystem(tmp_path, files=files), Instance(second_ipv4="10.7.0.4"))
    assert found.addresses == {"private_ipv4": "10.7.0.4", "public_ipv4": "198.51.100.7"}


def test_azure_without_a_public_address(tmp_path: Path) -> None:
    found = query("azure", FakeSystem(tmp_path), Instance(public_ipv4=""))
    assert found.addresses == {"private_ipv4": "10.1.2.3"}


def test_a_failing_load_balancer_service_delays_the_keys_briefly(tmp_path: Path) -> None:
    def cloud(instance: Instance, request: MockRequest) -> MockResponse:
        is_broken = "loadbalancer" in request.path
        return MockResponse(status=503) if is_broken else CLOUDS["azure"](instance, request)

    waits: list[float] = []
    with serve_metadata(cloud) as service:
        client = Client((service.url,), now=lambda: sum(waits), sleep=waits.append)
        found = network(ROWS["azure"], FakeSystem(tmp_path), client)
    assert (found.complete, found.keys) == (True, GIVEN.keys)
    assert "503" in found.notes[0]
    assert sum(waits) < 15


def test_an_accelerated_interface_does_not_count(tmp_path: Path) -> None:
    function = {"ifindex": b"3", "address": GIVEN.mac.encode(), "device/vendor": b"0x15b3"}
    files = {f"/sys/class/net/enP1s1/{name}": value for name, value in function.items()}
    assert FakeSystem(tmp_path, files=files).macs == [GIVEN.mac]


def test_vultr_sets_the_addresses_that_dhcp_does_not(tmp_path: Path) -> None:
    public, private = texts(query("vultr", FakeSystem(tmp_path)))
    assert {"DHCP=ipv4", "Address=198.51.100.8/32"} <= set(public.splitlines())
    assert {
        f"PermanentMACAddress={GIVEN.second_mac}",
        "MTUBytes=1450",
        "DHCP=no",
        "Address=10.1.2.3/20",
    } <= set(private.splitlines())


def test_hetzner_keeps_the_mtu_of_dhcp_beside_its_static_address(tmp_path: Path) -> None:
    (text,) = texts(query("hetzner", FakeSystem(tmp_path)))
    assert {"Address=2001:db8::3/64", "UseMTU=yes"} <= set(text.splitlines())


def test_openstack_configures_a_port_without_dhcp_from_its_service(tmp_path: Path) -> None:
    first, second = texts(
        query("openstack", FakeSystem(tmp_path), Instance(second_ipv4="10.7.0.4"))
    )
    assert {"DHCP=ipv4", "MTUBytes=1450"} <= set(first.splitlines())
    assert "Address=10.7.0.4/24\nDNS=192.0.2.53\n" in second
    assert second.endswith("Destination=10.9.0.0/16\nScope=link\n")


def test_a_link_local_service_is_tried_on_every_interface(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    attempts, waits = [], []

    def refuse(*arguments: object) -> None:
        attempts.append(arguments[:-1])
        raise ConnectionRefusedError

    monkeypatch.setattr("socket.create_connection", refuse)
    monkeypatch.setattr("services.config.sources.client._connect_through", refuse)
    files = {
        "/sys/class/net/eth1/ifindex": b"5",
        "/sys/class/net/eth1/device/vendor": b"",
        **ROUTES,
    }
    client = Client(
        ROWS["openstack"].metadata_urls,
        now=lambda: sum(waits),
        sleep=waits.append,
        system=FakeSystem(tmp_path, files=files),
    )
    with pytest.raises(SourceError):
        client.send(Request("openstack"))
    assert attempts[:4] == [
        (("169.254.169.254", 80),),
        (("fe80::a9fe:a9fe%2", 80),),
        ("eth1", ("169.254.169.254", 80)),
        (("fe80::a9fe:a9fe%5", 80),),
    ]


def test_google_lists_the_addresses_that_need_a_local_route(tmp_path: Path) -> None:
    instance = Instance(forwarded_ips=("192.0.2.80", "fd20::/96"), alias_ranges=("10.4.0.0/24",))
    assert query("gce", FakeSystem(tmp_path), instance).local_routes == {
        "192.0.2.80/32": "forwardedIps",
        "fd20::/96": "forwardedIpv6s",
        "10.4.0.0/24": "ipAliases",
    }


@pytest.mark.parametrize("response", [MockResponse(b"<html>"), MockResponse(status=404)])
def test_a_damaged_response_of_google_is_incomplete(tmp_path: Path, response: MockResponse) -> None:
    with serve_metadata(lambda instance, request: response) as service:
        found = network(ROWS["gce"], FakeSystem(tmp_path), Client((service.url,)))
    assert not found.complete
    assert found.notes


@pytest.mark.parametrize(
    ("name", "server"), [("ec2", "169.254.169.123"), ("gce", "169.254.169.254")]
)
def test_time_comes_from_the_platform(tmp_path: Path, name: str, server: str) -> None:
    found = query(name, FakeSystem(tmp_path, disks={"sr0": drives.proxmox(GIVEN)}))
    assert [Path(file.path).parent.name for file in found.files] == ["timesyncd.conf.d", "network"]
    assert f"FallbackNTP={server} " in texts(found)[0]


@pytest.mark.parametrize(
    "name", ["public-keys", "public_keys", "public-keys-data", "public_keys_data"]
)
@pytest.mark.parametrize("value", [SSH_KEY, [SSH_KEY], {"mine": SSH_KEY}])
def test_vmware_keys_under_every_name(tmp_path: Path, name: str, value: object) -> None:
    machine = FakeSystem(tmp_path, VMWARE, variables={"metadata": json.dumps({name: value})})
    assert local(platform(machine), machine).keys == (SSH_KEY,)


@pytest.mark.parametrize(
    "variables",
    [
        {"ignition.config.data": IGNITION.decode()},
        {
            "coreos.config.data": base64.b64encode(gzip.compress(IGNITION)).decode(),
            "coreos.config.data.encoding": "gzip+base64",
        },
        {"ovfEnv": drives.ovf_environment(replace(GIVEN, user_data=IGNITION))},
    ],
)
def test_an_applied_config_is_erased(tmp_path: Path, variables: dict[str, str]) -> None:
    machine = FakeSystem(tmp_path / "one", VMWARE, APPLIED, variables=variables)
    before = local(platform(machine), machine)
    assert before.user_data == IGNITION
    assert erase_applied_config(platform(machine), machine) == []
    after = local(platform(machine), machine)
    assert (after.hostname, after.notes) == (before.hostname, ())
    assert b"secret" not in after.user_data
    assert is_first_boot_only(after.user_data)

    wiped = FakeSystem(tmp_path / "wiped", VMWARE, variables=machine.variables)
    found = local(platform(wiped), wiped)
    assert found.user_data is None
    assert "erased" in found.notes[0]


@pytest.mark.parametrize("case", ["not applied", "another config", "masked"])
def test_other_configs_are_not_erased(tmp_path: Path, case: str) -> None:
    variables = {"userdata": IGNITION.decode() + ("\n" if case == "another config" else "")}
    machine = FakeSystem(
        tmp_path, VMWARE, {} if case == "not applied" else APPLIED, None, variables
    )
    if case == "masked":
        (tmp_path / "root/etc/systemd/system").mkdir(parents=True)
        (tmp_path / "root/etc/systemd/system/ignition-delete-config.service").symlink_to(
            "/dev/null"
        )
    assert erase_applied_config(platform(machine), machine) == []
    assert machine.variables == variables


def test_a_failure_to_erase_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        "tests.harness.mocks.clouds.vmware.Hypervisor._handle_rpc", lambda *_: b"0 denied"
    )
    machine = FakeSystem(tmp_path, VMWARE, APPLIED, variables={"userdata": IGNITION.decode()})
    (problem,) = erase_applied_config(platform(machine), machine)
    assert problem.endswith("refused to set guestinfo.userdata: denied")


@pytest.mark.parametrize("user", ["", "admin", "root"])
def test_proxmox_gives_no_warnings(tmp_path: Path, user: str) -> None:
    disk = drives.proxmox(GIVEN, user, "$5$salt$Gcm6FsVtF/Qa77ZKD.iwsJlCVPY0XSMgLJL0Hnww/c1")
    machine = FakeSystem(tmp_path, disks={"sr0": disk})
    found = local(platform(machine), machine)
    parsed = read(found.user_data, Context(), lambda remote: b"")
    assert found.notes == ()
    assert [item for item in parsed.findings if item.level is not Level.INFO] == []
    assert [(item.user, item.hashed) for item in parsed.desired.passwords] == [
        (user or "core", True)
    ]
    assert {item.name for item in parsed.desired.users if item.keys} == {"core", user or "core"}


def test_a_network_config_needs_no_user_data(tmp_path: Path) -> None:
    config = b"version: 2\nethernets: {eth0: {addresses: [10.0.0.2/24]}}"
    machine = FakeSystem(tmp_path, files={"/run/strake/boot/network-config": config})
    assert local(platform(machine), machine).addresses == {"private_ipv4": "10.0.0.2"}
