"""One virtual machine with a config for Flatcar: what needs the real kernel, and then two updates.

The tests share the machine and run in order.
"""

import base64
import json
import socket
import tempfile
from contextlib import suppress
from dataclasses import replace

import pytest

from services.config.predict.testkit import butane, file
from services.config.writable_paths import KEY_FILES
from tests.harness.scenario import machines
from tests.harness.scenario.errors import ScenarioError
from tests.harness.scenario.shell import denials, fail, output, retry, succeed
from tests.plugins import updates
from tests.plugins.machines import LOGIN_TIMEOUT_S
from tools.vm import Credential

newer, situation = updates.newer, updates.situation
pytestmark = updates.TIME_LIMIT

KEY = base64.b64encode(bytes(range(32))).decode()
TUNNEL = f"""[Interface]
Address=192.0.2.1/28
PrivateKey={KEY}
[Peer]
PublicKey={KEY}
AllowedIPs=0.0.0.0/0
"""
TRANSFER = """[Transfer]
Verify=false
[Source]
Type=url-file
Path=http://127.0.0.1:8000/
MatchPattern=app-@v.raw
[Target]
Type=regular-file
Path=/opt/extensions/app
CurrentSymlink=/etc/extensions/app.raw
"""
PROFILES = {
    "bond": "[connection] type=bond interface-name=bond0 [bond] mode=active-backup miimon=100"
    " [ipv4] method=manual address1=203.0.113.1/24 [ipv6] method=disabled",
    "port": "[connection] type=ethernet interface-name=eth1 master=bond0 slave-type=bond",
    "vlan": "[connection] type=vlan interface-name=bond0.7 [vlan] id=7 parent=bond0"
    " [ipv4] method=manual address1=192.0.2.129/25 [ipv6] method=disabled",
}
UPDATE_APP = "[Service]\nExecStartPre=/usr/lib/systemd/systemd-sysupdate -C app update\n"
CONFIG = butane(
    users=[{"name": "ann", "uid": 1000}],
    files=[
        file("/etc/systemd/zram-generator.conf", "[zram0]\n"),
        file("/etc/wireguard/wg0.conf", TUNNEL, mode=0o600),
        file("/etc/sysupdate.app.d/app.conf", TRANSFER),
        file("/etc/systemd/system/systemd-sysupdate.service.d/app.conf", UPDATE_APP),
        file("/usr/local/bin/mine", "#!/bin/sh\necho my program", mode=0o755),
        file(
            "/etc/systemd/network/00-eth0.network",
            "[Match]\nName=eth0\n[Network]\nDHCP=yes\nAddress=198.51.100.7/24\n",
        ),
        *(
            file(f"{KEY_FILES}/{name}.nmconnection", text.replace(" ", "\n"), mode=0o600)
            for name, text in PROFILES.items()
        ),
    ],
    units=[{"name": "wg-quick@wg0.service", "enabled": True}],
).replace("fcos\nversion: 1.5.0", "flatcar\nversion: 1.0.0")
CONFIG += "kernel_arguments: {should_exist: [lockdown=confidentiality]}\n"
ARGUMENTS = "lockdown=confidentiality systemd.default_timeout_start_sec=600"
"""From the firmware. They save the reboot of provisioning, and let units start on a busy host."""
EFFECTS = {
    "cat /sys/kernel/security/lockdown": "[confidentiality]",
    "cat /proc/swaps": "/dev/zram0",
    "id core": "uid=500",
    "id ann": "uid=1000",
    "wg show": "interface: wg0",
    "ip route get 198.18.0.1": "dev wg0",
    "mine": "my program",
    "ip -o address show to 198.51.100.7": ": en",
    "ip address show bond0": "203.0.113.1/24",
    "ip address show bond0.7": "192.0.2.129/25",
    "ip link show master bond0": "enp0s17",
    "cat /sys/class/net/bond0/bonding/mode": "active-backup",
}
"""What each command prints while the config is in effect."""

BAKE = r"""
mkdir -p /run/bakery /opt/extensions/app /etc/extensions; cd /run/bakery
mkdir -p app/usr/local/bin app/usr/lib/extension-release.d
echo ID=_any >app/usr/lib/extension-release.d/extension-release.app
printf '#!/bin/sh\necho app' >app/usr/local/bin/app; chmod +x app/usr/local/bin/app
mkfs.ext4 -q -E no_copy_xattrs -d app app-2.raw 4M; sha256sum app-2.raw >SHA256SUMS
systemd-run --unit=bakery --same-dir python3 -m http.server --bind 127.0.0.1
curl -fsS --retry 60 --retry-delay 2 --retry-connrefused http://127.0.0.1:8000/SHA256SUMS
"""
ADD_TO_STORE = r"""
mkdir -p /run/source/usr/lib; cd /run/source/usr/lib
mkdir extension-release.d sysusers.d tmpfiles.d
echo ID=_any >extension-release.d/extension-release.tools
echo u tools >sysusers.d/tools.conf; echo d /run/tools 2750 tools tools >tmpfiles.d/tools.conf
. /etc/os-release; store=/var/lib/strake/extensions; mkdir -p $store/$VERSION_ID /etc/strake
mkfs.ext4 -q -E no_copy_xattrs -d /run/source $store/$VERSION_ID/tools.raw 4M
echo tools >>/etc/strake/extensions.conf; rm -f $store/images.json
systemctl start strake-extensions || { journalctl --sync; journalctl -u strake-extensions; false; }
"""
"""Leaves an extension as its download would, and has the unit load it and scan the owner's."""
UNMASK = """[Unit]
After=systemd-bless-boot.service boot-complete.target
Requires=boot-complete.target
[Service]
ExecStart=sh -c 'systemctl is-enabled ssh.socket >/run/ssh-was; systemctl unmask ssh.socket; \
    systemctl start ssh.socket; echo SSH is back >/dev/console'
[Install]
WantedBy=multi-user.target
"""
"""A unit that lets the test log in again, once the release has been marked good."""


@pytest.fixture(scope="module")
def agent_socket():
    with tempfile.TemporaryDirectory(dir="/tmp") as directory:  # The path must be short.
        yield f"{directory}/agent"


@pytest.fixture(scope="module")
def machine(situation, agent_socket):
    devices = (
        *("-smbios", f"type=11,value=io.systemd.stub.kernel-cmdline-extra={ARGUMENTS}"),
        *("-chardev", f"socket,id=agent,path={agent_socket},server=on,wait=off"),
        *("-device", "virtio-serial-pci,addr=0x10"),
        *("-device", "virtserialport,chardev=agent,name=org.qemu.guest_agent.0"),
        *("-netdev", "hubport,id=spare,hubid=9"),
        *("-device", "virtio-net-pci,netdev=spare,addr=0x11,romfile=,mac=52:54:00:00:07:07"),
    )
    credentials = (Credential("strake.user-data", CONFIG.encode()),)
    setup = replace(situation, qemu_args=devices)
    with setup.machine(fresh=True, credentials=credentials) as machine:
        with suppress(ScenarioError):  # A failed unit fails the first test, and hides no other.
            machines.wait_booted(machine)
        yield machine


def ask_agent(path, command, /, **arguments):
    with socket.socket(socket.AF_UNIX) as connection, connection.makefile() as responses:
        connection.settimeout(LOGIN_TIMEOUT_S)
        connection.connect(path)
        request = {"execute": f"guest-{command}", "arguments": arguments}
        connection.sendall(json.dumps(request).encode() + b"\n")
        return json.loads(responses.readline())


def assert_config_is_in_effect(machine):
    found = {script: succeed(machine, f"{script} || :") for script in EFFECTS}
    assert {script: text for script, text in found.items() if EFFECTS[script] not in text} == {}


def test_the_first_boot_is_healthy(machine, release):
    assert machines.wait_booted(machine) == release.version


def test_zram_lockdown_and_interfaces(machine):
    assert_config_is_in_effect(machine)


def test_loading_zram_creates_its_device(machine):
    script = """systemctl stop dev-zram0.swap systemd-zram-setup@zram0; udevadm settle
    echo 0 >/sys/class/zram-control/hot_remove
    mkdir -p /etc/modules-load.d; echo zram >/etc/modules-load.d/zram.conf
    systemctl start strake-zram"""
    assert output(machine, f"{script}; cat /sys/block/zram0/comp_algorithm") == "[lz4]"


def test_the_guest_agent_runs_commands_only_if_the_owner_allows_it(machine, agent_socket):
    succeed(machine, "systemctl is-active qemu-guest-agent")
    assert "198.51.100.7" in str(ask_agent(agent_socket, "network-get-interfaces"))
    frozen = ask_agent(agent_socket, "fsfreeze-freeze")
    assert ask_agent(agent_socket, "fsfreeze-thaw")["return"] == frozen["return"] > 0
    for command in ("exec", "file-open"):
        assert "disabled" in ask_agent(agent_socket, command, path="/bin/true")["error"]["desc"]
    script = "systemctl edit --stdin qemu-guest-agent; systemctl restart qemu-guest-agent"
    succeed(machine, script, "[Service]\nEnvironment=ALLOW_RPCS=guest-exec\n")
    assert "pid" in ask_agent(agent_socket, "exec", path="/bin/true")["return"]


def test_sysupdate_installs_an_extension_but_cannot_open_a_disk(machine):
    log = "journalctl --sync; journalctl -u systemd-sysupdate"
    update = f"systemctl start systemd-sysupdate || {{ {log}; }}"
    succeed(machine, f"{BAKE}\n{update}; systemd-sysext refresh; app; mine; touch /usr/local/bin/a")
    assert output(machine, "stat -c %C /usr/local/bin/app /var/local/bin/a").count(":usr_t:") == 2
    script = f"systemctl edit --runtime --stdin systemd-sysupdate; {update}; systemctl reset-failed"
    assert "not permitted" in succeed(
        machine, script, "[Service]\nExecStartPre=head -c0 /dev/vda\n"
    )


def test_a_file_from_ansible_gets_its_label_without_the_timer(machine):
    script = """systemctl stop strake-relabel-arrivals.timer; mkdir -p ~core/.ansible/tmp/task
    cd ~core/.ansible/tmp; touch task/copied; mv task/copied /etc; rmdir task"""
    succeed(machine, script)
    assert "etc_t" in retry(machine, "ls -Z /etc/copied | grep -v data_t", 90, interval=5)


def test_an_update_that_breaks_ssh_is_rolled_back(machine, release, newer):
    breaks = f"[Service]\nExecStartPre=grep -qv strake.version={newer} /proc/cmdline\n"
    # The image's drop-in clears the ExecStartPre= commands of those that sort before it.
    succeed(machine, "systemctl edit --stdin --drop-in=zz ssh.service", breaks)
    machines.update(machine)
    # One attempt in place of three saves two boots.
    succeed(machine, 'for uki in /boot/EFI/Linux/*+*; do mv "$uki" "${uki%+*}+1.efi"; done')
    assert machines.reboot(machine) == release.version
    assert f"strake.version={newer}" in output(machine, "journalctl -b -1 _TRANSPORT=kernel")
    assert "25-sshd exited" in output(machine, "journalctl -b -1 -u strake-health")
    assert "update-rolled-back" in fail(machine, "strakectl health --json")
    assert_config_is_in_effect(machine)


def test_an_update_is_kept_if_the_owner_has_masked_ssh(machine, newer):
    machines.update(machine, newer)
    script = """cat >/etc/systemd/system/unmask.service; rm -rf /etc/systemd/system/ssh.service.d
    systemctl --no-reload enable unmask; systemctl --no-reload mask ssh.socket"""
    succeed(machine, script, UNMASK)
    mark = machine.console.mark()
    machine.ssh("sudo systemctl reboot", check=False)
    machine.console.wait_for("SSH is back", LOGIN_TIMEOUT_S, since=mark)
    assert machines.wait_booted(machine, mark) == newer
    found = output(machine, "cat /run/ssh-was; app; ls /boot/EFI/Linux")
    assert found.split()[:2] == ["masked", "app"] and f"_{newer}.efi" in found
    assert_config_is_in_effect(machine)


def test_the_sandbox_of_strake_extensions_lets_it_set_an_extension_up(machine):
    succeed(machine, ADD_TO_STORE)
    assert output(machine, "stat -c '%U %a' /run/tools") == "tools 2750"
    assert "app.raw" in output(machine, "cat /var/lib/strake/extensions/images.json")


def test_selinux_has_denied_nothing(machine):
    assert denials(machine) == []
