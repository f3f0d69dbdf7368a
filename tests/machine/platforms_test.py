"""The platforms' network configs, disk names and Google's metadata, with the image's own services.

The mock of the metadata service runs inside the system, on its loopback interface.
"""

import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

import tests.harness.mocks.clouds
from tests.harness.mocks.clouds import SSH_KEY
from tools.lab import Backend, Lab, System

SECOND_KEY = SSH_KEY.replace("GKJl owner", "GKJm other")
NETWORK_CONFIG = b"""\
version: 2
ethernets:
  lab: {match: {name: none0}, dhcp4: true, mtu: 1400, critical: true, dhcp-identifier: mac,
    ipv6-privacy: true, ipv6-mtu: 1300, emit-lldp: true, ipv6-address-token: "::2",
    dhcp4-overrides: &all {use-dns: no, use-ntp: no, use-domains: route, use-hostname: no,
      send-hostname: yes, hostname: web, use-mtu: no, use-routes: no, route-metric: 5},
    dhcp6-overrides: *all, ra-overrides: {use-dns: no, use-domains: yes, table: 9}}
  single:
    match: {driver: veth, name: single0}
    mtu: 1400
    accept-ra: true
    ipv6-address-generation: stable-privacy
    addresses: [192.0.2.2/32, {"2001:db8::2/64": {lifetime: 0}}]
    nameservers: {addresses: [192.0.2.53], search: [example.internal]}
    routes:
      - {to: 192.0.2.1, scope: link}
      - {to: 198.51.100.0/24, via: 192.0.2.1, metric: 7, from: 192.0.2.2, mtu: 1300,
         congestion-window: 20, advertised-receive-window: 20, advertised-mss: 1200}
      - {to: default, via: 192.0.2.1, table: 7}
      - {to: "2001:db8:1::/48", via: "fe80::1"}
      - {to: "2001:db8:2::/48"}
      - {to: 203.0.113.0/24, type: unreachable}
    routing-policy: [{from: 192.0.2.2, table: 7, priority: 100}]
  member0: {hairpin: true, neigh-suppress: true, port-mac-learning: true}
bridges:
  br-ex:
    interfaces: [member0]
    addresses: [10.8.0.2/24]
    link-local: []
    parameters: {stp: false, priority: 77, ageing-time: 60, path-cost: {member0: 50}}
"""
APPLY_NETWORK = """\
set -e
mkdir /run/seed && cat >/run/seed/network-config
for name in single member; do
    ip link add ${name}0 type veth peer name veth-$name && ip link set veth-$name up
done
mkdir -p /run/strake/boot && cp /run/seed/network-config /run/strake/boot && touch /run/strake/given
systemctl restart strake-config.service
/usr/lib/systemd/systemd-networkd-wait-online --timeout=120 -i single0:routable -i br-ex:routable
"""
MOCK = """\
import json, pathlib, socket, time
from cloud_mocks import CLOUDS, Instance, serve_metadata
with serve_metadata(CLOUDS["gce"], listener=socket.create_server(("169.254.169.254", 80))) as mock:
    for _ in range(3000):
        mock.instance = Instance(**json.loads(pathlib.Path("instance.json").read_text()))
        time.sleep(0.2)
"""
BECOME_GOOGLE = """\
set -e
ip address add 169.254.169.254/32 dev lo
systemd-run --quiet --working-directory=/run/mock python3 serve.py
mkdir -p /run/class/dmi/id /run/real-sys
mount --rbind /sys /run/real-sys
ln -s /run/real-sys/class/net /run/class/net
echo 'Google Compute Engine' >/run/class/dmi/id/product_name
mount --bind /run/class /sys/class
systemctl restart strake-config.service
"""
TEST_DISK = """\
set -e
cd "$(mktemp -d)"
disk=devices/controller/0:0:0:1/$name
mkdir -p class/block $disk/queue
touch devices/controller/uevent $disk/../uevent $disk/queue/io_timeout
[ $name = sdc ] && controller=b || controller=a
echo "{f8b3781$controller-1e82-4818-a1c3-63d806ec15bb}" >devices/controller/device_id
ln -s /sys/class/block $disk/subsystem
cat >$disk/uevent
export SYSTEMD_DEVICE_VERIFY_SYSFS=0
unshare --mount sh -c "mount --bind . /sys && udevadm test /sys/$disk 2>&1"
"""
"""Runs udev's rules on a fake disk. That runs no programs, so their results are in `uevent`."""


@pytest.fixture(scope="module")
def system(way: Backend) -> Iterator[System]:
    with Lab(way) as lab:
        yield lab.start("one")


def until(system: System, condition: str) -> None:
    system.run(f"for _ in $(seq 300); do {condition} && exit; sleep 0.3; done; exit 1")


def test_networkd_carries_out_a_network_config(system: System) -> None:
    system.run(APPLY_NETWORK, stdin=NETWORK_CONFIG)
    routes = system.run("ip route show table all; ip rule").text
    for route in (
        "192.0.2.1 dev single0 proto static scope link",
        "198.51.100.0/24 via 192.0.2.1 dev single0 proto static src 192.0.2.2 metric 7",
        "default via 192.0.2.1 dev single0 table 7",
        "2001:db8:1::/48 via fe80::1 dev single0",
        "2001:db8:2::/48 dev single0",
        "unreachable 203.0.113.0/24",
        "from 192.0.2.2 lookup 7",
    ):
        assert route in routes
    values = "single0/mtu br-ex/bridge/priority member0/brport/path_cost"
    assert system.run(f"cd /sys/class/net && cat {values}").text.split() == ["1400", "77", "50"]
    assert "/run/systemd/network" not in system.run("journalctl -p4 -u systemd-networkd").text


def set_instance(system: System, **settings: object) -> None:
    text = json.dumps(settings)
    system.run("cd /run/mock && cat >new && mv new instance.json", stdin=text.encode())


def test_google_changes_keys_and_routes_while_the_machine_runs(system: System) -> None:
    assert system.run("systemctl is-active strake-gce-watch", check=False).text == "inactive\n"
    system.run("mkdir -p /run/mock/cloud_mocks")
    for path in Path(tests.harness.mocks.clouds.__file__).parent.glob("*.py"):
        source = path.read_bytes().replace(b"from tests.harness.mocks.clouds", b"from cloud_mocks")
        system.run(f"cat >/run/mock/cloud_mocks/{path.name}", stdin=source)
    system.run("cat >/run/mock/serve.py", stdin=MOCK.encode())
    set_instance(system, forwarded_ips=["192.0.2.80"])
    system.run(BECOME_GOOGLE)
    until(system, "ip route get 192.0.2.80 | grep -q ^local")

    set_instance(
        system, keys=[SECOND_KEY], forwarded_ips=["fd20::/96"], alias_ranges=["10.4.0.0/24"]
    )
    until(system, "! ip route show table local | grep -q 192.0.2.80")
    keys = system.run("/usr/lib/strake/authorized-keys core").text.strip().splitlines()
    # A VM also has the key with which the lab logs in.
    assert [key for key in keys if not key.endswith(" strake-vm")] == [SECOND_KEY]
    system.run("systemctl restart systemd-networkd && ping -c1 10.4.0.9")
    assert system.run("ip route get fd20::9").text.startswith("local ")
    until(system, "pgrep -x curl")
    processes = "$(cat /sys/fs/cgroup/system.slice/strake-gce-watch.service/cgroup.procs)"
    status = system.run(f"for pid in {processes}; do cat /proc/$pid/status; done").text
    assert re.findall(r"Name:\s+(\S+)", status) == ["watch-gce", "curl"]
    assert sum(map(int, re.findall(r"RssAnon:\s+(\d+) kB", status))) < 3 * 1024


@pytest.mark.parametrize(
    ("name", "properties", "expected"),
    [
        ("nvme1n1", "ID_MODEL=nvme_card-pd", 'io_timeout}="4294967295"'),
        ("nvme1n1", "ID_MODEL=Amazon Elastic Block Store", 'io_timeout}="4294967295"'),
        ("nvme1n1", "ID_MODEL=MSFT NVMe Accelerator v1.0", 'io_timeout}="240000"'),
        ("nvme1n1", "ID_MODEL=Microsoft NVMe Direct Disk v2", "disk_names /dev/nvme1n1"),
        ("nvme1n1", "EC2_DISK_NAME=xvdb", " /dev/xvdb\n"),
        ("nvme1n1p2", "EC2_DISK_NAME=sdf", " /dev/sdf2\n"),
        ("nvme1n1p2", "GOOGLE_DISK_NAME=data", " /dev/disk/by-id/google-data-part2\n"),
        ("nvme1n1", "AZURE_DISK_TYPE=data,AZURE_DISK_LUN=3", " /dev/disk/azure/data/by-lun/3\n"),
        ("sdb", "ID_VENDOR=Google,ID_SERIAL_SHORT=data", " /dev/disk/by-id/google-data\n"),
        ("sdb", "ID_VENDOR=Msft", " /dev/disk/azure/resource\n"),
        ("sdc", "ID_VENDOR=Msft", "'echo ${0##*:}' 0:0:0:1"),
    ],
)
def test_udev_names_a_disk(system: System, name: str, properties: str, expected: str) -> None:
    kind = "partition" if name.endswith("p2") else "disk"
    lines = ["MAJOR=259", "MINOR=99", f"DEVNAME={name}", f"DEVTYPE={kind}", *properties.split(",")]
    uevent = "".join(f"{line}\n" for line in lines)
    assert expected in system.run(f"name={name}; {TEST_DISK}", stdin=uevent.encode()).text
