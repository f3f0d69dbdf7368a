from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from services.config.apply.accounts import MANUAL
from services.config.apply.machine import LocalMachine
from services.config.apply.record import Outcome, Report
from services.config.desired import Remote
from services.config.errors import ConfigError
from services.config.provision import Provisioner
from services.config.sources.metadata import Metadata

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
    monkeypatch.setenv("PATH", str(programs))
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
    machine.boot(None, keys=(), complete=False, notes=("no answer",))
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
    "storage": {{"luks": [{{"name": "x", "device": "/dev/vdb"}}]}}}}"""
    assert machine.boot(text.encode()).report.outcome == "refused"
    assert machine.keys == {"each/core": "own", "platform/core": "platform"}
    assert "luks" in machine.logged[0]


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
    assert machine.boot(NAMED.replace(b"hostname", b"x" * 300)).report.outcome == "failed"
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
