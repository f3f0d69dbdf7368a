"""Tests of product repositories, using a small fake base."""

import shutil
import subprocess
from pathlib import Path

import pytest

from release.branding.product import (
    Base,
    BaseCache,
    MergedTree,
    ProductError,
    create_product,
    load,
    set_base,
)
from release.contents.wheel.archive import pack
from release.contents.wheel.tree import sdist, source_archive, unpack
from release.source_tree.git import WorkTree
from release.workflows.cut.testkit import FakeTree, make_tree
from services.lib.errors import StrakeError

VERSION = "release/version.toml"


@pytest.fixture
def base(tmp_path: Path) -> FakeTree:
    return make_tree(tmp_path / "base")


def product(tmp_path: Path, base: FakeTree) -> Path:
    bases, sources = BaseCache.in_cache(tmp_path / "cache"), str(base.root)
    create_product(
        tmp_path / "acme", bases, bases.from_git(sources, "HEAD"), sources, title="Acme OS"
    )
    return tmp_path / "acme"


def synced(root: Path, tmp_path: Path, base: FakeTree, cache: str = "cache") -> MergedTree:
    layout = MergedTree.of(root, tmp_path / cache)
    layout.sync(base.root)
    return layout


def git(root: Path, *words: str) -> str:
    return subprocess.run(
        ["git", "-C", root, *words], check=True, capture_output=True, text=True
    ).stdout.strip()


def commit(root: Path, name: str, text: str, message: str) -> None:
    (root / name).parent.mkdir(parents=True, exist_ok=True)
    (root / name).write_text(text)
    WorkTree(root).commit(message, Path(name))


def test_merged_tree_is_the_base_plus_the_product(tmp_path: Path, base: FakeTree) -> None:
    root = product(tmp_path, base)
    layout = synced(root, tmp_path, base)
    whole = layout.merged
    assert whole.uncommitted() == ()
    changed = git(whole.root, "diff", "--name-only", base.git("rev-parse", "HEAD"), "HEAD")
    assert changed
    assert all(name.startswith("os/brands/acme/") for name in changed.splitlines())
    assert (whole.root / "os/brands/acme/brand.toml").read_text() == (
        root / "brand.toml"
    ).read_text()
    assert "Create Acme OS" in git(whole.root, "log", "--format=%s")
    assert base.git("rev-parse", "HEAD") in git(whole.root, "log", "--format=%H")


def test_merged_commits_are_reproducible(tmp_path: Path, base: FakeTree) -> None:
    root = product(tmp_path, base)
    commit(root, "overlay/etc/motd", "hello\n", "Say hello")
    git(tmp_path, "clone", "-q", str(root), "copy")
    one = synced(root, tmp_path, base)
    other = synced(tmp_path / "copy", tmp_path, base, "other")
    assert one.merged.root != other.merged.root
    assert one.merged.head() == other.merged.head()


def test_commits_and_file_changes_are_synced_back(tmp_path: Path, base: FakeTree) -> None:
    root = product(tmp_path, base)
    layout = synced(root, tmp_path, base)
    merged = layout.merged.root
    text = (merged / VERSION).read_text().replace("patch = 0", "patch = 7")
    commit(merged, VERSION, text, "Cut it")
    commit(merged, "os/brands/acme/keys/secure-boot.json", "{}\n", "Sign it")
    (merged / "dist/os.brands.acme").mkdir()
    (merged / "dist/os.brands.acme/image").write_text("built")
    (merged / "os/brands/acme/trust/new.json").write_text("{}")
    (merged / "os/brands/acme/logo.svg").unlink()
    end = layout.merged.head()
    layout.sync_back()
    assert git(root, "log", "--format=%s").splitlines() == ["Sign it", "Cut it", "Create Acme OS"]
    assert "patch = 7" in (root / "version.toml").read_text()
    assert git(root, "status", "--porcelain").splitlines() == ["D logo.svg", "?? trust/new.json"]
    assert (root / "dist/os.brands.acme/image").read_text() == "built"
    assert (merged / "dist/repository-acme").resolve() == root / "dist/repository"
    assert synced(root, tmp_path, base).merged.head() == end


def test_a_command_may_not_change_the_base(tmp_path: Path, base: FakeTree) -> None:
    layout = synced(product(tmp_path, base), tmp_path, base)
    commit(layout.merged.root, "other", "text", "Change the base")
    with pytest.raises(ProductError, match="changes files of the base"):
        layout.sync_back()


def test_conflicting_change_keeps_the_products_version(tmp_path: Path, base: FakeTree) -> None:
    root = product(tmp_path, base)
    layout = synced(root, tmp_path, base)
    (layout.merged.root / "os/brands/acme/BUILD").write_text("# theirs, longer\n")
    (root / "BUILD").write_text("# ours\n")
    with pytest.raises(ProductError, match="BUILD was changed both in the product and"):
        layout.sync_back()
    assert (root / "BUILD").read_text() == "# ours\n"


def test_concurrent_commands(tmp_path: Path, base: FakeTree) -> None:
    root = product(tmp_path, base)
    long = synced(root, tmp_path, base)
    commit(root, "overlay/etc/motd", "hello\n", "Say hello")
    (root / "logo.svg").write_text("mine")
    short = synced(root, tmp_path, base)
    (short.merged.root / "os/brands/acme/trust/new.json").write_text("{}")
    (root / "logo.svg").write_text("mine again")
    short.sync_back()
    long.sync_back()
    assert git(root, "log", "--format=%s").splitlines() == ["Say hello", "Create Acme OS"]
    assert git(root, "status", "--porcelain").splitlines() == ["M logo.svg", "?? trust/new.json"]
    assert (root / "logo.svg").read_text() == "mine again"


def test_next_command_syncs_back_changes_of_a_killed_command(
    tmp_path: Path, base: FakeTree
) -> None:
    root = product(tmp_path, base)
    merged = synced(root, tmp_path, base).merged.root
    commit(merged, "os/brands/acme/keys/secure-boot.json", "{}\n", "Sign it")
    synced(root, tmp_path, base)
    assert git(root, "log", "--format=%s").splitlines() == ["Sign it", "Create Acme OS"]


def test_base_change_must_be_committed(tmp_path: Path, base: FakeTree) -> None:
    root = product(tmp_path, base)
    commit(base.root, "other", "text", "Go on")
    set_base(root, Base("324.0.0", base.git("rev-parse", "HEAD").strip()))
    with pytest.raises(ProductError, match="uncommitted change of the base"):
        synced(root, tmp_path, base)


def test_uncommitted_changes_are_synced_and_private_keys_are_not_copied(
    tmp_path: Path, base: FakeTree
) -> None:
    root = product(tmp_path, base)
    synced(root, tmp_path, base)
    (root / "overlay/new").write_text("new")
    (root / "logo.svg").unlink()
    (root / "trust/private/key.pem").write_text("secret")
    layout = synced(root, tmp_path, base)
    brand = layout.merged.root / "os/brands/acme"
    assert (brand / "overlay/new").read_text() == "new"
    assert not (brand / "logo.svg").exists()
    assert (brand / "trust/private").is_symlink()
    assert (brand / "trust/private/key.pem").read_text() == "secret"
    assert set(layout.merged.uncommitted()) == {
        "os/brands/acme/overlay/new",
        "os/brands/acme/logo.svg",
    }


def test_base_update_changes_one_line_and_merges_the_history(
    tmp_path: Path, base: FakeTree
) -> None:
    root = product(tmp_path, base)
    synced(root, tmp_path, base)
    text = (base.root / VERSION).read_text().replace("patch = 0", "patch = 9")
    commit(base.root, VERSION, text, "Cut the next")
    found = BaseCache.in_cache(tmp_path).from_git(str(base.root))
    assert found.version.endswith(".9")
    assert found.commit == base.git("rev-parse", "HEAD").strip()
    set_base(root, found)
    assert len(git(root, "diff", "--numstat").split("\t")) == 3
    assert git(root, "diff", "--numstat").startswith("1\t1\t")
    WorkTree(root).commit("Change the base", Path("strake.toml"))
    subjects = git(synced(root, tmp_path, base).merged.root, "log", "--format=%s")
    assert {"Cut the next", "Change the base", "Create Acme OS"} <= set(subjects.splitlines())


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "name is missing"),
        ('name = "Acme"\nsources = "x"\nbase = "1.0.0 ab"', "lowercase letters and digits"),
        ('name = "acme"\nsources = "x"\nbase = "1.0.0 ab"', "expected a version and a commit"),
        ('name = "acme"\nsources = "x"\nbase = "1.0.0 ' + "a" * 40 + '"\nbrand = 1', "unknown key"),
    ],
    ids=["empty", "a name in capitals", "half a commit", "a key too many"],
)
def test_invalid_settings_are_reported(tmp_path: Path, text: str, message: str) -> None:
    (tmp_path / "strake.toml").write_text(text)
    with pytest.raises(ProductError) as caught:
        load(tmp_path)
    assert message in caught.value.render()


def test_changing_the_base_preserves_crlf_and_comments(tmp_path: Path) -> None:
    lines = ['name = "acme"', 'sources = "x"', f"base = '1.0.0 {'a' * 40}'", "# mine", ""]
    (tmp_path / "strake.toml").write_bytes("\r\n".join(lines).encode("utf-8-sig"))
    set_base(tmp_path, Base("2.0.0", "b" * 40))
    assert load(tmp_path).base == Base("2.0.0", "b" * 40)
    assert (tmp_path / "strake.toml").read_bytes().endswith(b'"\r\n# mine\r\n')


def test_the_base_is_read_only(tmp_path: Path, base: FakeTree) -> None:
    whole = synced(product(tmp_path, base), tmp_path, base).merged
    writable = {name for name in whole.files() if (whole.root / name).stat().st_mode & 0o222}
    assert {name for name in writable if not name.startswith("os/brands/acme/")} == {VERSION}


def test_a_deleted_directory_leaves_the_merged_tree(tmp_path: Path, base: FakeTree) -> None:
    root = product(tmp_path, base)
    (root / "extensions/cam/overlay").mkdir(parents=True)
    (root / "extensions/cam/overlay/.gitkeep").touch()
    copy = synced(root, tmp_path, base).merged.root / "os/brands/acme/extensions"
    assert copy.is_dir()
    shutil.rmtree(root / "extensions")
    synced(root, tmp_path, base)
    assert not copy.exists()


def test_partly_cleared_cache_deletes_no_product_file(tmp_path: Path, base: FakeTree) -> None:
    root = product(tmp_path, base)
    shutil.rmtree(synced(root, tmp_path, base).merged.root / "os")
    assert synced(root, tmp_path, base).merged.uncommitted() == ()
    assert WorkTree(root).uncommitted() == ()


@pytest.mark.costly
def test_a_commit_during_a_command_is_merged_as_the_hint_says(
    tmp_path: Path, base: FakeTree
) -> None:
    root = product(tmp_path, base)
    layout = synced(root, tmp_path, base)
    commit(layout.merged.root, "os/brands/acme/keys/secure-boot.json", "{}\n", "Sign it")
    commit(root, "overlay/etc/motd", "hello\n", "Say hello")
    with pytest.raises(ProductError, match="moved while the command was running") as caught:
        layout.sync_back()
    FakeTree(root).git(*caught.value.hint.partition(": git ")[2].split())
    subjects = git(synced(root, tmp_path, base).merged.root, "log", "--format=%s")
    assert {"Sign it", "Say hello"} <= set(subjects.splitlines())


def test_all_package_formats_give_the_same_base(tmp_path: Path, base: FakeTree) -> None:
    wheel = pack("strake", "1", "py3-none-any", {"strake/tree.tar": source_archive(base.root)}, {})
    (tmp_path / "a.whl").write_bytes(wheel.data)
    (tmp_path / "a.tar.gz").write_bytes(sdist(base.root, "strake-1", ""))
    unpack(source_archive(base.root), tmp_path / "a")
    bases = BaseCache.in_cache(tmp_path)
    (found,) = {bases.from_package(tmp_path / name) for name in ("a", "a.whl", "a.tar.gz")}
    assert bases.git.read_object("commit", found.commit).decode() == (
        f"tree {WorkTree(base.root).tree_id()}\n"
        "author Base <> 315532800 +0000\ncommitter Base <> 315532800 +0000\n\n"
        "Take another release of the base\n"
    )


@pytest.mark.parametrize("name", ["a.whl", "a.tar.gz"])
def test_a_damaged_package(name: str, tmp_path: Path) -> None:
    (tmp_path / name).write_text("<html>404</html>")
    with pytest.raises(StrakeError, match="is corrupt or is not a strake package"):
        BaseCache.in_cache(tmp_path).from_package(tmp_path / name)


def test_packaged_base_is_cloned_with_the_product(tmp_path: Path, base: FakeTree) -> None:
    bases, root = BaseCache.in_cache(tmp_path), tmp_path / "acme"
    create_product(root, bases, bases.from_package(base.root))
    git(tmp_path, "clone", "-q", f"file://{root}", "whole")
    git(tmp_path, "clone", "-q", "--no-tags", f"file://{root}", "untagged")
    first = synced(tmp_path / "untagged", tmp_path, base).merged.head()
    commit(base.root, "other", "text", "Go on")
    assert synced(tmp_path / "whole", tmp_path, base).merged.head() == first
    with pytest.raises(ProductError, match="is not in this clone"):
        synced(tmp_path / "untagged", tmp_path, base, "other")
