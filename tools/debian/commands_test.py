from __future__ import annotations

import shutil
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path

import pytest

from tests.harness.programs import programs
from tools.debian import changeover, commands, fetch, testkit
from tools.debian import lock as locks
from tools.debian.errors import DebianError, LockError, MirrorError, ResolveError, SignatureError
from tools.debian.lock import Lock

WANTED = """
[[suite]]
name = "stable"
archive = "debian"
[sets.image]
[sets.image.packages]
tool = ""
[sets.image.omit]
debconf = "asks questions"
[sets.docker]
on = "image"
[sets.docker.packages]
engine = ""
[sets.vm.packages]
tool = ""
"""


@pytest.fixture(autouse=True)
def _no_backoff(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fetch, "BACKOFF_S", 0)


@pytest.fixture(autouse=True)
def _a_host_with_apt(monkeypatch: pytest.MonkeyPatch) -> None:
    """Put apt on PATH, because the first lock is resolved with the host's apt."""
    monkeypatch.setenv("PATH", str(programs("resolve")))


@pytest.fixture(scope="module")
def key(tmp_path_factory: pytest.TempPathFactory) -> Iterator[testkit.Key]:
    with testkit.signing_key(tmp_path_factory.mktemp("key")) as made:
        yield made


@dataclass(frozen=True, slots=True)
class Workspace:
    """A repository, a store, an archive and the key it is signed with."""

    root: Path
    store: Path
    archive: testkit.Archive
    key: testkit.Key

    @property
    def env(self) -> dict[str, str]:
        return {"STRAKE_DEBIAN_MIRROR": str(self.archive.root), "HOME": "/nonexistent"}

    def lock(self) -> Lock:
        return commands.lock(self.root, self.store, env=self.env, now=testkit.NOW).lock

    def write_package_list(self, text: str) -> None:
        commands.package_list_path(self.root).write_text(text)


@pytest.fixture
def workspace(tmp_path: Path, key: testkit.Key) -> Workspace:
    keys = tmp_path / "repository" / "os" / "packages" / "keys"
    keys.mkdir(parents=True)
    shutil.copy(key.public, keys / "test.asc")
    archive = testkit.Archive(tmp_path / "archive")
    archive.add("tool", depends="libtool (>= 1), debconf", recommends="extra")
    archive.add("libtool", version="0.9")
    archive.add("libtool", version="1.0~rc1-1")
    archive.add("libtool", version="1.10-1")
    archive.add("libtool", version="1.9-1")
    archive.add("debconf", depends="perl")
    archive.add("perl")
    archive.add("extra")
    archive.add("engine", depends="libtool, perl")
    archive.publish(key)
    made = Workspace(tmp_path / "repository", tmp_path / "store", archive, key)
    made.write_package_list(WANTED)
    return made


def test_locks_what_apt_would_install(workspace: Workspace) -> None:
    lock = workspace.lock()
    assert [(item.name, item.version, item.sets) for item in lock.packages] == [
        ("debconf", "1", ("vm",)),
        ("engine", "1", ("docker",)),
        ("libtool", "1.10-1", ("image", "vm")),
        ("perl", "1", ("docker", "vm")),
        ("tool", "1", ("image", "vm")),
    ]
    assert lock.epoch == int(workspace.archive.date.timestamp())


def test_a_suite_may_have_no_wanted_package(workspace: Workspace) -> None:
    updates = testkit.Archive(workspace.archive.root, "updates")
    updates.add("unrelated")
    updates.publish(workspace.key)
    workspace.write_package_list(f'{WANTED}[[suite]]\nname = "updates"\narchive = "debian"\n')
    assert len(workspace.lock().packages) == 5


def test_the_lock_is_written_names_no_host_and_is_stable(workspace: Workspace) -> None:
    first = workspace.lock()
    text = commands.lock_path(workspace.root).read_text()
    assert locks.load(commands.lock_path(workspace.root)) == first
    assert "://" not in text
    assert str(workspace.archive.root) not in text
    workspace.lock()
    assert commands.lock_path(workspace.root).read_text() == text


def test_locked_packages_can_be_fetched(workspace: Workspace) -> None:
    lock = workspace.lock()
    assert fetch.ensure(lock.packages, workspace.store, env=workspace.env).keys() == {
        package.name for package in lock.packages
    }


def test_reports_changes(workspace: Workspace) -> None:
    workspace.lock()
    workspace.archive.add("libtool", version="1.11-1")
    workspace.archive.publish(workspace.key)
    done = commands.lock(workspace.root, workspace.store, env=workspace.env, now=testkit.NOW)
    assert [str(change) for change in done.changes] == ["libtool 1.10-1 -> 1.11-1"]


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("engine", "motor", "set docker: there is no package motor in the suites"),
        ("debconf", "broken", "set image: there is no package broken"),
        ("tool", "unmet", "set image cannot be installed: unmet : Depends: nothing"),
    ],
)
def test_unsatisfiable_package_lists(
    old: str, new: str, message: str, workspace: Workspace
) -> None:
    workspace.archive.add("unmet", depends="nothing")
    workspace.archive.publish(workspace.key)
    workspace.write_package_list(WANTED.replace(old, new))
    with pytest.raises(ResolveError, match=message) as caught:
        workspace.lock()
    assert "\n" not in caught.value.message
    assert "packages.toml" in caught.value.hint


def _unsigned(workspace: Workspace) -> None:
    workspace.archive.inrelease_path.write_text(workspace.archive.release(b""))


def _changed_release(workspace: Workspace) -> None:
    path = workspace.archive.inrelease_path
    path.write_bytes(path.read_bytes().replace(b"Origin: Test", b"Origin: Evil"))


def _changed_index(workspace: Workspace) -> None:
    path = workspace.archive.index_path
    data = bytearray(path.read_bytes())
    data[-1] ^= 1
    path.write_bytes(data)


def _expired(workspace: Workspace) -> None:
    workspace.archive.date = testkit.NOW - timedelta(days=8)
    workspace.archive.publish(workspace.key)


def _other_suite(workspace: Workspace) -> None:
    workspace.archive.suite = "testing"
    workspace.archive.publish(workspace.key)
    shutil.copytree(
        workspace.archive.inrelease_path.parent,
        workspace.archive.inrelease_path.parent.with_name("stable"),
        dirs_exist_ok=True,
    )


@pytest.mark.parametrize(
    ("tamper", "message"),
    [
        (_unsigned, "stable/InRelease"),
        (_changed_release, "stable/InRelease: the signature does not match the content"),
        (_changed_index, "Packages.xz is not the file that was signed: expected sha256 .* found"),
        (_expired, "stable: release file expired on"),
        (_other_suite, "stable: the mirror returned the release file of testing"),
    ],
)
def test_rejects_a_tampered_archive(tamper: object, message: str, workspace: Workspace) -> None:
    assert callable(tamper)
    tamper(workspace)
    with pytest.raises(SignatureError, match=message):
        workspace.lock()
    assert not commands.lock_path(workspace.root).exists()


def test_locking_requires_archive_keys(workspace: Workspace) -> None:
    for path in commands.key_paths(commands.package_list_path(workspace.root)):
        path.unlink()
    with pytest.raises(LockError, match="no archive key"):
        workspace.lock()


def test_a_missing_mirror(workspace: Workspace) -> None:
    shutil.rmtree(workspace.archive.root)
    with pytest.raises(MirrorError) as caught:
        workspace.lock()
    assert "STRAKE_DEBIAN_MIRROR" in caught.value.hint


def test_check_passes_if_all_packages_are_available(workspace: Workspace) -> None:
    workspace.lock()
    checked = commands.check(workspace.root, workspace.store, env=workspace.env)
    assert (checked.total, checked.exit_code, checked.lines()) == (5, 0, [])


def test_check_reports_missing_packages_and_stale_sets(workspace: Workspace) -> None:
    lock = workspace.lock()
    workspace.write_package_list(WANTED.replace('engine = ""', 'engine = ""\nperl = ""'))
    perl = next(item for item in lock.packages if item.name == "perl")
    (workspace.archive.root / perl.pool).unlink()
    checked = commands.check(workspace.root, workspace.store, env=workspace.env)
    assert checked.exit_code == 1
    assert checked.lines() == [
        "missing from the mirror: perl 1",
        "set docker was edited after it was locked",
    ]


def test_a_snapshot_need_not_stay_on_debians_mirror(workspace: Workspace) -> None:
    for package in workspace.lock().packages:
        (workspace.archive.root / package.pool).unlink()
    workspace.write_package_list(f"snapshot = {testkit.NOW.date()}\n{WANTED}")
    assert commands.check(workspace.root, workspace.store, env=workspace.env).exit_code == 0


def test_check_needs_a_lock(workspace: Workspace) -> None:
    with pytest.raises(DebianError, match="cannot read"):
        commands.check(workspace.root, workspace.store, env=workspace.env)


def test_sync_then_check_against_the_copy(workspace: Workspace, tmp_path: Path) -> None:
    workspace.lock()
    done = commands.sync(workspace.root, workspace.store, tmp_path / "mirror", env=workspace.env)
    assert str(done).startswith("5 packages")
    shutil.rmtree(workspace.archive.root)
    offline = {"STRAKE_MIRROR": str(tmp_path / "mirror")}
    assert commands.check(workspace.root, workspace.store, env=offline).exit_code == 0


def test_locks_of_other_releases_are_also_synced_and_checked(
    workspace: Workspace, tmp_path: Path
) -> None:
    other = workspace.root / "3rdparty/debian/old.toml"
    shutil.copytree(workspace.root / "os/packages/keys", other.with_name("keys"))
    other.write_text(WANTED.replace('tool = ""', 'extra = ""'))
    ours = workspace.lock()
    locked = commands.lock(
        workspace.root, workspace.store, package_list=other, env=workspace.env, now=testkit.NOW
    ).lock
    assert locks.load(other.with_suffix(".lock")) == locked
    assert locks.load(commands.lock_path(workspace.root)) == ours
    names = {item.name for item in (*ours.packages, *locked.packages)}
    assert "extra" in names
    done = commands.sync(workspace.root, workspace.store, tmp_path / "mirror", env=workspace.env)
    assert done.total == len(names)
    shutil.rmtree(workspace.archive.root)
    offline = {"STRAKE_MIRROR": str(tmp_path / "mirror")}
    assert commands.check(workspace.root, workspace.store, env=offline).total == len(names)
    assert fetch.ensure(locked.packages, tmp_path / "store", env=offline)


def test_an_unknown_lock_name(workspace: Workspace) -> None:
    with pytest.raises(LockError, match="there is no lock 'sid'") as caught:
        commands.package_list_paths(workspace.root, ["sid"])
    assert caught.value.hint == "known: packages"


def lock_with(workspace: Workspace, name: str) -> commands.LockResult:
    """Let Debian replace libtool, then add a package to the set vm and keep the versions."""
    archive = workspace.archive
    archive.stanzas = [stanza for stanza in archive.stanzas if stanza["Package"] != "libtool"]
    archive.add("libtool", version="2")
    archive.add("modest", depends="libtool, extra")
    archive.add("demanding", depends="libtool (>= 2)")
    archive.date += timedelta(hours=1)
    archive.publish(workspace.key)
    workspace.write_package_list(f'{WANTED}{name} = ""\n')
    assert not commands.is_locked(commands.package_list_path(workspace.root))
    return commands.lock(
        workspace.root, workspace.store, env=workspace.env, now=testkit.NOW, keep_versions=True
    )


def test_a_package_is_added_and_the_others_keep_their_versions(workspace: Workspace) -> None:
    before = workspace.lock()
    done = lock_with(workspace, "modest")
    assert list(map(str, done.changes)) == ["extra 1 (new)", "modest 1 (new)"]
    assert done.lock.subset("image") == before.subset("image")
    assert done.lock.dates["image"] == before.dates["image"]
    assert commands.is_locked(commands.package_list_path(workspace.root))


@pytest.mark.parametrize(
    ("name", "message"),
    [
        ("demanding", r"^with the locked versions, .*libtool \(>= 2\)"),
        ("typo", "^set vm: there is"),
    ],
)
def test_a_package_that_cannot_be_added_changes_nothing(workspace, name, message) -> None:
    before = workspace.lock()
    with pytest.raises(ResolveError, match=message):
        lock_with(workspace, name)
    assert locks.load(commands.lock_path(workspace.root)) == before


TWO_RELEASES = """
debian = "stable"  # chosen
[sets.image.packages]
tool = ""
[[only.stable.suite]]
name = "stable"
archive = "debian"
[only.testing]
snapshot = DAY
[[only.testing.suite]]
name = "testing"
archive = "debian"
[only.testing.sets.image.packages]
helper = ""
"""


def add_expired_testing(workspace: Workspace, days_later: int = 0) -> Path:
    testing = testkit.Archive(workspace.archive.root, "testing")
    testing.date, testing.valid_for = testkit.NOW - timedelta(days=60), timedelta(days=7)
    testing.add("tool", version="2")
    testing.add("helper")
    testing.publish(workspace.key)
    day = testing.date.date() + timedelta(days=days_later)
    workspace.write_package_list(TWO_RELEASES.replace("DAY", str(day)))
    workspace.lock()
    return commands.package_list_path(workspace.root)


def files_below(directory: Path) -> dict[Path, bytes | bool]:
    return {path: path.is_dir() or path.read_bytes() for path in directory.rglob("*")}


def change_over(workspace: Workspace, codename: str) -> dict[str, str]:
    with changeover.changed_to(commands.package_list_path(workspace.root), codename):
        arguments = {"env": workspace.env, "now": testkit.NOW, "keep_versions": True}
        locked = commands.lock(workspace.root, workspace.store, **arguments).lock
    return {package.name: package.version for package in locked.packages}


def test_each_release_of_debian_keeps_its_own_lock(workspace: Workspace) -> None:
    add_expired_testing(workspace)
    assert change_over(workspace, "testing") == {"helper": "1", "tool": "2"}
    on_testing = files_below(workspace.root)
    assert change_over(workspace, "stable")["tool"] == "1"
    assert (workspace.root / "os/packages/testing/packages.lock").exists()
    change_over(workspace, "testing")
    assert files_below(workspace.root) == on_testing


@pytest.mark.parametrize("days_later", [-1, 8])
def test_a_snapshot_accepts_only_the_archive_of_its_day(workspace, days_later) -> None:
    add_expired_testing(workspace, days_later)
    before = files_below(workspace.root)
    with pytest.raises(SignatureError, match="wants the archive of"):
        change_over(workspace, "testing")
    with pytest.raises(LockError, match="no data for Debian sid"):
        change_over(workspace, "sid")
    assert files_below(workspace.root) == before


def test_without_a_snapshot_an_expired_index_is_refused(workspace: Workspace) -> None:
    path = add_expired_testing(workspace)
    path.write_text(path.read_text().replace("snapshot =", "# snapshot ="))
    with pytest.raises(SignatureError, match="expired"):
        change_over(workspace, "testing")
