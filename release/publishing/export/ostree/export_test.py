"""Debian's ostree reads, checks and pulls what the export writes."""

import functools
import hashlib
import http.server
import io
import json
import os
import random
import subprocess
import tarfile
import threading
from contextlib import contextmanager

import pytest

from release.manifest import Policy
from release.publishing.export.ostree import OstreeError, export, static_delta
from release.publishing.export.ostree.store import Store
from release.repository import add, promote, withdraw
from release.testkit import (
    HOUR,
    NOW,
    ONE,
    THREE,
    TWO,
    make_release,
    make_repository,
    pinned_root,
)
from services.lib.trust import Source, session
from tests.harness.programs import programs

LARGE = random.Random(1).randbytes(3000)


def tree(version):
    """Return (row of the file list, content) for the entries of a release."""
    plain = {"uid": 0, "gid": 0, "mode": "0644", "kind": "file"}
    directory = plain | {"kind": "dir", "mode": "0755"}
    label = {"user.label": b"bin\0".hex(), "user.a": "00"}
    entries = [
        *((directory | {"path": path}, None) for path in ("", "etc", "etc-old", "usr", "usr/bin")),
        (plain | {"path": "etc/os-release"}, f"VERSION={version}\n".encode()),
        (plain | {"path": "etc/empty"}, b""),
        (plain | {"path": "etc/grüße 'x'"}, b"text"),
        (plain | {"path": "etc/shadow", "mode": "0640", "gid": 42}, b"text"),
        (plain | {"path": "usr/bin/su", "mode": "4755", "xattrs": label}, b"su %d" % version.build),
        (plain | {"path": "usr/bin/large"}, LARGE + str(version).encode()),
        (plain | {"path": "usr/bin/same", "kind": "hard", "target": "usr/bin/large"}, None),
        (plain | {"path": "bin", "kind": "link", "mode": "0777", "target": f"v{version}"}, None),
    ]
    return [
        (row if data is None else row | {"sha256": hashlib.sha256(data).hexdigest()}, data)
        for row, data in entries
    ]


def slot(directory, entries):
    kinds = {"dir": tarfile.DIRTYPE, "link": tarfile.SYMTYPE, "hard": tarfile.LNKTYPE}
    with tarfile.open(directory / "root.tar", "w") as archive:
        for row, data in entries:
            member = tarfile.TarInfo(row["path"] or ".")
            member.type = kinds.get(row["kind"], tarfile.REGTYPE)
            member.mode, member.size = int(row["mode"], 8), len(data or b"")
            member.linkname = row.get("target", "")
            archive.addfile(member, io.BytesIO(data or b""))
    command = [programs("mkimage") / "mkfs.erofs", "--quiet", "--tar=f", "slot", "root.tar"]
    subprocess.run(command, cwd=directory, check=True)
    return (directory / "slot").read_bytes()


class Publisher:
    def __init__(self, directory):
        self.directory, self.repository, self.now = directory, make_repository(directory), NOW

    def publish(self, version, listed=None, arm64=None):
        files = {
            "strake.root.erofs": slot(self.directory, tree(version)),
            "strake.efi": b"kernel",
            "files.json": json.dumps([row for row, _ in tree(listed or version)]).encode(),
            "notes.md": f"# Title\n\n- Notes of {version}\n".encode(),
        }
        if arm64:  # the version whose files stand for those of arm64
            files["strake-arm64.root.erofs"] = slot(self.directory, tree(arm64))
            files["strake-arm64.efi"] = b"kernel for arm64"
            files["files-arm64.json"] = json.dumps([row for row, _ in tree(arm64)]).encode()
        self.now += HOUR
        release = make_release(self.directory, version, self.repository.keys, files)
        add(self.repository, release, "alpha", Policy(), self.now)

    def export(self, target):
        source = Source.at(str(self.repository.store.directory))
        root = pinned_root(self.repository.keys)
        with session(self.directory / "cache", root, source, self.now) as opened:
            return export(opened, opened.channel_names(), target, lambda _: None)


@pytest.fixture
def publisher(tmp_path, monkeypatch):
    monkeypatch.setattr(static_delta, "FALLBACK_SIZE", 2000)
    monkeypatch.setattr(static_delta, "PART_SIZE", 300)
    made = Publisher(tmp_path)
    made.publish(ONE)
    made.publish(TWO)
    return made


def ostree(repository, *args):
    command = [programs("ostree") / "ostree", f"--repo={repository}", *args]
    env = {"LC_ALL": "C.UTF-8", "GIO_USE_VFS": "local", "GIO_USE_PROXY_RESOLVER": "dummy"}
    done = subprocess.run(command, capture_output=True, text=True, env=env, timeout=60)
    assert done.returncode == 0, done.stderr
    return done.stdout


def contents(directory):
    files = (path for path in directory.rglob("*") if path.is_file())
    return {path.relative_to(directory): path.read_bytes() for path in files}


@contextmanager
def served(directory):
    requests = []

    class Handler(http.server.SimpleHTTPRequestHandler):
        def log_message(self, *_):
            requests.append(self.path)

    handler = functools.partial(Handler, directory=directory)
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}", requests
        finally:
            server.shutdown()


@pytest.mark.costly
def test_ostree_shows_history_differences_and_attributes(publisher, tmp_path):
    promote(publisher.repository, TWO, "alpha", "beta", publisher.now)
    made = publisher.export(target := tmp_path / "export")
    ostree(target, "fsck", "--verify-bindings")
    assert ostree(target, "refs").split() == ["alpha", "beta"]
    assert ostree(target, "rev-parse", "alpha^").strip() == made["alpha"][1].commit
    log = ostree(target, "log", "alpha")
    assert log.index("Version: 325.0.0") < log.index("- Notes of 325.0.0") < log.index("324.0.0")
    assert "2026-11-21 14:00:00 +0000" in log
    assert "324.0.0" not in ostree(target, "log", "beta")
    changed = ostree(target, "diff", "alpha^", "alpha").split()[1::2]
    assert changed == ["/bin", "/etc/os-release", "/usr/bin/large", "/usr/bin/same", "/usr/bin/su"]
    assert ostree(target, "ls", "alpha", "/etc/shadow").split()[:3] == ["-00640", "0", "42"]
    listing = ostree(target, "ls", "-X", "alpha", "/usr/bin/su")
    assert listing.startswith("-04755") and "(b'user.label', b'bin')" in listing
    assert made["beta"][0].commit in ostree(target, "summary", "--view")


@pytest.mark.costly
def test_ostree_pulls_over_http_and_updates_by_a_static_delta(publisher, tmp_path):
    publisher.export(target := tmp_path / "export")
    ostree(client := tmp_path / "client", "init", "--mode=bare-user")
    with served(target) as (url, requests):
        ostree(client, "remote", "add", "--no-gpg-verify", "origin", url)
        ostree(client, "pull", "origin", "alpha")
        publisher.publish(THREE)
        assert [each.new for each in publisher.export(target)["alpha"]] == [True, False, False]
        requests.clear()
        ostree(client, "pull", "--require-static-deltas", "origin", "alpha")
    assert len([path for path in requests if path.endswith(".filez")]) == 1  # the large file
    assert any(path.endswith("/1") for path in requests)  # a second part
    ostree(client, "fsck")
    ostree(client, "checkout", "--user-mode", "origin:alpha", out := tmp_path / "out")
    expected = {row["path"]: data for row, data in tree(THREE) if data is not None}
    expected["usr/bin/same"] = expected["usr/bin/large"]
    assert {str(path): data for path, data in contents(out).items()} == expected
    assert os.readlink(out / "bin") == "v326.0.0"


def test_an_export_in_steps_equals_one_from_nothing(publisher, tmp_path):
    publisher.export(tmp_path / "steps")
    publisher.publish(THREE)
    publisher.export(tmp_path / "steps")
    publisher.export(tmp_path / "once")
    assert contents(tmp_path / "steps") == contents(tmp_path / "once")


@pytest.mark.costly
def test_a_withdrawal_moves_the_ref_back_and_rewrites_no_commit(publisher, tmp_path):
    publisher.publish(THREE)
    target = tmp_path / "export"
    before = [each.commit for each in publisher.export(target)["alpha"]]
    for version, expected in ((TWO, before), (THREE, before[2:]), (ONE, [])):
        withdraw(publisher.repository, version, "broken", publisher.now)
        assert [each.commit for each in publisher.export(target)["alpha"]] == expected
        ostree(target, "fsck")
    assert ostree(target, "refs") == ""


def test_a_failed_export_leaves_the_earlier_one_whole(publisher, tmp_path):
    publisher.export(target := tmp_path / "export")
    before = contents(target)
    publisher.publish(THREE, listed=ONE)
    with pytest.raises(OstreeError, match="does not match the release's file list"):
        publisher.export(target)
    assert contents(target) == before


@pytest.mark.costly
def test_foreign_directories_and_commits_are_refused(publisher, tmp_path):
    (target := tmp_path / "documents").mkdir()
    (target / "letter").write_text("text")
    with pytest.raises(OstreeError, match="it contains letter"):
        publisher.export(target)
    ostree(tmp_path / "bare", "init", "--mode=bare-user")
    with pytest.raises(OstreeError, match="archive mode"):
        publisher.export(tmp_path / "bare")
    ostree(other := tmp_path / "other", "init", "--mode=archive")
    ostree(other, "commit", "--no-xattrs", "--branch=alpha", target)
    with pytest.raises(OstreeError, match="commits of another program"):
        publisher.export(other)
    with Store.opened(tmp_path / "busy"), pytest.raises(OstreeError, match="another export"):
        publisher.export(tmp_path / "busy")


@pytest.mark.costly
@pytest.mark.parametrize(
    "pattern", ["objects/*/*.filez", "objects/*/*.dir*", "deltas/*/*/[0-9]", "**/su*"]
)
def test_exporting_again_repairs_lost_and_damaged_files(publisher, tmp_path, pattern):
    publisher.export(target := tmp_path / "export")
    whole, chance = contents(target), random.Random(pattern)
    for damage in (None, b"", "cut", "flip"):
        paths = sorted(target.glob(pattern))
        for path in chance.sample(paths, (len(paths) + 1) // 2):
            data = bytearray(path.read_bytes())
            path.unlink()
            data[len(data) // 2] ^= 0xFF
            if damage is not None:
                path.write_bytes({"cut": data[:-1], "flip": data}.get(damage, damage))
        publisher.export(target)
        assert contents(target) == whole, damage
    ostree(target, "fsck")


@pytest.mark.costly
def test_damage_in_a_withdrawn_release_is_removed_or_reported(publisher, tmp_path):
    def lose_a_file_of(version):
        checksum = ostree(target, "ls", "-C", commits[str(version)], "/etc/os-release").split()[4]
        (target / "objects" / checksum[:2] / f"{checksum[2:]}.filez").unlink()

    publisher.publish(THREE)
    target = tmp_path / "export"
    commits = {each.version: each.commit for each in publisher.export(target)["alpha"]}
    withdraw(publisher.repository, THREE, "broken", publisher.now)
    lose_a_file_of(THREE)
    publisher.export(target)
    ostree(target, "fsck")
    withdraw(publisher.repository, ONE, "broken", publisher.now)
    lose_a_file_of(ONE)
    with pytest.raises(OstreeError, match=f"is missing, and .* no longer has its release {ONE}"):
        publisher.export(target)


@pytest.mark.costly
def test_content_checksums_do_not_depend_on_withdrawals(publisher, tmp_path):
    publisher.publish(THREE)
    publisher.export(tmp_path / "kept")
    withdraw(publisher.repository, TWO, "broken", publisher.now)
    kept, fresh = (publisher.export(tmp_path / name)["alpha"] for name in ("kept", "fresh"))
    assert [each.withdrawn for each in kept] == [False, True, False]
    assert [each.content for each in kept if not each.withdrawn] == [each.content for each in fresh]
    assert f"ContentChecksum:  {fresh[0].content}" in ostree(tmp_path / "kept", "show", "alpha")


def test_each_architecture_has_refs_of_its_own(publisher, tmp_path):
    publisher.publish(THREE, arm64=ONE)
    found = publisher.export(tmp_path / "ostree")
    assert [ref for ref, commits in found.items() if commits] == ["alpha", "arm64/alpha"]
    assert [each.version for each in found["alpha"]] == [str(THREE), str(TWO), str(ONE)]
    assert [each.version for each in found["arm64/alpha"]] == [str(THREE)]
    assert found["arm64/alpha"][0].content == found["alpha"][2].content
    again = publisher.export(tmp_path / "ostree")
    assert not any(each.new for commits in again.values() for each in commits)
    withdraw(publisher.repository, THREE, "broken", publisher.now)
    assert publisher.export(tmp_path / "ostree")["arm64/alpha"] == []
    assert not (tmp_path / "ostree/refs/heads/arm64/alpha").exists()
