from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from services.config.apply.machine import Local
from services.config.desired import Remote
from services.config.errors import ConfigError
from services.config.sources.metadata import Metadata
from services.config.provision import Outside, Started, start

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
        self.applied: list[bytes] = []
        self.served = {"http://example.org/x": b"fetched"}

    def start(self, user_data: bytes | None, **more: Any) -> Started:
        only = more.pop("only_platform", False)
        outside = Outside(
            Directory(self.root),
            self._fetch,
            self.told.append,
            lambda: bool(self.applied),
            self.applied.append,
            self.root,
        )
        found = Metadata("test", user_data, **{"keys": (f"{KEY} platform",), **more})
        return start(found, outside, only_platform=only)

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
    """Whose systemctl says yes."""
    programs = tmp_path / "programs"
    programs.mkdir()
    (programs / "systemctl").write_text("#!/bin/sh\n")
    (programs / "systemctl").chmod(0o755)
    monkeypatch.setenv("PATH", f"{programs}:/usr/bin:/bin")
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
    assert [str(command) for command in started.commands] == ["run systemctl start hello.service"]


def test_what_the_platform_says_later_leaves_the_owners_text_in_force(machine: Pretended) -> None:
    machine.start(CLOUD_CONFIG.encode(), keys=())
    machine.start(None, only_platform=True)
    assert machine.keys == {"each/core": "own", "platform/core": "platform"}


def test_a_silent_platform_takes_no_key_away(machine: Pretended) -> None:
    machine.start(None)
    machine.start(None, keys=(), complete=False)
    assert machine.keys == {"platform/core": "platform"}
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
    assert machine.applied == []
    assert machine.keys == {"platform/core": "platform"}
    machine.served = {"http://example.org/x": b"mine"}
    assert machine.start((IGNITION % "/opt/other").encode()).report.outcome == "applied"


def test_keys_of_a_text_that_means_nothing_let_in(machine: Pretended) -> None:
    text = f"""{{"ignition": {{"version": "3.4.0"}},
    "passwd": {{"users": [{{"name": "core", "sshAuthorizedKeys": ["{KEY} own"]}}]}},
    "storage": {{"luks": [{{"name": "x", "device": "/dev/vdb"}}]}}}}"""
    assert machine.start(text.encode()).report.outcome == "refused"
    assert machine.keys == {"platform/core": "platform own"}
    assert "luks" in machine.told[0]
