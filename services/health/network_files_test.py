"""tests/machine/in_force_test.py has these cases with the real systemd-networkd."""

import os

import pytest

from services.health import network_files

FILE = "/etc/systemd/network/10-own.network"
ADDRESS = {"Network": {"Address": "192.0.2.10/24"}}


def write(root, path, text=""):
    (root / path).parent.mkdir(parents=True, exist_ok=True)
    (root / path).write_text(text)


@pytest.mark.parametrize(
    ("used", "settings", "expected"),
    [
        (FILE, {"Match": {"Name": "eno1"}, **ADDRESS}, ""),
        ("/other", {"Match": {"Name": "eno1"}, **ADDRESS}, "no interface uses that file"),
        ("/other", {"Match": {"Name": "usb*"}, **ADDRESS}, ""),
        ("/other", {"Match": {"Name": "eno1", "Host": "other"}, **ADDRESS}, ""),
        ("/other", {"Match": {"Name": "eno2"}, "Network": {"DHCP": "yes"}}, ""),
        (FILE, {"Link": {"MTUBytes": "9000"}}, "eno1 has the MTU 1500"),
        (FILE, {"Link": {"MTUBytes": "1400"}}, ""),
    ],
)
def test_a_file_is_compared_with_the_interfaces(tmp_path, used, settings, expected):
    write(tmp_path, "sys/class/net/eno1/ifindex", "2\n")
    write(tmp_path, "sys/class/net/eno1/mtu", "1500\n")
    write(tmp_path, "run/systemd/netif/links/2", f"ADMIN_STATE=configured\nNETWORK_FILE={used}\n")
    found = "".join(
        problem.message for problem in network_files.unapplied(tmp_path, {FILE: settings})
    )
    assert expected in found if expected else found == ""


@pytest.mark.parametrize(
    ("state", "gateway", "expected"),
    [
        ("configuring OPER_STATE=no-carrier", "", "eno1 has no carrier"),
        ("configuring OPER_STATE=no-carrier REQUIRED_FOR_ONLINE=no", "", ""),
        ("configuring OPER_STATE=routable", "10.9.9.1", "the route through 10.9.9.1"),
        ("configuring OPER_STATE=routable", "2001:db8::1", "the route through 2001:db8::1"),
        ("configuring OPER_STATE=routable", "192.0.2.1", ""),
        ("configuring OPER_STATE=routable", "_dhcp4", ""),
        ("configured OPER_STATE=routable", "10.9.9.1", ""),
    ],
)
def test_what_networkd_still_waits_to_set_up(tmp_path, state, gateway, expected):
    write(tmp_path, "sys/class/net/eno1/ifindex", "2\n")
    write(tmp_path, "proc/self/net/route", "eno1 00000000 010200C0 0003\n")
    write(tmp_path, "proc/self/net/ipv6_route")
    lines = f"NETWORK_FILE={FILE} ADMIN_STATE={state}".replace(" ", "\n")
    write(tmp_path, "run/systemd/netif/links/2", lines)
    networks = {FILE: {**ADDRESS, "Route": {"Gateway": gateway}}}
    found = "".join(problem.message for problem in network_files.unapplied(tmp_path, networks))
    assert expected in found if expected else found == ""


def test_an_ignored_line_is_a_problem_until_the_file_changes(tmp_path):
    def messages():
        return [problem.message for problem in network_files.ignored_lines(tmp_path, complaints)]

    texts = {"4": "Unknown key 'Adress', ignoring.", "5": "Assuming the prefix length is 32."}
    complaints = [
        {"CONFIG_FILE": FILE, "CONFIG_LINE": line, "MESSAGE": text, "__REALTIME_TIMESTAMP": 10**7}
        for line, text in texts.items()
    ]
    assert messages() == []
    write(tmp_path, FILE[1:])
    os.utime(tmp_path / FILE[1:], (9, 9))
    assert messages() == [f"systemd-networkd ignores line 4 of {FILE}"]
    os.utime(tmp_path / FILE[1:], (11, 11))
    assert messages() == []
