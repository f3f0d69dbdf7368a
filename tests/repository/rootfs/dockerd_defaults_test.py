"""Tests of the script that turns on SELinux in Docker Engine, and gives it flannel's subnet."""

from pathlib import Path

import pytest

from services.lib.proc import run

SCRIPT = Path("os/rootfs/overlay/usr/lib/strake/dockerd-defaults")
BIP, RANGE, MTU = "--bip=10.1.5.1/24", "--fixed-cidr=10.1.5.0/25", "--mtu=1450"


def added(directory: Path, flags: str, config: str, *, leased: bool = True) -> list[str]:
    daemon, text = directory / "dockerd", SCRIPT.read_text()
    daemon.write_text("#!/bin/sh\nprintf '%s\\n' \"$@\"\n")
    daemon.chmod(0o755)
    for folder in ("/usr/libexec/docker", "/var/lib/flannel", "/etc/docker", "/sys/fs/selinux"):
        text = text.replace(folder, str(directory))
    (directory / "script").write_text(text)
    if leased:
        (directory / "docker.env").write_text("bip=10.1.5.1/24\nfixed_cidr=10.1.5.0/25\nmtu=1450\n")
    if config:
        (directory / "daemon.json").write_text(config)
    given = ["-H", "fd://", *flags.split()]
    result = run(["sh", directory / "script", *given]).text.splitlines()
    assert result[: len(given)] == given
    return result[len(given) :]


@pytest.mark.parametrize(
    ("flags", "config", "expected"),
    [
        ("", "", [BIP, RANGE, MTU]),
        ("--dns 192.0.2.1", '{"log-driver": "journald"}', [BIP, RANGE, MTU]),
        (f"{BIP} --mtu 1400", "", [RANGE]),
        ("", '{\r\n  "mtu" : 1400\r\n}', [BIP, RANGE]),
        ("--bip=172.30.0.1/24", "", []),
        ("", '{"bip": "172.30.0.1/24"}', []),
        ("--bridge=none", "", []),
        ("-b cbr0", "", []),
    ],
)
def test_the_owners_settings_win(
    tmp_path: Path, flags: str, config: str, expected: list[str]
) -> None:
    assert added(tmp_path, flags, config) == expected


def test_without_flannel_nothing_is_added(tmp_path: Path) -> None:
    assert added(tmp_path, "", "", leased=False) == []


@pytest.mark.parametrize(
    ("flags", "config", "expected"),
    [
        ("", "", ["--selinux-enabled"]),
        ("--selinux-enabled", "", []),
        ("--selinux-enabled=false", "", []),
        ("", '{"selinux-enabled" : false}', []),
    ],
)
def test_selinux_is_on_unless_the_owner_decides(
    tmp_path: Path, flags: str, config: str, expected: list[str]
) -> None:
    (tmp_path / "enforce").write_text("1")
    assert added(tmp_path, flags, config, leased=False) == expected
