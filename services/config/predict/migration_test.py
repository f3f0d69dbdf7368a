"""Configs for Flatcar and Fedora CoreOS either work, or the check says why they do not."""

import json
from pathlib import Path

import pytest

from services.config import ctl
from services.config.desired import Context
from services.config.machine import Node
from services.config.predict import kernel_features
from services.config.predict.inventory import Inventory
from services.config.predict.testkit import KEY, butane, check, cloud, file, image, messages, unit

EXTENSION = {"path": "/etc/extensions/k.raw", "contents": {"source": "https://example.org/k"}}
FEDORA_FIREWALL = "/etc/sysconfig/nftables.conf"
TRANSFER = "/etc/sysupdate.k.d/k.conf"
ANN = {"name": "ann", "uid": 1000, "ssh_authorized_keys": [KEY]}


def running(command, **sections):
    return butane(units=[unit("a.service", f"[Service]\nExecStart={command}\n")], **sections)


def script(text):
    return butane(files=[file("/opt/a", f"#!/bin/sh\n{text}\n", mode=0o755)])


def writing(path, text="x", *others):
    return butane(files=[file(path, text), *others])


def booting(argument):
    return script("true") + f"kernel_arguments: {{should_exist: ['{argument}']}}"


def flatcar(config):
    return config.replace("fcos\nversion: 1.5.0", "flatcar\nversion: 1.0.0")


def check_with(path, config, *others):
    machine = Inventory.loads(image().dumps())
    for added in (path, *others):
        machine.add(added, Node("file"))
    return ctl.check(config.encode(), machine, Context())


SSHD = "/etc/ssh/sshd_config.d/a.conf"
BOND_FILE = "/etc/systemd/network/a.netdev"
BOND = "[NetDev]\nName=bond0\nKind=bond\n[Bond]\n"
NAMED = {
    "use internal-sftp": writing(SSHD, "Subsystem sftp /usr/libexec/openssh/sftp-server"),
    "misc/sftp-server does not": writing(SSHD, "Subsystem sftp /usr/lib64/misc/sftp-server"),
    "refuses every key": writing(SSHD, "RevokedKeys /etc/gone"),
    "editing /etc/login.defs": script("sed -Ei 's/a/b/; s/c/d/' /etc/login.defs"),
    "editing /etc/ssh/sshd_config": script("echo PermitRootLogin no >>/etc/ssh/sshd_config"),
    "sysctl is in /usr/sbin": script("/usr/bin/sysctl -a"),
    "US/Eastern does not exist": script("timedatectl set-timezone US/Eastern"),
    "chronyd.service does not exist": script("systemctl restart chronyd"),
    "creates no home": script("useradd bob"),
    "named nogroup": script("chown nobody:nobody /srv/a"),
    "use try-restart": script("systemctl reload sshd"),
    "default .bashrc": writing("/home/core/.bashrc.d/a.sh"),
    "uses `==`": script('grep bash /etc/shells; [ "$R" == prod ]'),
    "uses `{a,b}`": script("mkdir -p x/{a,b}"),
    "uses `echo -e`": script("echo -e a"),
    "uses `$RANDOM`": script("sleep $RANDOM"),
    "awk is mawk": script("awk '{print gensub(1, 2, 3)}'"),
    "the CA bundle is": script("cp /etc/pki/tls/certs/ca-bundle.crt /opt"),
    "get a from": running("/usr/bin/flock /run/x /usr/bin/rpm-ostree install a"),
    "get b from": script("retry 3 timeout 300 rpm-ostree install b"),
    "has no wget: use curl": running("/usr/bin/sudo -u core env A=b wget x"),
    "has no uuidgen": script("echo id=$(uuidgen)"),
    "tar needs xz": script("tar -xJf a"),
    "the image lacks them: rare, rarer": script(
        'own() { rare; }\nown "a; b $(rarer)"\ncat <<END\nc d\nEND\ncase $1 in\ne|f) cd /;;\nesac'
    ),
    "disabling sshd.service": butane(units=[{"name": "sshd.service", "enabled": False}]),
    "get tmux, htop from a container": running("/usr/bin/rpm-ostree install -y \\\n tmux htop"),
    "`rpm-ostree override` fails": running("sh -c 'true && rpm-ostree override remove a'"),
    "`rpm-ostree rebase` fails": script("sudo rpm-ostree rebase ostree-unverified-registry:a.io/b"),
    "use kernel_arguments": cloud(runcmd=[["rpm-ostree", "kargs", "--append=a"]]),
    "`docker swarm`: enable the docker extension": running("docker swarm init"),
    "has no containerd: enable": script(
        "kubelet --endpoint=unix:///run/containerd/containerd.sock"
    ),
    "needs the program docker-compose": running("docker compose up"),
    "uses zstd, but this kernel's zram lacks it: use lz4": writing(
        "/etc/systemd/zram-generator.conf", "[zram0]\ncompression-algorithm = zstd(level=3)"
    ),
    "uses lzo-rle": script("modprobe zram; echo lzo-rle >/sys/block/zram0/comp_algorithm"),
    "cannot load zfs:": writing("/etc/modules-load.d/a.conf", "overlay\nzfs"),
    "needs /etc/wireguard/a.conf": butane(units=[{"name": "wg-quick@a.service", "enabled": True}]),
    "every user can read PrivateKey": writing("/etc/systemd/network/a.netdev", "PrivateKey=a"),
    "would never fail over": writing(BOND_FILE, f"{BOND}Mode=active-backup\n"),
    'did you mean "Gateway"': writing("/etc/systemd/network/a.network", "[Network]\nGatway=::1"),
    "ignores Metric= under [Link]": writing("/etc/systemd/network/a.network", "[Link]\nMetric=1"),
    "the section [Vlan]": writing("/etc/systemd/network/a.netdev.d/a.conf", "[Vlan]\nId=1"),
    "set ALLOW_RPCS": writing("/etc/sysconfig/qemu-ga"),
    "enforcing=0 has no effect": booting("enforcing=0"),
    "turns off landlock, selinux": booting("lsm=lockdown,yama"),
    "names bpf": booting("lsm=landlock,lockdown,yama,selinux,bpf"),
    "can turn off SELinux": booting("security=apparmor"),
    "the image has no nmcli": script("a=$(nmcli -t device)"),
    "the image has no wget": running("bash -c 'wget a'"),
    "sh is dash": running("/bin/sh -c 'if [[ -e /a ]]; then true; fi'"),
    "/opt/a names eth0": script("ip link set eth0 up"),
    "a.conf names eth1": writing("/etc/sysctl.d/a.conf", "net.ipv4.conf.eth1.rp_filter=1"),
    "rules-save names eth+": writing("/var/lib/iptables/rules-save", "-A INPUT -i eth+ -j DROP"),
    "replaces Name=eth0": writing("/etc/systemd/network/a.network", "[Match]\nName=eth0"),
    "a.network names eth0": writing("/etc/systemd/network/a.network", "[Match]\nName=eth0 wan"),
    "it may not read /etc/key": writing(
        "/etc/systemd/network/a.netdev",
        "[WireGuard]\nPrivateKeyFile=/etc/key",
        file("/etc/key", mode=0o600),
    ),
    "sshd takes its options": writing("/etc/sysconfig/sshd"),
    "no system-wide crypto policies": writing("/etc/crypto-policies/config"),
    "no unit of the image reads": writing("/etc/sysconfig/flanneld"),
    "login on: mask": butane(units=[{"name": "serial-getty@ttyS0.service", "mask": True}]),
    "not checked: modprobe": running("/usr/sbin/modprobe cpufreq_conservative"),
    "PAM reads": writing("/etc/pam.d/system-auth"),
    "include it there": writing(FEDORA_FIREWALL, "x", file("/etc/nftables.conf")),
    "main.nft does not exist": writing(FEDORA_FIREWALL, 'include "/etc/nftables/main.nft"'),
    "Image= names a.build": writing(
        "/etc/containers/systemd/a.container", "[Container]\nImage=a.build"
    ),
    "Volume= names v.volume": writing("/etc/containers/systemd/a.pod", "[Pod]\nVolume=v.volume:/v"),
    "has Verify=No": writing(TRANSFER, "[Transfer]\nVerify = No"),
    "has --verify=no": running("/usr/lib/systemd/systemd-sysupdate --verify=no update"),
    "if it has Verify=false": butane(files=[EXTENSION | {"path": TRANSFER}]),
    "may not open disks": writing(TRANSFER, "[Target]\nType=partition"),
    "needs containerd": butane(files=[EXTENSION | {"path": "/etc/extensions/kubernetes.raw"}]),
    "podman has no `docker stack`": running(
        "docker stack ls", files=[EXTENSION | {"path": "/etc/extensions/docker-compose.raw"}]
    ),
    "warning: systemd-oomd.service does not exist": butane(
        files=[EXTENSION], units=[{"name": "systemd-oomd.service", "enabled": True}]
    ),
    "may provide it: the image has no k3s": running("/usr/local/bin/k3s", files=[EXTENSION]),
    "may provide it: the image has no kubelet.service": butane(
        files=[EXTENSION], units=[{"name": "kubelet.service", "enabled": True}]
    ),
    "core gets the ID 500": flatcar(butane(users=[ANN], groups=[{"name": "ann", "gid": 1000}])),
    "as on Flatcar": flatcar(butane(files=[file("/etc/a", user={"id": 500})])),
}
WORKING = [
    writing("/etc/systemd/network/a.network", "[PIE]\nParent=root\n[X-Own]\nNote=a"),
    writing(BOND_FILE, f"{BOND}Mode=802.3ad\n"),
    writing(BOND_FILE, BOND, file(f"{BOND_FILE}.d/a.conf", "[Bond]\nMIIMonitorSec=1s\n")),
    script("useradd -m bob; sed 1q /etc/passwd; systemctl restart sshd"),
    script("bash -c '[[ a ]]'; echo $((1 + 2)) ${a:-1} | grep -E 'a{1,3}$'"),
    booting("lockdown=confidentiality"),
    script("modprobe zram; echo 1G >/sys/block/zram0/disksize; wg genkey | jq -R; rsync a b"),
    writing("/etc/systemd/zram-generator.conf", "[zram0]\n# zstd\ncompression-algorithm=lz4"),
    writing("/etc/modules-load.d/k8s.conf", "# for pods\noverlay\nbr_netfilter\n"),
    writing("/usr/local/bin/a", "x", EXTENSION),
    butane(units=[{"name": "systemd-sysupdate.timer", "enabled": True}]),
    butane(units=[{"name": "qemu-guest-agent.service", "enabled": True}]),
    running("rpm-ostree rebase beta"),
    running("podman run --rm tools sh -c 'apt-get update && wget a'"),
    script("# wget a\necho use wget; ip link set veth0 up"),
    script("ip link set eth0 up") + "kernel_arguments: {should_exist: [net.ifnames=0]}",
    writing("/etc/systemd/network/a.network", "[Match]\nName=eth* en*"),
    writing("/etc/containers/policy.json", "{}", file("/etc/nftables.conf")),
    writing(FEDORA_FIREWALL, 'include "/etc/nftables/*.nft"', file("/etc/nftables/a.nft")),
    running("true\nEnvironmentFile=/etc/sysconfig/a", files=[file("/etc/sysconfig/a")]),
]


@pytest.mark.costly
@pytest.mark.parametrize("expected", NAMED)
def test_a_finding_names_the_difference(expected):
    found = messages(NAMED[expected])
    assert expected in found and ": error: " not in found


@pytest.mark.parametrize("config", WORKING, ids=range(len(WORKING)))
def test_what_works_gets_no_warning(config):
    assert [finding for finding in check(config).findings if finding.level != "info"] == []


def test_a_default_gives_way_only_while_it_is_unchanged():
    config = writing("/etc/vconsole.conf", "x", file("/etc/nftables.conf"))
    assert check_with("/state/etc/upper/vconsole.conf", config).exit_status == 0
    assert (
        check_with("/state/etc/upper/vconsole.conf", config, "/etc/vconsole.conf").exit_status == 1
    )
    assert check_with("/state/etc/upper/nftables.conf", config).exit_status == 1


@pytest.mark.parametrize("trace", ["/var/home/core/notes", "/var/lib/strake/config/intent.json"])
def test_core_keeps_its_id_on_a_machine_in_use(trace):
    result = check_with(trace, flatcar(butane(users=[ANN])))
    assert "already belongs to core: choose another" in result.lines()[0]


def test_one_run_reports_every_stage_and_no_consequence():
    files = [file("/usr/bin/mine"), file("/etc/hosts"), file("/etc/a", mode="rw")]
    config = running("/usr/bin/mine\nExecStop=/usr/bin/wget", files=files)
    *findings, verdict = check(config + "grub: {users: [{name: a}]}").lines()
    expected = ("no GRUB", "mode", "mine cannot be written", "/etc/hosts exists", "wget")
    assert [sum(text in line for line in findings) for text in expected] == [1] * len(findings)
    assert verdict.startswith("rejected: ")


@pytest.mark.parametrize("version", ["2.2.0", "3.4.0"])
def test_the_rest_of_a_rejected_ignition_config_is_checked(version):
    units = [{"name": "bad"}, {"name": "tuned.service", "enabled": True}]
    found = messages(json.dumps({"ignition": {"version": version}, "systemd": {"units": units}}))
    assert found.endswith("tuned.service does not exist on this system")


def test_another_program_is_no_suggestion():
    assert "did you mean" not in messages(running("/usr/bin/bootupctl update"))


def test_a_file_of_a_tree_has_the_line_of_its_tree(tmp_path):
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc/chrony.conf").write_text("x")
    config = butane(trees=[{"local": "etc", "path": "/etc"}])
    (finding,) = ctl.check(config.encode(), image(), Context(), tmp_path).findings
    assert finding.line == 3


@pytest.mark.parametrize("argument", ["lockdown", "lockdown=none", "lsm=selinux"])
def test_lockdown_cannot_be_weakened(argument):
    assert check(booting(argument)).exit_status == 1


def test_the_kernel_has_the_modules_that_count_as_built_in():
    config = "".join(path.read_text() for path in Path("os/kernel/fragments").glob("*.config"))
    assert [
        name for name in kernel_features.BUILT_IN.values() if f"CONFIG_{name}=y" not in config
    ] == []


@pytest.mark.parametrize(
    ("service", "name", "line", "is_cleared"),
    [
        ("sshd", "10-own.conf", "ExecStartPre=/bin/true", True),
        ("ssh", "override.conf", "ExecStartPre=/bin/true", True),
        ("sshd@", "10-own.conf", "ExecStart=-/usr/sbin/sshd -i -e", True),
        ("sshd@", "10-own.conf", "ExecStartPre=/bin/true", False),
        ("sshd", "zz-own.conf", "ExecStartPre=/bin/true", False),
        ("sshd", "10-own.conf", "Nice=-5", False),
    ],
)
def test_a_command_of_sshd_that_the_image_clears(service, name, line, is_cleared):
    drop_in = {"name": name, "contents": f"[Service]\n{line}\n"}
    found = messages(butane(units=[{"name": f"{service}.service", "dropins": [drop_in]}]))
    assert (f"name yours zz-{name}" in found) == is_cleared
