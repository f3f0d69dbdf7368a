"""Tests of `strakectl disk`, on a mock machine whose programs only record their arguments."""

from __future__ import annotations

import io
import json
import os
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from services.config.disks.__main__ import main
from services.config.disks.host import Host
from services.config.encryption import cryptsetup, volumes
from services.config.errors import ConfigError

Row = dict[str, Any]
FSTAB = "# mine\r\nserver:/export /var/nfs nfs _netdev 0 0"


def row(name: str, *children: Row, kind: str = "", **columns: object) -> Row:
    kind = kind or ("part" if name[-1].isdigit() else "disk")
    base = {"path": f"/dev/{name}", "kname": name, "type": kind, "size": 1 << 30}
    return base | {"mountpoints": [None], "children": list(children)} | columns


def mapping(name: str, **columns: object) -> Row:
    return row("dm-2", kind="crypt", path=f"/dev/mapper/{name}", **columns)


class MockHost(Host):
    def __init__(self, root: Path) -> None:
        super().__init__(root)
        state = row("sda5", fstype="ext4", uuid="state", mountpoints=["/var", "/state"])
        self.rows = [
            row("sda", row("sda1", fstype="vfat", uuid="esp"), row("sda3"), state, wwn="w")
        ]
        self.probed: list[Row] = []
        self.calls: list[str] = []
        self.failing, self.busy = "", False

    def run(self, *argv: str) -> str:
        if argv[0] == "lsblk":
            return json.dumps({"blockdevices": self.probed if "--list" in argv else self.rows})
        if argv[0] == self.failing:
            raise ConfigError(f"{argv[0]} failed")
        self.calls.append(" ".join(argv))
        return ""

    def systemctl(self, *words: str) -> None:
        self.run("systemctl", *words)

    def is_busy(self, device: str) -> bool:
        return self.busy

    def put(self, path: str, text: str = "") -> None:
        self.path(path).parent.mkdir(parents=True, exist_ok=True)
        self.path(path).write_text(text)

    def link(self, path: str, target: str) -> None:
        self.path(path).parent.mkdir(parents=True, exist_ok=True)
        self.path(path).symlink_to(self.path(target))


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> MockHost:
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr("services.config.disks.__main__.signal", Mock())
    mock = MockHost(tmp_path.resolve())
    mock.put("/etc/fstab", FSTAB)
    mock.put("/var/lib/full/file")
    mock.path("/run").mkdir()
    mock.link("/srv", "/var/srv")
    return mock


@pytest.fixture
def refusal(host: MockHost, capsys: pytest.CaptureFixture[str]) -> Any:
    def run(*arguments: str) -> str:
        before = host.read("/etc/fstab")
        assert main(arguments, host) == 1
        assert (host.calls, host.read("/etc/fstab")) == ([], before)
        return capsys.readouterr().err

    return run


@pytest.mark.parametrize("name", ["sda", "sda1", "sda3", "sda5", "disk/by-id/alias", "sdz"])
def test_the_system_disk_is_refused_under_every_name(
    host: MockHost, refusal: Any, name: str
) -> None:
    host.link("/dev/disk/by-id/alias", "/dev/sda3")
    host.rows.append(row("sdz", wwn="w"))
    for verb, *rest in (("format", "--yes"), ("mount", "/var/x"), ("unmount",)):
        assert "belongs to the system disk" in refusal(verb, f"/dev/{name}", *rest)


@pytest.mark.parametrize("link", ["/sys/block/dm-0/slaves/sda2", "/dev/disk/system/ROOT-A"])
def test_the_system_disk_is_known_without_its_mounts(
    host: MockHost, refusal: Any, link: str
) -> None:
    host.rows = [row("sda", row("sda2"), row("sda5"))]
    host.link(link, "/dev/sda2")
    assert "system disk" in refusal("format", "/dev/sda5", "--yes")


@pytest.mark.parametrize(
    ("disk", "reason"),
    [
        (row("sdb", row("sdb1", mountpoints=["/var/a"])), "sdb1, which is mounted on /var/a"),
        (row("sdb", mountpoints=["[SWAP]"]), "used as swap space"),
        (row("sdb", row("md0", kind="raid1")), "in use by /dev/md0"),
        (row("sdb", mapping("data"), fstype="crypto_LUKS"), "in use by /dev/mapper/data"),
        (row("sdb", fstype="crypto_LUKS", uuid="c"), "at boot by /etc/crypttab"),
        (row("sdb", row("sdb1", label="my data")), "at boot by /etc/fstab"),
        (row("sdb", row("sdb2")), "at boot by var-b.mount"),
        (row("sdb", ro=True), "read-only"),
        (row("sdb", size=1 << 20), "smaller than"),
        (row("sdc"), "not a block device"),
    ],
)
def test_a_disk_in_use_is_not_erased(host: MockHost, refusal: Any, disk: Row, reason: str) -> None:
    host.rows.append(disk)
    host.put("/etc/fstab", "LABEL=my\\040data /var/a ext4 defaults 0 0\n")
    host.put("/etc/crypttab", "data UUID=c none luks\n")
    host.put("/etc/systemd/system/var-b.mount", "[Mount]\nWhat=/dev/sdb2\nWhere=/var/b\n")
    host.put("/etc/systemd/system/local-fs.target.requires/var-b.mount")
    assert reason in refusal("format", "/dev/sdb", "--yes")


@pytest.mark.parametrize(
    ("option", "reason"),
    [
        *((f"--mount={path}", "is not below") for path in ("/", "/var", "/etc/x", "/var/../boot")),
        ("--mount=data", "absolute path"),
        ("--mount=/var/lib", "would hide its files"),
        ("--mount=/var/lib/full/file/x", "is a file"),
        ("--mount=/var/lib/strake/update", "reserved"),
        ("--mount=/var/nfs/", "already a mount point"),
        ("--mount=/var/a\n/dev/sda1 /x", "control character"),
        (f"--mount=/var/{'é' * 40}", "too long"),
        (f"--label={'é' * 9}", "longer than 16 bytes"),
        ("--encrypt=tpm", "no TPM"),
        ("--expect=0123", "has changed"),
    ],
)
def test_bad_options_erase_nothing(host: MockHost, refusal: Any, option: str, reason: str) -> None:
    host.rows.append(row("sdb"))
    assert reason in refusal("format", "/dev/sdb", "--yes", option)


def test_format_asks_first_and_heeds_the_kernel(
    host: MockHost, refusal: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    host.rows.append(row("sdb", row("sdb1")))
    host.probed = [{"kname": "sdb1", "fstype": "xfs", "label": "photos"}]  # udev does not know it
    monkeypatch.setattr("sys.stdin", io.StringIO(""))
    assert "photos" in refusal("format", "/dev/sdb")
    host.busy = True
    assert "is in use" in refusal("format", "/dev/sdb", "--yes")


def test_format_mount_and_unmount(host: MockHost, capsys: pytest.CaptureFixture[str]) -> None:
    host.rows.append(row("sdb", row("sdb1")))
    assert main(["list", "--json"], host) == 0
    expect = f"--expect={json.loads(capsys.readouterr().out)['disks'][1]['fingerprint']}"
    assert main(["format", "/dev/sdb", "--yes", "--json", "--mount=/srv/a b", expect], host) == 0
    uuid = json.loads(capsys.readouterr().out)["uuid"]
    assert [(call.split()[0], call.partition("/dev/")[2]) for call in host.calls] == [
        ("wipefs", "sdb1"),
        ("wipefs", "sdb"),
        ("mkfs.ext4", "sdb"),
        ("mount", "sdb /var/srv/a b"),
        ("systemctl", ""),
        ("systemctl", ""),
    ]
    assert host.read("/etc/fstab").startswith(f"{FSTAB}\nUUID={uuid} /var/srv/a\\040b ext4 nofail,")
    host.rows[1] = row("sdb", fstype="ext4", uuid=uuid, mountpoints=["/var/srv/a b"])
    assert main(["unmount", "/dev/sdb"], host) == 0
    assert host.read("/etc/fstab") == f"{FSTAB}\n"


@pytest.mark.parametrize(
    ("crypttab", "source", "wait"),
    [
        ("data UUID=x none luks,nofail,tpm2-device=auto\n", "/dev/mapper/data", "5min"),
        ("data UUID=x none luks,_netdev\n", "UUID=u", "30s"),
        ("data UUID=x none noauto\n", "UUID=u", "30s"),
        ("other UUID=x none luks\n", "UUID=u", "30s"),
    ],
)
def test_a_mount_waits_for_a_volume_that_is_unlocked_at_boot(host, crypttab, source, wait):
    host.rows.append(row("sdb", mapping("data", fstype="ext4", uuid="u"), fstype="crypto_LUKS"))
    host.put("/etc/crypttab", crypttab)
    assert main(["mount", "/dev/mapper/data", "/var/a"], host) == 0
    options = f"nofail,x-systemd.before=local-fs.target,x-systemd.device-timeout={wait}"
    assert host.read("/etc/fstab") == f"{FSTAB}\n{source} /var/a ext4 {options} 0 2\n"
    assert main(["unmount", "/dev/mapper/data"], host) == 0
    assert host.read("/etc/fstab") == f"{FSTAB}\n"


def test_a_failure_leaves_fstab_alone(host: MockHost, refusal: Any) -> None:
    host.rows.append(row("sdb", fstype="ext4", uuid="u"))
    host.failing = "mount"
    assert "mount failed" in refusal("mount", "/dev/sdb", "/var/a")
    host.rows[1]["mountpoints"], host.failing = ["/var/a"], "umount"
    host.put("/etc/fstab", "UUID=u /var/a ext4 defaults\n")
    assert "stop the services" in refusal("unmount", "/dev/sdb")


def test_a_copy_of_the_system_disk_is_not_mounted(host: MockHost, refusal: Any) -> None:
    host.rows.append(row("sdb", row("sdb5", fstype="ext4", uuid="state")))
    assert "same UUID as /dev/sda5" in refusal("mount", "/dev/sdb5", "/var/a")


def test_the_recovery_key_is_shown_before_a_step_can_fail(host, monkeypatch, capsys):
    def run(*_, stdin=b""):
        raise ConfigError(f"interrupted with the key {stdin.decode()}")

    monkeypatch.setattr(volumes, "run", run)
    host.rows.append(row("sdb"))
    assert main(["format", "/dev/sdb", "--yes", "--encrypt=key"], host) == 1
    shown, errors = capsys.readouterr()
    assert f"interrupted with the key {shown.split('elsewhere: ')[1].strip()}" in errors


def test_encryption_replaces_an_earlier_volume(
    host: MockHost, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    given: list[bytes] = []

    def run(*argv: str, stdin: bytes = b"") -> bytes:
        if argv[1] == "luksFormat":
            given.append(stdin)
        return b"new\n"

    monkeypatch.setattr(volumes, "run", run)
    monkeypatch.setattr(cryptsetup, "run", run)
    host.rows.append(row("sdb", mapping("luks-old"), fstype="crypto_LUKS", uuid="old"))
    host.put("/etc/crypttab", "other UUID=x none\nluks-old UUID=old /etc/luks/luks-old\n")
    host.put("/etc/luks/luks-old", "secret")
    assert main(["format", "/dev/sdb", "--yes", "--json", "--encrypt=key"], host) == 0
    result = json.loads(capsys.readouterr().out)
    name = result["device"].removeprefix("/dev/mapper/")
    assert host.calls[0] == "cryptsetup close /dev/mapper/luks-old"
    assert host.calls[-1].endswith(result["device"])
    assert host.read("/etc/crypttab").splitlines() == [
        "other UUID=x none",
        f"{name} UUID=new /etc/luks/{name} luks,headless=true,nofail",
    ]
    assert [path.read_bytes() for path in host.path("/etc/luks").iterdir()] == given
    assert given == [result["key"].encode()]


def test_the_list_names_state_and_what_is_locked_or_not_mounted(host, refusal, capsys):
    host.rows[0]["children"][2]["mountpoints"] += ["/mnt"]
    host.rows += [
        row("sdb", fstype="crypto_LUKS", uuid="c"),
        row("sdc", fstype="ext4", uuid="u"),
        row("sdd", fstype="ext4", uuid="d", mountpoints=["/mnt/d", "/var/mnt/d"]),
    ]
    host.put("/etc/fstab", "UUID=u /var/a ext4 nofail\n")
    assert main(["list"], host) == 0
    state, locked, late, mounted = capsys.readouterr().out.splitlines()[-4:]
    assert state.endswith(" /state") and "LUKS, locked" in locked
    assert late.endswith("/var/a (not mounted)") and mounted.endswith(" /var/mnt/d")
    assert "encryption open /dev/sdb" in refusal("mount", "/dev/sdb", "/var/b")


def test_a_configured_disk_that_came_late_is_mounted_in_its_place(host, refusal):
    host.rows.append(row("sdb", fstype="ext4", uuid="u"))
    host.put("/etc/fstab", "UUID=u /srv/a ext4 nofail\n")
    assert "on /var/srv/a" in refusal("mount", "/dev/sdb", "/var/b")
    assert main(["mount", "/dev/sdb", "/srv/a"], host) == 0
    assert host.calls[-1] == "systemctl start -- /var/srv/a"
    assert host.read("/etc/fstab") == "UUID=u /srv/a ext4 nofail\n"
