from __future__ import annotations

import errno
import json
import os
import shutil
from pathlib import Path
from typing import Any

import pytest

from services.config import fetching
from services.config.apply import perform, record
from services.config.apply.accounts import MANUAL
from services.config.apply.record import Outcome, Report
from services.config.desired import Remote
from services.config.errors import ConfigError
from services.config.machine import LocalMachine, Volume
from services.config.provision import Provisioner
from services.config.sources.metadata import Metadata
from services.config.testkit_bombs import multipart
from services.lib import files, proc

KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIGqm2RnTy0bGwBHlKVrbRTUh0kGZ6sJM7qKDXnvVfW3e"
CLOUD_CONFIG = f"""#cloud-config
hostname: web1
ssh_authorized_keys: ["{KEY} own"]
write_files:
- path: /opt/greeting
  content: hello
coreos:
  units:
  - name: hello.service
    command: start
    content: |
      [Service]
      ExecStart=/bin/true
"""
IGNITION = """{"ignition": {"version": "3.3.0"}, "storage": {"files": [
{"path": "/opt/greeting", "contents": {"source": "data:,hello"}},
{"path": "%s", "contents": {"source": "http://example.org/x"}}]}}"""


class DirectoryMachine(LocalMachine):
    """A machine in a directory, on which every user already exists."""

    def uid(self, name: str) -> int:
        return 1000

    def volume(self, device: str) -> Volume:
        return Volume("ext4")


class FakeMachine:
    """A machine in a directory, without systemd."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.logged: list[str] = []
        self.served = {"http://example.org/x": b"fetched"}

    def boot(self, user_data: bytes | None, **more: Any) -> Provisioner:
        provisioner = Provisioner(DirectoryMachine(self.root), self.logged.append, root=self.root)
        metadata = Metadata("test", user_data, **{"keys": (f"{KEY} platform",), **more})
        provisioner.apply_metadata(metadata, final=True)
        provisioner.apply_user_data(metadata, self._fetch)
        return provisioner

    def _fetch(self, remote: Remote) -> bytes:
        if remote.url not in self.served:
            raise ConfigError(f"cannot fetch {remote.url}: 404 Not Found")
        return self.served[remote.url]

    def text(self, path: str) -> str | None:
        file = self.root / path
        return file.read_text() if file.exists() else None

    @property
    def keys(self) -> dict[str, str]:
        """The comments of the authorized keys, by file."""
        keys = self.root / "var/lib/strake/keys"
        return {
            str(path.relative_to(keys)): " ".join(line.split()[-1] for line in path.open())
            for path in sorted(keys.rglob("*"))
            if path.is_file()
        }


@pytest.fixture
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeMachine:
    """Return a fake machine whose `systemctl` and `hostname` only record their arguments."""
    programs = tmp_path / "programs"
    programs.mkdir()
    for name in ("systemctl", "hostname"):
        (programs / name).write_text(f'#!/bin/sh\necho "$*" >"{tmp_path}/machine/{name}"\n')
        (programs / name).chmod(0o755)
    for name, text in {
        "mkfs.ext4": f'echo formatted >>"{tmp_path}/machine/disk"',
        "wipefs": "",
        "systemd-run": f'for last; do :; done; cd "{tmp_path}/machine"; PATH=/usr/bin:/bin "$last"',
    }.items():
        (programs / name).write_text(f"#!/bin/sh\n{text}\n")
        (programs / name).chmod(0o755)
    monkeypatch.setenv("PATH", str(programs))
    monkeypatch.setattr("services.config.apply.arrays.RELEASE_DISK", "wipefs")
    monkeypatch.setattr(
        perform.systemctl,
        "run",
        lambda *words, **how: proc.run([programs / "systemctl", *words], **how),
    )
    (tmp_path / "machine").mkdir()
    return FakeMachine(tmp_path / "machine")


def test_metadata_without_user_data(machine: FakeMachine) -> None:
    assert machine.boot(None, hostname="given").report.outcome == "nothing"
    assert machine.text("etc/hostname") == "given\n"
    assert machine.keys == {"platform/core": "platform"}


def test_a_cloud_config(machine: FakeMachine) -> None:
    provisioner = machine.boot(CLOUD_CONFIG.encode(), hostname="given")
    assert (provisioner.report.outcome, machine.logged) == ("applied", [])
    assert machine.text("etc/hostname") == "web1\n"
    assert machine.text("opt/greeting") == "hello"
    assert machine.keys == {"each/core": "own", "platform/core": "platform"}
    provisioner.run_commands()
    assert machine.text("systemctl") == "start hello.service\n"


def test_later_metadata_does_not_override_user_data(machine: FakeMachine) -> None:
    provisioner = machine.boot(CLOUD_CONFIG.encode(), keys=())
    provisioner.apply_metadata(Metadata(hostname="given", keys=(f"{KEY} platform",)), final=True)
    assert machine.text("etc/hostname") == "web1\n"
    assert machine.keys == {"each/core": "own", "platform/core": "platform"}


def test_unresponsive_metadata_service_removes_no_keys(machine: FakeMachine) -> None:
    machine.boot(CLOUD_CONFIG.encode())
    unanswered = machine.boot(None, keys=(), complete=False, notes=("no answer",))
    assert unanswered.report.outcome == "failed"
    assert machine.keys == {"each/core": "own", "platform/core": "platform"}
    assert machine.logged == ["no answer"]
    machine.boot(None, keys=())
    assert machine.keys == {}


def test_ignition_is_applied_once(machine: FakeMachine) -> None:
    text = (IGNITION % "/opt/other").encode()
    assert machine.boot(text).report.outcome == "applied"
    assert (machine.text("opt/greeting"), machine.text("opt/other")) == ("hello", "fetched")
    (machine.root / "opt/greeting").write_text("changed")
    assert machine.boot(text).report.outcome == "earlier"
    assert machine.text("opt/greeting") == "changed"


@pytest.mark.parametrize(
    ("existing", "served", "problem"),
    [
        ("", "", "cannot fetch http://example.org/x: 404 Not Found"),
        (
            "opt/other",
            "http://example.org/x",
            "/opt/other exists and `overwrite` is not set",
        ),
    ],
    ids=["a server without the file", "an existing file"],
)
def test_ignition_is_all_or_nothing(
    existing: str, served: str, problem: str, machine: FakeMachine
) -> None:
    if existing:
        (machine.root / existing).parent.mkdir()
        (machine.root / existing).write_text("mine")
    machine.served = dict.fromkeys([served] if served else [], b"theirs")
    machine.boot((IGNITION % "/opt/other").encode())
    assert machine.logged == [problem]
    assert machine.text("opt/greeting") is None
    assert machine.keys == {"platform/core": "platform"}
    machine.served = {"http://example.org/x": b"mine"}
    assert machine.boot((IGNITION % "/opt/other").encode()).report.outcome == "applied"


def test_ssh_keys_of_a_rejected_config_are_installed(machine: FakeMachine) -> None:
    text = f"""{{"ignition": {{"version": "3.4.0"}},
    "passwd": {{"users": [{{"name": "core", "sshAuthorizedKeys": ["{KEY} own"]}}]}},
    "storage": {{"raid": [{{"name": "x", "level": "raid1"}}]}}}}"""
    assert machine.boot(text.encode()).report.outcome == "refused"
    assert machine.keys == {"each/core": "own", "platform/core": "platform"}
    assert "raid" in machine.logged[0]


NAMED = b"""{"ignition": {"version": "3.3.0"}, "storage": {"files": [
{"path": "/etc/hostname", "contents": {"source": "data:,mine"}}]}}"""


def test_platform_hostname_applies_until_the_user_sets_one(machine: FakeMachine) -> None:
    for name in ("first", "second"):
        machine.boot(None, hostname=name)
        assert machine.text("etc/hostname") == f"{name}\n"
    for outcome in ("applied", "earlier"):
        assert machine.boot(NAMED, hostname="third").report.outcome == outcome
        assert machine.text("etc/hostname") == "mine"


def test_failed_reload_does_not_reapply_ignition(machine: FakeMachine) -> None:
    (machine.root.parent / "programs/hostname").unlink()
    assert machine.boot(NAMED).report.outcome == "partly applied"
    assert machine.boot(NAMED).report.outcome == "earlier"


def test_manually_applied_config_removes_no_keys(machine: FakeMachine) -> None:
    provisioner = machine.boot(CLOUD_CONFIG.encode())
    metadata = Metadata(user_data=b"#cloud-config\nhostname: other")
    provisioner.apply_metadata(metadata)
    provisioner.apply_user_data(metadata, keys=MANUAL)
    assert machine.keys == {"each/core": "own", "platform/core": "platform"}


def test_imported_keys_are_kept_if_the_download_fails(machine: FakeMachine) -> None:
    text = b"#cloud-config\nusers: [{name: core, coreos-ssh-import-url: 'http://example.org/k'}]"
    listed = {"http://example.org/k": f'[{{"id": 1, "key": "{KEY} listed"}}]'.encode()}
    for machine.served in (listed, {}):
        machine.boot(text, keys=())
        assert machine.keys == {"each/core": "listed"}
    assert machine.logged == ["keys of core: cannot fetch http://example.org/k: 404 Not Found"]


def test_missing_unit_is_reported_in_the_motd(machine: FakeMachine) -> None:
    machine.boot(b"#cloud-config\ncoreos: {units: [{name: rkt.service, command: start}]}")
    assert "rkt.service" in (machine.text("run/motd.d/55-config") or "")


def test_overlong_file_name_is_reported_in_one_line(machine: FakeMachine) -> None:
    (machine.root / "etc").mkdir()
    assert machine.boot(NAMED.replace(b"hostname", b"x" * 300)).report.outcome == "refused"
    (line,) = machine.logged
    assert "too long" in line


def test_outcomes_are_stored_as_plain_strings(tmp_path: Path) -> None:
    path, stored = tmp_path / "report.json", []
    for outcome in Outcome:
        Report(outcome=outcome).save(path)
        stored.append(json.loads(path.read_text())["outcome"])
        assert Report.load(path) == Report(outcome=outcome)
    released = ["nothing", "applied", "partly applied", "refused", "failed", "earlier"]
    assert stored == [*released, "in progress"]


def _boot(machine: FakeMachine, text: str, **more: Any) -> Report:
    provisioner = machine.boot(text.encode(), **more)
    provisioner.run_commands()
    return provisioner.report


COMMANDS = """#cloud-config
bootcmd: [echo boot $(cat etc/a) >>log]
write_files: [{path: /etc/a, content: a}]
runcmd: [echo run $private_ipv4 >>log, echo edited >etc/a]
"""


def test_runcmd_runs_once_per_instance_and_its_edits_stay(machine: FakeMachine) -> None:
    for instance_id in ("one", "one", "", "two"):
        assert _boot(machine, COMMANDS, instance_id=instance_id).outcome == "applied"
    assert machine.text("log") == "boot\nrun\n" + "boot edited\n" * 3 + "run\n"


@pytest.mark.parametrize(("instance_id", "runs"), [("one", 1), ("", 2)])
def test_an_edited_runcmd(machine: FakeMachine, instance_id: str, runs: int) -> None:
    for text, address in ((COMMANDS, "10.0.0.1"), (COMMANDS, "10.0.0.2")):
        _boot(machine, text, instance_id=instance_id, addresses={"private_ipv4": address})
    report = _boot(machine, COMMANDS.replace("edited", "other"), instance_id=instance_id)
    assert (machine.text("log") or "").count("run") == runs
    assert ["runs only once" in note for note in report.notes] == [True] * (2 - runs)


def test_a_failed_command_is_reported_on_later_boots_too(machine: FakeMachine) -> None:
    text = "#cloud-config\nruncmd: ['false', echo a >>log]"
    first, second = _boot(machine, text), _boot(machine, text)
    assert first.outcome == "partly applied" and "line 2 (false)" in first.problems[0]
    assert (second.notes, machine.text("log")) == (
        (f"on an earlier run, {first.problems[0]}",),
        "a\n",
    )


def test_a_script_that_failed_after_provisioning_is_in_the_report(tmp_path: Path) -> None:
    Report(outcome=Outcome.APPLIED).save(tmp_path / "report.json")
    (tmp_path / record.SCRIPT_FAILED.name).write_text("it failed\n")
    expected = Report(outcome=Outcome.PARTLY_APPLIED, problems=("it failed",))
    assert Report.load(tmp_path / "report.json") == expected


@pytest.mark.parametrize(("kind", "runs"), [("instance", 2), ("once", 1)])
def test_mime_scripts_keep_their_frequency(machine: FakeMachine, kind: str, runs: int) -> None:
    text = multipart(["#!/bin/sh\necho >>log"], f"Content-Type: text/x-shellscript-per-{kind}\n")
    for instance_id in ("one", "one", "two"):
        _boot(machine, text, instance_id=instance_id)
    assert machine.text("log") == "\n" * runs


@pytest.mark.parametrize(("age_s", "runs"), [(0, 1), (60, 0)], ids=["new", "updated"])
def test_an_update_does_not_start_an_old_runcmd(
    machine: FakeMachine, age_s: int, runs: int
) -> None:
    for name, time in (("run/strake/config", 1000), ("var/lib/strake/config", 1000 - age_s)):
        (machine.root / name).mkdir(parents=True)
        os.utime(machine.root / name, (time, time))
    for _ in range(2):
        record.note_adoption(machine.root)
        notes = _boot(machine, COMMANDS, instance_id="one").notes
        assert ["was not run" in note for note in notes] == [True] * (1 - runs)
    assert (machine.text("log") or "").count("run") == runs
    (machine.root / "var/lib/strake/config/once/runcmd").unlink()
    _boot(machine, COMMANDS, instance_id="one")
    assert (machine.text("log") or "").count("run") == runs + 1


def test_append_is_not_repeated_and_keeps_the_mode(machine: FakeMachine) -> None:
    file = machine.root / "etc/a"
    file.parent.mkdir()
    file.write_text("old\n")
    file.chmod(0o600)
    entry = '- {path: /etc/a, append: true, content: "%s\\n"}\n'
    text = "#cloud-config\nwrite_files:\n" + entry % "one"
    _boot(machine, text)
    for marker in machine.root.glob("var/lib/strake/config/once/*"):
        marker.unlink()  # as after a power cut between the file and its marker
    _boot(machine, text)
    file.write_text(file.read_text() + "mine\n")
    _boot(machine, text)
    _boot(machine, text + entry % "two")
    assert (file.read_text(), file.stat().st_mode & 0o777) == ("old\none\nmine\ntwo\n", 0o600)


def test_sources(machine: FakeMachine) -> None:
    (machine.root / "etc").mkdir()
    (machine.root / "etc/kept").write_text("kept")
    text = """#cloud-config
write_files:
- {path: /etc/fetched, source: {uri: "http://example.org/x"}}
- {path: /etc/copy, source: {uri: "file:///etc/fetched"}}
- {path: /etc/inline, source: {uri: "http://example.org/y"}, content: inline}
- {path: /etc/kept, source: {uri: "file:///etc/missing"}}
"""
    for _ in range(2):
        report = _boot(machine, text)
        machine.served = {}
        assert report.problems == ("/etc/kept is not written: /etc/missing does not exist",)
        assert report.outcome == "partly applied"
        for name in ("fetched", "inline", "kept"):
            assert machine.text(f"etc/{name}") == name
        assert machine.text("etc/copy") == "fetched"


@pytest.mark.parametrize(
    ("vendor", "user", "outcome"),
    [
        (b"nonsense", NAMED, "partly applied"),
        (b"#cloud-config\nwrite_files: [{path: /etc/a, contnet: a}]", NAMED, "partly applied"),
        (CLOUD_CONFIG.encode(), b"nonsense", "refused"),
        (CLOUD_CONFIG.encode(), NAMED, "applied"),
    ],
)
def test_the_outcome_covers_all_inputs(
    machine: FakeMachine, vendor: bytes, user: bytes, outcome: str
) -> None:
    assert machine.boot(user, vendor_data=vendor).report.outcome == outcome
    later = machine.boot(user, vendor_data=vendor).report.outcome
    assert later == ("earlier" if outcome == "applied" else outcome)
    assert (machine.text("run/strake/config-failed") is None) == (b"nonsense" not in (vendor, user))


def test_rejected_user_data_removes_no_keys(machine: FakeMachine) -> None:
    machine.boot(CLOUD_CONFIG.encode())
    machine.boot(b"#cloud-config\n[", vendor_data=b"#cloud-config\nhostname: a")
    machine.boot(multipart(["#cloud-config\n[", "#cloud-config\nhostname: a"]).encode())
    assert machine.keys["each/core"] == "own"


WIPING = f"""variant: fcos
version: 1.5.0
passwd: {{users: [{{name: core, ssh_authorized_keys: [{KEY} own]}}]}}
storage:
  filesystems: [{{device: /dev/vdb, format: ext4, wipe_filesystem: true}}]
  files: [{{path: /etc/a, append: [{{source: "http://example.org/x"}}]}}]
systemd: {{units: [{{name: a.service, contents: "[Service]"}}]}}
""".encode()


class PowerCutError(BaseException):
    pass


@pytest.mark.parametrize(
    "before", ["write /etc/a", "write /etc/systemd", "run systemctl --no-block"]
)
def test_a_disk_is_wiped_once_despite_a_power_cut(
    machine: FakeMachine, monkeypatch: pytest.MonkeyPatch, before: str
) -> None:
    execute = perform._execute

    def cut(step, root, undo):
        if str(step).startswith(before):
            if undo:
                undo.pop_all()
            raise PowerCutError
        execute(step, root, undo)

    with monkeypatch.context() as patch:
        patch.setattr(perform, "_execute", cut)
        with pytest.raises(PowerCutError):
            machine.boot(WIPING)
    outcome = machine.boot(WIPING).report.outcome
    assert outcome == ("earlier" if "systemctl" in before else "applied")
    assert (machine.text("disk"), machine.text("etc/a")) == ("formatted\n", "fetched")
    marker = json.loads(machine.text("var/lib/strake/config/applied.json") or "")
    assert marker == {"sha256": record.digest(WIPING)}
    (machine.root / "var/lib/strake/config/applied.json").unlink()
    assert "/dev/vdb is kept" in machine.boot(WIPING).report.notes[0]
    assert machine.text("disk") == "formatted\n"


def test_a_factory_reset_wipes_no_disk_again(machine: FakeMachine) -> None:
    (machine.root / "boot").mkdir()
    machine.boot(WIPING)
    assert machine.logged == ["the config erases /dev/vdb, which contains ext4 ''"]
    for directory in ("etc", "var"):
        shutil.rmtree(machine.root / directory)
    assert machine.boot(WIPING).report.outcome == "applied"
    assert machine.text("disk") == "formatted\n"


@pytest.mark.parametrize(("full_at", "wiped"), [("applied.json.new", None), ("a", "formatted\n")])
def test_a_disk_is_wiped_once_despite_a_full_state_partition(
    machine: FakeMachine, monkeypatch: pytest.MonkeyPatch, full_at: str, wiped: str | None
) -> None:
    writer = files.atomic_writer

    def full(path, **options):
        if path.name == full_at:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        return writer(path, **options)

    with monkeypatch.context() as patch:
        patch.setattr(files, "atomic_writer", full)
        report = machine.boot(WIPING).report
    assert report.outcome == "failed" and "no space left" in report.problems[0]
    assert machine.text("disk") == wiped
    assert machine.boot(WIPING).report.outcome == "applied"
    assert machine.text("disk") == "formatted\n"


def test_the_user_can_log_in_while_a_server_is_down(
    machine: FakeMachine, monkeypatch: pytest.MonkeyPatch
) -> None:
    published: list[Report] = []

    def fetch(remote, max_retry_s, progress):
        progress("waiting")
        assert machine.keys == {"each/core": "own"}
        return b"fetched"

    monkeypatch.setattr(fetching, "fetch", fetch)
    local, log = DirectoryMachine(machine.root), machine.logged.append
    provisioner = Provisioner(local, log, root=machine.root, publish=published.append)
    provisioner.apply_user_data(Metadata(user_data=WIPING))
    assert published == [Report(outcome=Outcome.IN_PROGRESS, notes=("waiting",))]
    assert (provisioner.report.outcome, machine.logged[0]) == ("applied", "waiting")
    assert machine.keys == {"first/core": "own"}


def test_a_manual_run_adds_to_the_report_of_the_boot() -> None:
    manual = Report(outcome=Outcome.APPLIED, notes=("b",))
    assert Report().followed_by(manual) == manual
    boot = Report("ec2", Outcome.REFUSED, problems=("a",))
    expected = Report("ec2", Outcome.PARTLY_APPLIED, problems=("a",), notes=("b",))
    assert boot.followed_by(manual) == expected


def test_a_config_server_that_is_gone_does_not_undo_a_first_boot(machine: FakeMachine) -> None:
    _boot(machine, '{"ignition": {"version": "3.4.0"}}')
    report = _boot(machine, "", complete=False, notes=("cannot fetch the config",))
    assert (report.outcome, report.problems) == ("earlier", ("cannot fetch the config",))
    assert machine.text(str(record.FAILED).lstrip("/")) is None


NETWORK_FILE = "etc/systemd/network/10-static.network"
STATIC = """{"ignition": {"version": "3.3.0"%s}, "storage": {"files": [
{"path": "/etc/systemd/network/10-static.network", "contents": {"source": "data:,static"}},
{"path": "/opt/tool", "contents": {"source": "http://example.org/x"}}]}}"""


@pytest.mark.parametrize("is_served", [True, False])
def test_network_files_are_in_force_during_the_downloads(machine, is_served):
    copy, seen = NETWORK_FILE.replace("etc", "run"), []

    def fetch(remote):
        seen.append((machine.text(copy), machine.text(NETWORK_FILE)))
        if not is_served:
            raise ConfigError("404 Not Found")
        return b"fetched"

    machine._fetch = fetch
    machine.boot((STATIC % "").encode())
    assert seen == [("static", None)]
    expected = (None, "static") if is_served else ("static", None)
    assert (machine.text(copy), machine.text(NETWORK_FILE)) == expected


@pytest.mark.parametrize(
    ("config", "expected"),
    [
        (STATIC % ', "config": {"merge": [{"source": "http://example.org/more"}]}', "static"),
        ("#cloud-config\ncoreos: {units: [{name: 10-static.network, content: static}]}", "static"),
        (
            "#cloud-config\ncoreos: {units: [{name: 10-static.network, content: $public_ipv4}]}",
            None,
        ),
    ],
    ids=["a merged config", "a network unit", "an unknown address"],
)
def test_the_network_is_started_before_a_config_can_be_read_whole(machine, config, expected):
    provisioner = Provisioner(DirectoryMachine(machine.root), print, root=machine.root)
    provisioner.start_network(Metadata("test", config.encode()))
    assert machine.text(NETWORK_FILE.replace("etc", "run")) == expected
