import pytest

from services.config import foreign_networks
from services.config.desired import DesiredState, File, Remote, Unit
from services.config.sources.system import System
from services.config.writable_paths import KEY_FILES

MACS = ("52:54:00:00:00:01", "52:54:00:00:00:02")
ETHERNET = "[connection] type=ethernet interface-name=ens2"
STATIC = f"{ETHERNET} [ipv4] method=manual address1=192.0.2.9/24,192.0.2.1 dns=192.0.2.2;192.0.2.3;"


def translate(*profiles, macs=(), newline="\n"):
    """Return the lines of each networkd file, and the notices. A space ends a profile's line."""
    files = tuple(
        File(f"{KEY_FILES}/{number}.nmconnection", text.replace(" ", newline).encode(), 0o600)
        for number, text in enumerate(profiles)
    )
    desired, notices = foreign_networks.adapt(DesiredState(files=files), macs)
    lines = {
        file.path.removeprefix(foreign_networks.TRANSLATED): set(file.content.decode().split("\n"))
        for file in desired.files[len(files) :]
    }
    return lines, "\n".join(notice.text for notice in notices)


def test_a_static_address():
    files, notices = translate(
        f"{STATIC} route1=10.0.0.0/8,192.0.2.7,50 [ipv6] method=disabled [proxy]"
    )
    expected = """Name=ens2 DHCP=no Address=192.0.2.9/24 Gateway=192.0.2.1
    DNS=192.0.2.2 DNS=192.0.2.3
    Destination=10.0.0.0/8 Gateway=192.0.2.7 Metric=50 IPv6AcceptRA=no LinkLocalAddressing=no"""
    assert files["ens2.network"] >= set(expected.split()) and not notices
    assert translate(f"\ufeff{STATIC}", newline="\r\n") == translate(STATIC)


def test_a_vlan_on_a_bond_that_is_named_by_its_uuid():
    files, notices = translate(
        "[connection] type=vlan interface-name=lan [vlan] id=7 parent=1-2 flags=1",
        "[connection] type=802-3-ethernet interface-name=eth0 master=1-2 slave-type=bond",
        "[connection] type=bond uuid=1-2 interface-name=b0 [bond] mode=1 primary=eth0"
        " [ipv4] method=disabled",
        macs=MACS[:1],
    )
    assert files["eth0.network"] >= {
        f"PermanentMACAddress={MACS[0]}",
        "Bond=b0",
        "PrimarySlave=yes",
    }
    assert "Mode=active-backup" in files["b0.netdev"] and "Id=7" in files["lan.netdev"]
    assert files["b0.network"] >= {"VLAN=lan", "DHCP=no"} and "DHCP=ipv4" in files["lan.network"]
    assert not notices


def test_the_parent_of_a_vlan_keeps_dhcp():
    files, _ = translate("[connection] type=vlan [vlan] id=7 parent=ens2")
    assert files["ens2.network"] >= {"VLAN=ens2.7", "DHCP=ipv4"}


def test_each_other_key_is_named_without_its_value():
    files, notices = translate(f"{STATIC} dns-priority=5 [802-1x] password=hunter2")
    assert "ipv4.dns-priority is ignored" in notices and "802-1x.password is ignored" in notices
    assert "hunter2" not in f"{notices}{files}"


@pytest.mark.parametrize(
    "profile",
    [
        "[connection] type=wifi",
        f"{ETHERNET} autoconnect=false",
        f"{ETHERNET} master=team0",
        f"{ETHERNET} [ipv4] method=manual",
        f"{ETHERNET} [ipv4] method=shared",
        f"{ETHERNET} [ipv4] address1=192.0.2/24",
        f"{STATIC} [match] driver=e1000",
        f"{STATIC} stray",
    ],
)
def test_a_profile_that_cannot_work_leaves_the_interface_alone(profile):
    files, notices = translate(profile)
    assert not files and "it has no effect" in notices


@pytest.mark.parametrize(("content", "mode"), [(b"x", 0o644), (Remote("http://a.test"), 0o600)])
def test_a_file_that_is_not_read_is_named(content, mode):
    state = DesiredState(files=(File(f"{KEY_FILES}/a", content, mode),))
    adapted, (notice,) = foreign_networks.adapt(state, ())
    assert adapted == state and "has no effect" in notice.text


@pytest.mark.parametrize(
    ("names", "macs"),
    [
        ("eth1", MACS[1:]),
        ("eth*", MACS),
        ("eth2", ()),
        ("eth0.7", ()),
        ("!eth0", ()),
        ("eth0 a", ()),
    ],
)
def test_positional_names_become_mac_addresses(names, macs):
    state = DesiredState(units=(Unit("a.network", f"[Match]\nName={names}\n"),))
    adapted, notices = foreign_networks.adapt(state, MACS)
    rule = f"PermanentMACAddress={' '.join(macs)}" if macs else f"Name={names}"
    assert [line for line in adapted.units[0].content.splitlines() if line[0] != "#"][1:] == [rule]
    assert bool(notices) == bool(macs)


def test_a_name_that_the_config_gives_stays():
    units = (Unit("a.network", "[Match]\nName=eth0\n"), Unit("a.link", "[Link]\nName=eth0\n"))
    assert foreign_networks.adapt(DesiredState(units=units), MACS)[0].units == units


def test_a_name_that_udev_has_kept_stays(tmp_path):
    interface = tmp_path / "sys/class/net/eth0"
    (interface / "device/driver").mkdir(parents=True)
    (interface / "address").write_text(MACS[0])
    (interface / "ifindex").write_text("2")
    assert System(str(tmp_path)).renamed_macs == MACS[:1]
    (tmp_path / "run/udev/data").mkdir(parents=True)
    (tmp_path / "run/udev/data/n2").write_text("I:1")
    assert System(str(tmp_path)).renamed_macs == ()


def test_the_address_with_the_lowest_number_is_the_first():
    text = f"{ETHERNET} [ipv4] method=manual address10=192.0.2.1/24 address2=192.0.2.2/24"
    profile = File(f"{KEY_FILES}/a.nmconnection", text.replace(" ", "\n").encode(), 0o600)
    desired, _ = foreign_networks.adapt(DesiredState(files=(profile,)), ())
    translated = desired.files[-1].content
    assert translated.index(b"192.0.2.2") < translated.index(b"192.0.2.1")


def test_routes_get_the_default_metrics_of_networkmanager():
    files, _ = translate(STATIC, "[connection] type=bond interface-name=b0")
    assert "Metric=100" in files["ens2.network"] and "RouteMetric=300" in files["b0.network"]


def test_a_second_uplink_gets_the_next_metric():
    files, _ = translate(STATIC, STATIC.replace("ens2", "ens3"))
    assert "Metric=100" in files["ens2.network"] and "Metric=101" in files["ens3.network"]


BRIDGE = "[connection] type=bridge interface-name=br0"


def test_a_bridge_takes_the_address_of_a_port():
    files, _ = translate(BRIDGE)
    assert "MACAddress=none" in files["br0.netdev"]
    assert {"OriginalName=br0", "MACAddressPolicy=none"} <= files["br0.link"]
    files, _ = translate(f"{BRIDGE} [bridge] mac-address=02:00:00:00:00:01")
    assert "MACAddress=02:00:00:00:00:01" in files["br0.netdev"] and "br0.link" not in files


def test_a_bridge_in_service_keeps_its_generated_address(tmp_path):
    profile = File(f"{KEY_FILES}/a.nmconnection", BRIDGE.replace(" ", "\n").encode(), 0o600)
    netdev = tmp_path / f"{foreign_networks.TRANSLATED[1:]}br0.netdev"
    netdev.parent.mkdir(parents=True)
    for before in ("", "MACAddress=none\n"):
        netdev.write_text(f"[NetDev]\nName=br0\nKind=bridge\n{before}")
        generated = foreign_networks.with_generated_macs(tmp_path)
        desired, _ = foreign_networks.adapt(DesiredState(files=(profile,)), (), generated)
        assert any(b"MACAddress" in file.content for file in desired.files) == bool(before)


def test_the_routes_of_another_table_stay_out_of_the_main_one():
    addressing = "address1=192.0.2.2/24,192.0.2.1 route1=10.0.0.0/8,192.0.2.9"
    files, notes = translate(f"{ETHERNET} [ipv4] {addressing} route-table=100")
    (text,) = files.values()
    assert "[Route]" not in text and "UseGateway=no" in text and "Address=192.0.2.2/24" in text
    assert "routes of [ipv4] are left out" in str(notes)
    files, notes = translate(f"{ETHERNET} [ipv4] {addressing} route-table=254")
    assert "Gateway=192.0.2.1" in str(files) and not notes


def test_a_key_file_that_is_too_large_is_named_with_its_size():
    profile = File(f"{KEY_FILES}/a.nmconnection", b"#" * 70_000, 0o600)
    _, (notice,) = foreign_networks.adapt(DesiredState(files=(profile,)), ())
    assert "70000 bytes, and the limit is 64 KiB" in notice.text
