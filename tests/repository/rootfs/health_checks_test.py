"""The checks that decide whether an update is kept: each condition, made false alone."""

import re
from pathlib import Path

import pytest

from services.lib.proc import run

SCRIPTS = Path("os/rootfs/overlay/usr/lib/strake")
CARRIED = Path("os/image/carried/usr/lib/strake")
UNITS = ("dbus.service", "systemd-networkd.service", "systemd-logind.service", "ssh.socket")
SYSTEMCTL = """[ "$1" != --quiet ] || shift
verb=$1; shift
case $verb in
is-active) for unit; do [ -e "down/$unit" ] || exit 0; done; exit 3 ;;
is-enabled) cat "down/$1" || echo enabled ;;
start) [ ! -e broken ] ;;
show) echo ssh.service ;;
esac"""
NO_SSH = {"down/ssh.socket": "enabled", "down/sshd.socket": "alias", "down/ssh.service": "disabled"}
ON_TRIAL = {"run/strake/boot-count": "", "boot/EFI/Linux/b+2-1.efi": ""}
UPDATED = ON_TRIAL | {"boot/EFI/Linux/a.efi": ""}


def passes(root, check, files):
    """Run a check. down/UNIT makes a unit inactive, and has the output of `is-enabled`."""
    programs = {"bin/systemctl": SYSTEMCTL, "bin/sleep": "", "bin/sshd": "[ ! -e typo ]"}
    programs["usr/lib/strake/try-ssh-login"] = "[ ! -e refused ]"
    programs["bin/ssh"] = "cat handshake"
    for name in (f"health.d/{check}", "boot-count"):
        text = ((CARRIED if name.endswith("40-images") else SCRIPTS) / name).read_text()
        programs[f"usr/lib/strake/{name}"] = re.sub(
            r"(?<=[\s=])/(?=boot|etc|run|sys|usr)", "./", text
        )
    for path, text in (programs | files).items():
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_text(f"#!/bin/sh\n{text}" if path in programs else text)
        (root / path).chmod(0o755)
    argv = ["sh", f"usr/lib/strake/health.d/{check}"]
    return not run(
        argv, cwd=root, env={"PATH": f"{root}/bin:/usr/bin:/bin"}, check=False
    ).returncode


@pytest.mark.costly
@pytest.mark.parametrize("unit", UNITS)
@pytest.mark.parametrize("state", ["enabled", "not-found", "masked", "disabled"])
def test_each_unit_must_be_active_unless_it_is_turned_off(tmp_path, unit, state):
    files = {f"down/{unit}": state, "down/ssh.service": "disabled"}
    assert passes(tmp_path, "20-units", files) == (state in ("masked", "disabled"))


@pytest.mark.parametrize(
    ("files", "is_healthy"),
    [
        ({"down/ssh.service": "masked"}, True),
        ({"down/sshd.socket": "masked-runtime"}, True),
        ({"etc/ssh/sshd_not_to_be_run": ""}, True),
        ({"run/strake/config/intent.json": '{"stopped": ["a.service", "sshd.socket"]}'}, True),
        ({"run/strake/config/intent.json": '{"stopped": [], "started": ["sshd.socket"]}'}, False),
        ({"down/ssh.socket": "masked", "down/ssh.service": "enabled"}, False),
        ({"down/ssh.socket": "masked", "etc/systemd/system/sshd.socket": "[Socket]"}, False),
    ],
)
def test_the_ways_to_turn_ssh_off_and_to_run_it(tmp_path, files, is_healthy):
    assert passes(tmp_path, "20-units", NO_SSH | files) == is_healthy


@pytest.mark.parametrize(
    ("files", "is_healthy"),
    [
        (UPDATED, True),
        ({"typo": ""}, False),
        (UPDATED | {"broken": ""}, False),
        (UPDATED | {"handshake": "Connection reset by 127.0.0.1"}, False),
        (UPDATED | {"handshake": "Connection closed by ::1", "down/ssh.socket": "masked"}, False),
        (UPDATED | {"handshake": "Connection closed by ::1", "etc/hosts.deny": "sshd: ALL"}, True),
        (UPDATED | {"handshake": "connect to host 127.0.0.1 port 22: Connection refused"}, True),
        (UPDATED | {"handshake": "Connection reset", "etc/hosts.deny": "sshd: 192.0.2.7"}, False),
        (UPDATED | {"refused": "", "etc/hosts.deny": "ALL: ALL"}, False),
        (ON_TRIAL | {"broken": ""}, True),
        (UPDATED | NO_SSH | {"typo": "", "broken": ""}, True),
    ],
)
def test_sshd_must_accept_its_settings_and_start_after_an_update(tmp_path, files, is_healthy):
    assert passes(tmp_path, "25-sshd", files) == is_healthy


@pytest.mark.parametrize("state", ["enabled", "masked", "disabled"])
def test_carried_images_must_be_loaded_unless_that_is_turned_off(tmp_path, state):
    assert passes(tmp_path, "40-images", {})
    files = {"down/carried-images.service": state}
    assert passes(tmp_path, "40-images", files) == (state != "enabled")
