"""Provisioning with cloud-config, Ignition and Butane, in containers if the user is permitted."""

import json

import pytest

from tools.lab import Backend, Lab, System
from tools.vm import Credential

PROVISIONING_DONE = "systemctl show -P SubState strake-config | grep -qE 'exit|fail'"
CLOUD_CONFIG = """\
#cloud-config
hostname: web1
ssh_authorized_keys:
- ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIGqm2RnTy0bGwBHlKVrbRTUh0kGZ6sJM7qKDXnvVfW3e own
users:
- {name: ann, groups: [sudo, docker, dev]}
- {name: bob, sudo: "ALL=(ALL) NOPASSWD:ALL", plain_text_passwd: word, lock_passwd: false}
bootcmd:
- echo boot >>/var/log/commands
- [cloud-init-per, once, example, sh, -c, echo once >>/var/log/commands]
runcmd:
- cat /run/greeting >>/var/log/commands
write_files:
- {path: /etc/hosts, append: true, content: "10.77.9.1 db\\n"}
- {path: /home/bob/.config/app/hosts, owner: "bob:bob", source: {uri: "file:///etc/hosts"}}
- path: /opt/bin/greet
  permissions: "0755"
  content: |
    #!/bin/sh
    echo "hello from $private_ipv4" >/run/greeting
coreos:
  update: {reboot-strategy: off}
  units:
  - name: greet.service
    command: start
    runtime: true
    content: |
      [Service]
      Type=oneshot
      RemainAfterExit=yes
      ExecStart=/opt/bin/greet
  - name: ssh.socket
    drop-ins:
    - {name: 10-port.conf, content: "[Socket]\\nListenStream=2222\\n"}
"""
NETWORK = """\
version: 2
ethernets:
  lab: {match: {macaddress: "52:54:00:6c:62:01"}, addresses: [10.77.9.9/24]}
  tap: {match: {name: lab0}, addresses: [10.77.9.9/24]}
"""
IGNITION = {
    "ignition": {"version": "3.4.0"},
    "storage": {
        "files": [
            {"path": "/opt/first", "contents": {"source": "data:,at%20the%20first%20start"}},
            {"path": "/etc/hostname", "contents": {"source": "data:,named"}},
        ],
        "links": [{"path": "/etc/localtime", "target": "/usr/share/zoneinfo/Asia/Tokyo"}],
    },
    "systemd": {
        "units": [
            {
                "name": "first.service",
                "enabled": True,
                "contents": "[Unit]\nConditionFirstBoot=yes\nRequires=coreos-metadata.service\n"
                "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=true\n"
                "[Install]\nWantedBy=multi-user.target\n",
            }
        ]
    },
}


def _credentials(**given: str) -> list[Credential]:
    return [
        Credential(f"strake.{name.replace('_', '-')}", text.encode())
        for name, text in given.items()
    ]


def _report(system: System) -> dict[str, object]:
    """Wait until provisioning has finished, including its commands, and return its status."""
    system.run(f"until {PROVISIONING_DONE}; do sleep 0.2; done")
    found = json.loads(system.run("strakectl config status --json").text)
    assert isinstance(found, dict)
    return found


@pytest.fixture
def lab(way: Backend) -> Lab:
    return Lab(way)


def test_a_cloud_config(lab: Lab) -> None:
    with lab:
        system = lab.start("one", _credentials(user_data=CLOUD_CONFIG, network_config=NETWORK))
        report = _report(system)
        assert (report["outcome"], report["problems"]) == ("applied", [])
        assert system.run("hostname").text == "web1\n"
        assert system.run("cat /run/greeting").text == "hello from 10.77.9.9\n"
        assert system.run("id -nG ann").text == "ann sudo docker dev\n"
        assert system.run("su ann -c 'sudo -n id -u'").text == "0\n"
        assert (
            system.run("cat /etc/coreos/update.conf").text.splitlines()[-1] == "REBOOT_STRATEGY=off"
        )
        system.run("until ss -ltn | grep -q ':2222 '; do sleep 0.2; done")
        assert "own" in system.run("cat /var/lib/strake/keys/each/core").text
        assert system.run("su bob -c 'sudo -n id -u'").text == "0\n"
        assert system.run("passwd --status bob").text.startswith("bob P ")
        assert system.run("stat -c %U /home/bob/.config /home/bob/.config/app").text == "bob\nbob\n"

        system.reboot()
        assert _report(system)["outcome"] == "applied"
        commands = system.run("cat /var/log/commands").text
        assert commands == "boot\nonce\nhello from 10.77.9.9\nboot\n"
        hosts = system.run("cat /etc/hosts").text
        assert (hosts.count(" db\n"), "localhost" in hosts) == (1, True)
        assert system.run("cat /home/bob/.config/app/hosts").text == hosts


def test_ignition_is_applied_before_its_units_start(lab: Lab) -> None:
    with lab:
        system = lab.start("one", _credentials(user_data=json.dumps(IGNITION)))
        assert _report(system)["outcome"] == "applied"
        assert system.run("cat /opt/first").text == "at the first start"
        assert system.run("date +%Z").text == "JST\n"
        assert system.run("hostname").text == "named\n"
        system.run("systemctl is-active --wait first.service")


def test_rejected_config_is_reported_and_not_partly_applied(lab: Lab) -> None:
    disks = [{"device": "/dev/disk/by-id/nobody", "wipeTable": True}]
    text = {**IGNITION, "storage": {**IGNITION["storage"], "disks": disks}}
    with lab:
        system = lab.start("one", _credentials(user_data=json.dumps(text)))
        assert _report(system)["outcome"] == "refused"
        assert system.run("ls /opt /etc/systemd/system").text.count("first") == 0
        output = system.run("strakectl config status").text
        assert "/dev/disk/by-id/nobody does not exist on this machine" in output
