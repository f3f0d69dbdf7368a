"""Volumes, with the real tar and a directory in place of podman."""

import os
from contextlib import suppress
from types import SimpleNamespace

import pytest

from services.containers.api.errors import Conflict, Invalid, NotFound
from services.containers.api.messages import Request
from services.containers.transfer import volumes
from services.lib.errors import StrakeError


class Podman:
    def __init__(self, root):
        self.root, self.users, self.options = root, "", {}

    def inspect(self, kind, name):
        if not (path := self.root / name / "_data").exists():
            raise NotFound(name)
        return {"Name": name, "Driver": "local", "Mountpoint": path, "Options": self.options}

    def run(self, *words):
        if words[:2] == ("volume", "create"):
            (self.root / words[-1] / "_data").mkdir(parents=True)
        return SimpleNamespace(text={"info": str(self.root), "ps": self.users}.get(words[0], ""))


@pytest.fixture
def podman(tmp_path, monkeypatch):
    fake = Podman(tmp_path)
    monkeypatch.setattr(volumes.paths, "ROOT", tmp_path)
    monkeypatch.setattr(volumes.podman, "run", fake.run)
    monkeypatch.setattr(volumes, "inspect", fake.inspect)
    for name in ("source", "old"):
        fake.run("volume", "create", name)
        (tmp_path / name / "_data" / name).write_bytes(b"content" * 10_000)
    return fake


def send(**query):
    return b"".join(volumes.send(Request("GET", "/", query, params={"name": "source"})).stream)


def receive(name, archive, **query):
    chunks = [archive[start : start + 300] for start in range(0, len(archive), 300)]
    volumes.receive(Request("PUT", "/", query, params={"name": name}, upload=chunks))


def describe(top):
    found = {str(path.relative_to(top)): path.lstat() for path in (top, *top.rglob("*"))}
    return {
        name: (each.st_mode, each.st_uid, each.st_gid, each.st_nlink, each.st_mtime_ns)
        for name, each in found.items()
    }


def test_a_copy_keeps_owners_modes_links_and_times(podman, tmp_path):
    source = tmp_path / "source/_data"
    os.link(source / "source", source / "a b\nc")
    (source / "link").symlink_to("/nonexistent")
    for path in (source, source / "source"):
        with suppress(OSError):  # Only the real root can give files away.
            os.chown(path, 999, 998)
        path.chmod(0o6750)
    (tmp_path / ".gear-incoming/left-by-a-power-cut").mkdir(parents=True)
    receive("new", send())
    receive("old", send(), replace="1")
    assert describe(tmp_path / "new/_data") == describe(tmp_path / "old/_data") == describe(source)
    assert not any((tmp_path / ".gear-incoming").iterdir())


@pytest.mark.parametrize(
    "damage",
    [
        lambda archive: archive[:-512],
        lambda archive: archive[:20_480],
        lambda archive: archive.replace(b"content", b"contend", 1),
        lambda archive: b"",
    ],
)
def test_a_damaged_archive_changes_nothing(podman, tmp_path, damage):
    before = describe(tmp_path / "old")
    for name in ("new", "old"):
        with pytest.raises(StrakeError):
            receive(name, damage(send()), replace="1")
    assert describe(tmp_path / "old") == before and not (tmp_path / "new").exists()
    assert not any((tmp_path / ".gear-incoming").iterdir())


def test_a_full_disk_is_named(podman, monkeypatch):
    archive = send()
    script = "echo 'tar: ./f: Wrote only 512 of 10240 bytes' >&2; exit 2"
    monkeypatch.setattr(volumes, "_TAR", ("sh", "-c", script))
    with pytest.raises(StrakeError, match="the disk is full"):
        receive("new", archive)


def test_refusals(podman):
    archive = send()
    with pytest.raises(Conflict, match="has files already"):
        receive("old", archive)
    with pytest.raises(Invalid):
        receive("../old", archive)
    podman.users = "ctr-db\n"
    for action in (send, lambda: receive("old", archive, replace="1")):
        with pytest.raises(Conflict, match="in use by ctr-db"):
            action()
    assert send(live="1")
    podman.options = {"type": "nfs"}
    with pytest.raises(Invalid, match="other storage"):
        send(live="1")
