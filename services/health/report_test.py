import datetime
import io
import json
import os
import re
import struct
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ed25519

from services.health import __main__ as health
from services.health import certificates, metrics, report, status, storage, system
from services.health.testkit import FakeSystemd
from services.lib.errors import StrakeError
from services.lib.machine import problems
from services.lib.machine.problems import Problem
from services.lib.runtime import launcher
from services.lib.systemd import systemctl
from services.update.ctl import rpm_ostree
from services.update.ctl.show import Snapshot
from services.update.machine.status import State, Status
from services.update.settings import Settings

SNAPSHOT = Snapshot("324.0.0", Settings(), State(), Status())
FULL = Problem("disk-full", "it is \x1b[2Jfull", "clean up", "critical", '/var/a"b')
NOW = datetime.datetime(2030, 1, 1, tzinfo=datetime.UTC)
MIB = 1 << 20


def write(root, path, text=""):
    (root / path).parent.mkdir(parents=True, exist_ok=True)
    (root / path).write_text(text)


def usage(size, free, files=100_000, free_files=100_000):
    sizes = {"f_frsize": MIB, "f_blocks": size, "f_bavail": free}
    return SimpleNamespace(**sizes, f_files=files, f_favail=free_files)


def kinds(root):
    return [(each.kind, each.subject) for each in report.collect(list, root)]


@pytest.mark.parametrize(
    ("found", "kind"),
    [
        (usage(1000, 0), "disk-full"),
        (usage(1000, 50), "disk-low"),
        (usage(1000, 100), None),
        (usage(1 << 20, 20_000), None),
        (usage(1000, 50, free_files=0), "disk-full"),
        (usage(1000, 900, free_files=5000), "disk-low"),
        (usage(1000, 900, 0, 0), None),
    ],
)
def test_space_and_inodes(found, kind):
    problem = storage.judge("/state", found)
    assert (problem and problem.kind) == kind


def test_each_local_file_system_counts_once_and_no_server_is_asked(tmp_path, monkeypatch):
    lines = (
        "8:5 /var/mnt /mnt rw - ext4 /dev/sda5",
        "8:5 / /state rw - ext4 /dev/sda5",
        "8:1 / /boot rw - vfat /dev/sda1",
        "7:0 / /var/image ro - ext4 /dev/loop0",
        "0:9 / /var/nas rw - nfs4 nas:/x",
    )
    write(tmp_path, "proc/self/mountinfo", "".join(f"1 0 {line} rw\n" for line in lines))
    write(tmp_path, "sys/fs/ext4/dm-1/errors_count", "2\n")
    (tmp_path / "sys/dev/block").mkdir(parents=True)
    (tmp_path / "sys/dev/block/8:5").symlink_to("../../devices/dm-1")
    monkeypatch.setattr(os, "statvfs", lambda _: usage(1000, 0))
    full = [("disk-full", "/state"), ("disk-errors", "/state"), ("disk-full", "/boot")]
    assert kinds(tmp_path) == full


def fat32_header(free, sector=512):
    header = bytearray(8192)
    struct.pack_into("<HBHB", header, 11, sector, 4096 // sector, 32, 2)
    struct.pack_into("<II8xH", header, 32, 512 * MIB // sector, 1024, 1)
    struct.pack_into("<4sI", header, sector + 484, b"rrAa", free)
    return bytes(header)


@pytest.mark.parametrize(
    ("header", "found"),
    [
        (fat32_header(0), [("disk-full", "/boot")]),
        (fat32_header(5000, sector=4096), [("disk-low", "/boot")]),
        (fat32_header(100_000), []),
        (fat32_header(0xFFFFFFFF), []),
        (bytes(8192), []),
        (b"", []),
    ],
    ids=["full", "low", "roomy", "not counted", "not FAT32", "being copied"],
)
def test_the_esp_is_judged_without_mounting_it(tmp_path, monkeypatch, header, found):
    write(tmp_path, "proc/self/mountinfo", "1 0 0:9 / /boot rw - autofs systemd-1 rw\n")
    write(tmp_path, "run/strake/esp-header")
    (tmp_path / "run/strake/esp-header").write_bytes(header)
    monkeypatch.setattr(os, "statvfs", lambda path: pytest.fail(f"{path} would be mounted"))
    assert kinds(tmp_path) == found


def test_a_disk_is_reported_until_it_is_attached_unlocked_and_mounted(tmp_path):
    unit = "systemd-cryptsetup@data.service"
    write(tmp_path, f"run/systemd/generator/cryptsetup.target.wants/{unit}")
    line = "ExecStart=/usr/bin/systemd-cryptsetup attach 'data' '/dev/sdb' 'none' 'luks'\n"
    write(tmp_path, f"run/systemd/generator/{unit}", line)
    write(tmp_path, "etc/fstab", "/dev/mapper/data /var/a ext4 nofail\n")
    unmounted = ("not-mounted", "/var/a")
    assert kinds(tmp_path) == [("volume-missing", "data"), unmounted]
    write(tmp_path, "dev/sdb")
    assert kinds(tmp_path) == [("volume-locked", "data"), unmounted]
    write(tmp_path, "dev/mapper/data")
    assert kinds(tmp_path) == [unmounted]
    write(tmp_path, "proc/self/mountinfo", "1 0 8:1 / /var/a ro - ext4 /dev/mapper/data ro\n")
    assert kinds(tmp_path) == []


def test_a_check_that_fails_hides_no_other(tmp_path, monkeypatch):
    def silent(*_, **__):
        raise StrakeError("systemd does not answer")

    write(tmp_path, "run/systemd/system/x")
    write(tmp_path, "run/motd.d/58-cluster", "The machine has\nnot joined.\n")
    write(tmp_path, "run/motd.d/90-welcome", "Hello\n")
    write(tmp_path, "run/strake/problems/x")
    problems.post("fleet", [FULL], tmp_path / "run/strake/problems")
    monkeypatch.setattr(systemctl, "run", silent)
    assert [kind for kind, _ in kinds(tmp_path)] == ["disk-full", "cluster-join", "check-failed"]


@pytest.mark.parametrize(
    ("state", "restarts", "seconds_ago", "is_looping"),
    [
        ("activating auto-restart exit-code", 3, 1, True),
        ("activating start success", 3, 900, True),
        ("active running success", 3, 59, True),
        ("active running success", 3, 61, False),
        ("activating auto-restart exit-code", 2, 1, False),
        ("activating auto-restart success", 50, 1, False),
        ("inactive dead success", 3, 1, False),
    ],
)
def test_a_crash_loop_is_seen_in_each_of_its_phases(state, restarts, seconds_ago, is_looping):
    values = dict(zip(("ActiveState", "SubState", "Result"), state.split(), strict=True))
    stopped = str((1000 - seconds_ago) * 10**6)
    values |= {"NRestarts": str(restarts), "ActiveExitTimestampMonotonic": stopped}
    assert system.is_looping(values, 1000) == is_looping


def test_systemd_is_asked_only_about_services_that_have_just_started(tmp_path, monkeypatch):
    write(tmp_path, "run/systemd/system/x")
    linked = ("new.service", "old.service", "user@1000.service", "a.scope")
    for name in linked:
        write(tmp_path, f"run/systemd/units/invocation:{name}")
    os.utime(tmp_path / "run/systemd/units/invocation:old.service", (0, 0))
    looping = (
        "NRestarts=5 ActiveState=active SubState=running ActiveExitTimestampMonotonic=" + "9" * 18
    )
    units = dict.fromkeys((*linked, "newer.service"), looping)
    units["waiting.service"] = "NRestarts=5 ActiveState=activating SubState=start"
    FakeSystemd(units).install(monkeypatch)
    assert kinds(tmp_path) == [
        ("unit-restarting", f"{name}.service") for name in ("new", "newer", "waiting")
    ]


@pytest.mark.parametrize(
    ("disk", "unmounted", "is_listed"),
    [
        ("ActiveState=active InactiveExitTimestampMonotonic=1", 5, False),
        ("ActiveState=active InactiveExitTimestampMonotonic=1", 0, True),
        ("ActiveState=active InactiveExitTimestampMonotonic=9", 5, True),
        ("ActiveState=inactive", 5, True),
    ],
    ids=["by the owner", "never mounted", "the disk was away", "the disk is gone"],
)
def test_only_the_owner_may_unmount(tmp_path, monkeypatch, disk, unmounted, is_listed):
    write(tmp_path, "run/systemd/system/x")
    write(tmp_path, "etc/fstab", "/dev/sdb /var/a ext4 nofail\n")
    mount = f"Requires=dev-sdb.device ActiveExitTimestampMonotonic={unmounted}"
    FakeSystemd({"/var/a": mount, "dev-sdb.device": disk}).install(monkeypatch)
    assert (("not-mounted", "/var/a") in kinds(tmp_path)) == is_listed


@pytest.mark.parametrize(("stage", "is_listed"), [("applying", False), ("waiting", True)])
def test_what_a_config_is_about_to_set_up_is_no_problem(tmp_path, stage, is_listed):
    write(tmp_path, "etc/fstab", "/dev/sdb /var/a ext4 nofail\n")
    write(tmp_path, "run/strake/problems/x")
    posted = Problem("provisioning", "provisioning is in progress", "wait", subject=stage)
    problems.post("config", [posted], tmp_path / "run/strake/problems")
    assert ("provisioning", stage) in kinds(tmp_path)
    assert (("not-mounted", "/var/a") in kinds(tmp_path)) == is_listed


def test_an_interrupted_login_keeps_what_was_found(tmp_path):
    def slow():
        yield FULL
        raise KeyboardInterrupt

    assert FULL in report.collect_until_interrupted(slow, tmp_path)
    with pytest.raises(KeyboardInterrupt):
        report.collect(slow, tmp_path)


def test_the_login_message(tmp_path, monkeypatch):
    assert report.at_login([]) == ""
    write(tmp_path, "run/systemd/system/x")
    write(tmp_path, "run/motd.d/55-config", "PAM has shown this")
    FakeSystemd({"a.service": "ActiveState=failed"}).install(monkeypatch)
    assert report.at_login(report.collect(lambda: [FULL], tmp_path)).splitlines()[:-1] == [
        "critical: it is \\x1b[2Jfull",
        "hint:     clean up",
        "Failed units: 1",
        "  a.service",
    ]


@pytest.mark.parametrize(
    ("age", "left", "severity"),
    [(300, -1, "critical"), (300, 29, "warning"), (300, 31, None), (1, 6, None), (1, 20_000, None)],
)
def test_certificates(tmp_path, age, left, severity):
    key, name = ed25519.Ed25519PrivateKey.generate(), x509.Name.from_rfc4514_string("CN=a")
    dates = (NOW - datetime.timedelta(age), NOW + datetime.timedelta(left))
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1)
    signed = builder.not_valid_before(dates[0]).not_valid_after(dates[1]).sign(key, None)
    pem = signed.public_bytes(serialization.Encoding.PEM)
    assert certificates.validity(b"a comment\r\n" + pem.replace(b"\n", b"\r\n")) == dates
    write(tmp_path, "etc/gear/tls/server.crt", pem.decode())
    write(tmp_path, "etc/gear/tls/cut.crt", pem.decode()[:90])
    write(tmp_path, "etc/gear/tls/key.pem", "-----BEGIN PRIVATE KEY-----\nAAAA\n")
    write(tmp_path, "etc/ssl/certs/ca-certificates.crt", pem.decode())
    (tmp_path / "etc/ssl/certs/own.cer").write_bytes(
        signed.public_bytes(serialization.Encoding.DER)
    )
    (tmp_path / "etc/ssl/certs/shipped.pem").symlink_to("own.cer")
    found = {each.subject: each.severity for each in certificates.expiring(tmp_path, NOW)}
    paths = ("/etc/gear/tls/server.crt", "/etc/ssl/certs/own.cer") if severity else ()
    assert found == dict.fromkeys(paths, severity)


@pytest.mark.parametrize("found", [[], [FULL]])
def test_all_commands_show_the_one_list(monkeypatch, capsys, found):
    monkeypatch.setattr(report, "collect", lambda _, **__: found)
    monkeypatch.setattr(health.updates, "read_snapshot", lambda *_: SNAPSHOT)
    for main, code in ((health.main, len(found)), (status.main, 0), (metrics.main, 0)):
        assert main([]) == code
        assert bool(re.search("full", capsys.readouterr().out)) == bool(found)
    for main in (health.main, status.main):
        main(["--json"])
        assert json.loads(capsys.readouterr().out)["problems"] == report.as_json(found)


def test_the_alert_rules_use_only_metrics_that_exist():
    text = metrics.render(SNAPSHOT, [FULL, FULL], {"/state": (1, 2)})
    assert 'machine_problem{kind="disk-full",severity="critical",subject="/var/a\\"b"} 2\n' in text
    assert "\nmachine_reboot_pending 0\n" in text
    rules = Path("os/rootfs/overlay/usr/lib/strake/alerts.yml").read_text()
    assert set(re.findall(r"machine_\w+", rules)) <= set(re.findall(r"(?m)^machine_\w+", text))


@pytest.mark.parametrize(
    ("request_", "code", "has_metrics"),
    [
        (b"GET /metrics?a=b HTTP/1.1\r\nHost: a\r\n\r\n", 200, True),
        (b"HEAD /metrics HTTP/1.0\n\n", 200, False),
        (b"GET / HTTP/1.1\r\n\r\n", 404, False),
        (b"POST /metrics HTTP/1.1\r\n\r\n", 405, False),
        (b"\x16\x03\x01", 400, False),
        (b"GET /metrics HTTP/1.1\r\n" + b"A: b\r\n" * 200, 400, False),
    ],
)
def test_http(request_, code, has_metrics):
    response = metrics.respond(io.BytesIO(request_), lambda: "up 1\n")
    assert (int(response.split()[1]), response.endswith(b"up 1\n")) == (code, has_metrics)


PRINT_MODULES_THAT_RAN = """
import sys, types
from services.health import report
from services.update import client, settings
from services.update.ctl import rpm_ostree
report.collect, client.read_snapshot, settings.load, rpm_ostree.deployments.read
print(*[name for name, module in sys.modules.items() if type(module) is types.ModuleType])
"""


def test_the_status_commands_load_nothing_that_downloads(tmp_path):
    (tmp_path / "probe.py").write_text(PRINT_MODULES_THAT_RAN)
    argv = [sys.executable, "-m", launcher.__name__, "probe"]
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join([str(tmp_path), *sys.path])}
    loaded = {*subprocess.check_output(argv, env=environment, text=True).split()}
    assert {"services.update.settings.merge", rpm_ostree.__name__} <= loaded
    assert not loaded & {"asyncio", "jeepney", "ssl", "tuf", "xml.etree.ElementTree"}
