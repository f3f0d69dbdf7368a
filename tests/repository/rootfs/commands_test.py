"""Tests for the overlay's compatibility commands, run against a fake system in a temp directory."""

import gzip
import os
from pathlib import Path
from subprocess import PIPE, Popen

import pytest

from services.lib.proc import Completed, run

OVERLAY = Path("os/rootfs/overlay")
CONFIG = """\
CONFIG_BRIDGE_NETFILTER=y
CONFIG_OVERLAY_FS=y
CONFIG_IP_VS_RR=y
CONFIG_NF_CONNTRACK=y
CONFIG_NETFILTER_XT_MATCH_COMMENT=y
CONFIG_IP_NF_NAT=y
CONFIG_VLAN_8021Q=y
CONFIG_NET_SCH_FQ=y
CONFIG_IP_SCTP=y
CONFIG_NFS_FS=y
CONFIG_NFS_V4=y
CONFIG_USB=y
CONFIG_USB_HID=y
CONFIG_USB_XHCI_HCD=y
# CONFIG_BTRFS_FS is not set
"""


@pytest.mark.parametrize(
    ("args", "status"),
    [
        ("br_netfilter", 0),
        ("overlay", 0),
        ("-- ip_vs_rr", 0),
        ("nf_conntrack_ipv4", 0),
        ("xt_comment", 0),
        ("iptable_nat", 0),
        ("8021q", 0),
        ("sch-fq", 0),
        ("-a overlay br_netfilter", 0),
        ("overlay metacopy=on", 0),
        ("-a sctp nfs nfs4 nfsv4", 0),
        ("-a usbcore usbhid xhci_hcd xhci-pci", 0),
        ("nfsv2", 1),
        ("ohci_hcd", 1),
        ("btrfs", 1),
        ("-a overlay btrfs", 1),
        ("-r overlay", 1),
        ("", 2),
    ],
)
def test_modprobe_finds_built_in_modules(tmp_path: Path, args: str, status: int) -> None:
    (tmp_path / "config.gz").write_bytes(gzip.compress(CONFIG.encode()))
    script = (OVERLAY / "usr/sbin/modprobe").read_text()
    script = script.replace("/proc/", f"{tmp_path}/").replace("/sys/", f"{tmp_path}/")
    result = run(["sh", "-c", script, "modprobe", *args.split()], check=False)
    assert result.returncode == status
    assert result.stderr.count(b"\n") == (status > 0)


def update_ssh_keys(home: Path, args: str, key: str = "") -> Completed:
    """Run update-ssh-keys as an unprivileged user whose home directory is `home`."""
    programs = home.parent / "bin"
    programs.mkdir(exist_ok=True)
    bodies = {"getent": f"echo core:x:1:1::{home}:", "id": "echo 1", "ssh-keygen": "grep -q ^ssh-"}
    for name, body in bodies.items():
        (programs / name).write_text(f"#!/bin/sh\n{body}\n")
        (programs / name).chmod(0o755)
    argv = ["sh", OVERLAY / "usr/bin/update-ssh-keys", *args.split()]
    env = {"PATH": f"{programs}:{os.environ['PATH']}"}
    return run(argv, env=env, stdin=key.encode(), check=False)


KEYS = ["ssh-ed25519 AAAA one", "ssh-ed25519 BBBB two"]


def test_update_ssh_keys_manages_named_key_sets(tmp_path: Path) -> None:
    home = tmp_path / "home"
    (home / ".ssh").mkdir(parents=True)
    file = home / ".ssh/authorized_keys"
    file.write_text("by hand\n")

    def keys() -> list[str]:
        return [line for line in file.read_text().splitlines() if line and line[0] != "#"]

    assert update_ssh_keys(home, "-a one", KEYS[0]).returncode == 0
    assert update_ssh_keys(home, "-a two", KEYS[1]).returncode == 0
    assert update_ssh_keys(home, "-l").text == "one 1\ntwo 1\n"
    assert keys() == ["by hand", *KEYS]
    assert update_ssh_keys(home, "-n -a two", KEYS[0]).returncode == 0
    assert keys() == ["by hand", *KEYS]
    assert update_ssh_keys(home, "-a one", KEYS[1]).returncode == 0
    assert keys() == ["by hand", KEYS[1], KEYS[1]]
    assert update_ssh_keys(home, "-D one").returncode == 0
    assert b"disabled" in update_ssh_keys(home, "-a one", KEYS[0]).stderr
    assert keys() == ["by hand", KEYS[1]]
    assert update_ssh_keys(home, "-A one", KEYS[0]).returncode == 0
    assert update_ssh_keys(home, "-d two").returncode == 0
    assert keys() == ["by hand", KEYS[0]]
    assert b"contains no public key" in update_ssh_keys(home, "-a one", "nonsense").stderr
    assert keys() == ["by hand", KEYS[0]]


@pytest.mark.parametrize(
    ("typed", "expected"),
    [
        ("sudo tcpdump -i any", "tcpdump: hint\n"),
        ("sudo true x", "sudo true x\n"),
        ("sudo -i", "sudo -i\n"),
        ("sudo A=b none", "sudo A=b none\n"),
    ],
)
def test_sudo_shows_command_not_found_hint(tmp_path: Path, typed: str, expected: str) -> None:
    hints = tmp_path / "hints"
    hints.write_text('#!/bin/sh\necho "$2: hint"; exit 127\n')
    sudo = tmp_path / "sudo"
    sudo.write_text('#!/bin/sh\necho "sudo $*"\n')
    for path in (hints, sudo):
        path.chmod(0o755)
    script = (OVERLAY / "usr/lib/strake/sudo-function").read_text()
    script = script.replace("/usr/lib/command-not-found", str(hints))
    argv = ["bash", "--norc", "-ic", f"PATH={tmp_path}:/usr/bin:/bin\n{script}\n{typed}"]
    assert run(argv, check=False).text == expected


@pytest.mark.parametrize(
    ("args", "status", "expected"),
    [
        ("{name}", 0, "{high} {low}"),
        ("-x /usr/bin/{name}", 0, "{high} {low}"),
        ("-s {name}", 0, "{high}"),
        ("-o %PPID,{high} {name}", 0, "{low}"),
        ("-q {name}", 0, ""),
        ("{name}x", 1, ""),
        ("", 1, ""),
    ],
)
def test_pidof_finds_processes_by_name(
    tmp_path: Path, args: str, status: int, expected: str
) -> None:
    program = tmp_path / f"p{os.getpid()}"
    program.symlink_to("/bin/sh")
    with Popen([program], stdin=PIPE) as one, Popen([program], stdin=PIPE) as other:
        low, high = sorted((one.pid, other.pid))
        values = {"name": program.name, "low": low, "high": high}
        result = run(["sh", OVERLAY / "usr/bin/pidof", *args.format(**values).split()], check=False)
    assert (result.returncode, result.text.strip()) == (status, expected.format(**values))
