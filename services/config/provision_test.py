from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from services.config.apply.accounts import BY_HAND
from services.config.apply.machine import Local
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


class Directory(Local):
    """Where everybody is known already."""

    def user(self, name: str) -> int:
        return 1000


class Pretended:
    """A machine in a directory, without systemd."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.told: list[str] = []
        self.served = {"http://example.org/x": b"fetched"}

    def start(self, user_data: bytes | None, **more: Any) -> Provisioner:
        provisioner = Provisioner(Directory(self.root), self.told.append, root=self.root)
        found = Metadata("test", user_data, **{"keys": (f"{KEY} platform",), **more})
        provisioner.apply_metadata(found, final=True)
        provisioner.apply_user_data(found, self._fetch)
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
        """The last words of the keys that let in."""
        keys = self.root / "var/lib/strake/keys"
        return {
            str(path.relative_to(keys)): " ".join(line.split()[-1] for line in path.open())
            for path in sorted(keys.rglob("*"))
            if path.is_file()
        }


@pytest.fixture
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Pretended:
    """Whose programs only note that they were called."""
    programs = tmp_path / "programs"
    programs.mkdir()
    for name in ("systemctl", "hostname"):
        (programs / name).write_text(f'#!/bin/sh\necho "$*" >"{tmp_path}/machine/{name}"\n')
        (programs / name).chmod(0o755)
    monkeypatch.setenv("PATH", str(programs))
    (tmp_path / "machine").mkdir()
    return Pretended(tmp_path / "machine")


def test_a_platform_alone(machine: Pretended) -> None:
    assert machine.start(None, hostname="given").report.outcome == "nothing"
    assert machine.text("etc/hostname") == "given\n"
    assert machine.keys == {"platform/core": "platform"}


def test_a_cloud_config(machine: Pretended) -> None:
    started = machine.start(CLOUD_CONFIG.encode(), hostname="given")
    assert (started.report.outcome, machine.told) == ("applied", [])
    assert machine.text("etc/hostname") == "web1\n"
    assert machine.text("opt/greeting") == "hello"
    assert machine.keys == {"each/core": "own", "platform/core": "platform"}
    started.run_commands()
    assert machine.text("systemctl") == "start hello.service\n"


def test_what_the_platform_says_later_leaves_the_owners_text_in_force(machine: Pretended) -> None:
    started = machine.start(CLOUD_CONFIG.encode(), keys=())
    started.apply_metadata(Metadata(hostname="given", keys=(f"{KEY} platform",)), final=True)
    assert machine.text("etc/hostname") == "web1\n"
    assert machine.keys == {"each/core": "own", "platform/core": "platform"}


def test_a_silent_platform_takes_no_key_away(machine: Pretended) -> None:
    machine.start(CLOUD_CONFIG.encode())
    machine.start(None, keys=(), complete=False, notes=("no answer",))
    assert machine.keys == {"each/core": "own", "platform/core": "platform"}
    assert machine.told == ["no answer"]
    machine.start(None, keys=())
    assert machine.keys == {}


def test_ignition_is_applied_once(machine: Pretended) -> None:
    text = (IGNITION % "/opt/other").encode()
    assert machine.start(text).report.outcome == "applied"
    assert (machine.text("opt/greeting"), machine.text("opt/other")) == ("hello", "fetched")
    (machine.root / "opt/greeting").write_text("changed")
    assert machine.start(text).report.outcome == "earlier"
    assert machine.text("opt/greeting") == "changed"


@pytest.mark.parametrize(
    ("there", "served", "problem"),
    [
        ("", "", "cannot fetch http://example.org/x: 404 Not Found"),
        (
            "opt/other",
            "http://example.org/x",
            "/opt/other exists, and its configuration has no `overwrite`",
        ),
    ],
    ids=["a server without the file", "a file that is there"],
)
def test_ignition_leaves_no_half(there: str, served: str, problem: str, machine: Pretended) -> None:
    if there:
        (machine.root / there).parent.mkdir()
        (machine.root / there).write_text("mine")
    machine.served = dict.fromkeys([served] if served else [], b"theirs")
    machine.start((IGNITION % "/opt/other").encode())
    assert machine.told == [problem]
    assert machine.text("opt/greeting") is None
    assert machine.keys == {"platform/core": "platform"}
    machine.served = {"http://example.org/x": b"mine"}
    assert machine.start((IGNITION % "/opt/other").encode()).report.outcome == "applied"


def test_keys_of_a_text_that_means_nothing_let_in(machine: Pretended) -> None:
    text = f"""{{"ignition": {{"version": "3.4.0"}},
    "passwd": {{"users": [{{"name": "core", "sshAuthorizedKeys": ["{KEY} own"]}}]}},
    "storage": {{"luks": [{{"name": "x", "device": "/dev/vdb"}}]}}}}"""
    assert machine.start(text.encode()).report.outcome == "refused"
    assert machine.keys == {"each/core": "own", "platform/core": "platform"}
    assert "luks" in machine.told[0]


NAMED = b"""{"ignition": {"version": "3.3.0"}, "storage": {"files": [
{"path": "/etc/hostname", "contents": {"source": "data:,mine"}}]}}"""


def test_the_platform_names_a_machine_until_its_owner_does(machine: Pretended) -> None:
    for name in ("first", "second"):
        machine.start(None, hostname=name)
        assert machine.text("etc/hostname") == f"{name}\n"
    for outcome in ("applied", "earlier"):
        assert machine.start(NAMED, hostname="third").report.outcome == outcome
        assert machine.text("etc/hostname") == "mine"


def test_a_failed_reload_does_not_have_ignition_applied_again(machine: Pretended) -> None:
    (machine.root.parent / "programs/hostname").unlink()
    assert machine.start(NAMED).report.outcome == "partly applied"
    assert machine.start(NAMED).report.outcome == "earlier"


def test_a_text_applied_by_hand_takes_no_key_away(machine: Pretended) -> None:
    started = machine.start(CLOUD_CONFIG.encode())
    found = Metadata(user_data=b"#cloud-config\nhostname: other")
    started.apply_metadata(found)
    started.apply_user_data(found, keys=BY_HAND)
    assert machine.keys == {"each/core": "own", "platform/core": "platform"}


def test_imported_keys_outlast_their_server(machine: Pretended) -> None:
    text = b"#cloud-config\nusers: [{name: core, coreos-ssh-import-url: 'http://example.org/k'}]"
    listed = {"http://example.org/k": f'[{{"id": 1, "key": "{KEY} listed"}}]'.encode()}
    for machine.served in (listed, {}):
        machine.start(text, keys=())
        assert machine.keys == {"each/core": "listed"}
    assert machine.told == ["keys of core: cannot fetch http://example.org/k: 404 Not Found"]


def test_a_missing_unit_is_named_at_login(machine: Pretended) -> None:
    machine.start(b"#cloud-config\ncoreos: {units: [{name: rkt.service, command: start}]}")
    assert "rkt.service" in (machine.text("run/motd.d/55-config") or "")


def test_a_name_that_linux_does_not_take_is_one_line(machine: Pretended) -> None:
    (machine.root / "etc").mkdir()
    assert machine.start(NAMED.replace(b"hostname", b"x" * 300)).report.outcome == "failed"
    (line,) = machine.told
    assert "too long" in line
