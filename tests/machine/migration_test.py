"""What configs for Flatcar and Fedora CoreOS take for granted, on a running system."""

import json

from services.config.predict.testkit import KEY, butane, file
from services.config.writable_paths import KEY_FILES
from tests.harness.scenario.shell import output, retry, succeed
from tools.lab import Lab
from tools.vm import Credential

PROFILES = {
    "lan": "[connection] type=bridge interface-name=lan uuid=1-2 [bridge] stp=false"
    " [ipv4] method=manual address1=192.0.2.9/24 route1=198.51.100.0/24,192.0.2.1,50"
    " dns=192.0.2.9; dhcp-hostname=one may-fail=false [ipv6] method=disabled",
    "port": "[connection] type=ethernet interface-name=port master=1-2 [ethernet] mtu=1400",
    "wan": "[connection] type=ethernet interface-name=wan"
    " [ipv4] ignore-auto-dns=true never-default=true route-metric=9"
    " [ipv6] method=dhcp addr-gen-mode=default ignore-auto-dns=true never-default=true",
}
CABLE = "[NetDev]\nName=port\nKind=veth\n[Peer]\nName=wan\n"
CONFIG = butane(
    users=[{"name": "ann", "uid": 1000, "ssh_authorized_keys": [KEY]}],
    files=[
        *(
            file(f"{KEY_FILES}/{name}.nmconnection", text.replace(" ", "\n"), mode=0o600)
            for name, text in PROFILES.items()
        ),
        file("/etc/systemd/network/cable.netdev", CABLE),
        file("/etc/sysconfig/nftables.conf", "table inet fedora {}\n"),
        file("/etc/vconsole.conf", "KEYMAP=de\n"),
        file("/home/core/notes", user={"name": "core"}, group={"name": "core"}),
    ],
    units=[{"name": "nftables.service", "enabled": True}, {"name": "sshd.socket", "mask": True}],
).replace("fcos\nversion: 1.5.0", "flatcar\nversion: 1.0.0")


def assert_is_in_effect(system):
    retry(system, "systemctl show -P SubState strake-config | grep -E 'exit|fail'", 120)
    assert json.loads(output(system, "strakectl config status --json"))["problems"] == []
    retry(system, "ip route | grep '198.51.100.0/24 via 192.0.2.1 dev lan .*metric 50'", 120)
    retry(system, "ip link show port | grep 'mtu 1400 .*master lan'", 120)
    assert ".network:" not in output(system, "journalctl --unit=systemd-networkd")
    retry(system, "nft list table inet fedora && systemctl is-active strake-health", 120)
    assert output(system, "id -u ann; id -g ann; id -u core").split() == ["1000", "1000", "500"]
    assert output(system, "find /var/home/core ! -user core -o ! -group core") == ""
    succeed(system, "runuser -u core -- sudo -n true")


def test_the_config_is_in_effect_on_the_first_boot_and_the_next(way):
    with Lab(way) as lab:
        system = lab.start("one", [Credential("strake.user-data", CONFIG.encode())])
        assert_is_in_effect(system)
        system.reboot()
        assert_is_in_effect(system)
