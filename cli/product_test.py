"""Products from the command line, over a small base."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from cli import product
from cli.build import own_target
from cli.places import LAID_OUT, in_users_terms
from cli.testkit import call, small_tree, without_work
from release.cut.testkit import FakeTree
from release.git import WorkTree

VERSION = "release/version.toml"


@pytest.fixture
def base(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeTree:
    return small_tree(tmp_path, monkeypatch)


@pytest.fixture
def acme(tmp_path: Path, base: FakeTree, monkeypatch: pytest.MonkeyPatch) -> Path:
    root = tmp_path / "acme"
    done = call("new", str(root), "--title", "Acme OS")
    assert done.exit_code == 0, (done.output, done.exception)
    assert "./strake cut alpha" in done.stdout
    monkeypatch.setenv("STRAKE_CALLER_DIR", str(root / "overlay"))
    return root


def test_a_directory_with_something_in_it_is_left_alone(tmp_path: Path, base: FakeTree) -> None:
    (tmp_path / "acme").mkdir()
    (tmp_path / "acme/notes").write_text("mine")
    done = call("new", str(tmp_path / "acme"))
    assert "is there already" in str(done.exception)
    assert [path.name for path in (tmp_path / "acme").iterdir()] == ["notes"]


def test_a_brand_moves_out(tmp_path: Path, base: FakeTree) -> None:
    assert call("brand", "new", "acme", "--title", "Old Acme").exit_code == 0
    done = call("new", str(tmp_path / "moved"), "--from", "acme")
    assert "Old Acme is in" in done.stdout, done.exception
    assert 'name = "acme"' in (tmp_path / "moved/strake.toml").read_text()


def test_a_newer_base_is_found_tried_and_committed(
    acme: Path, base: FakeTree, monkeypatch: pytest.MonkeyPatch
) -> None:
    tried: list[list[str]] = []

    def hand_over(root: Path, words: list[str]) -> int:
        tried.append(words)
        return len(tried) - 1

    monkeypatch.setattr(product, "hand_over", hand_over)
    assert "324.0.0 is the newest" in call("base", "update").stdout
    text = (base.root / VERSION).read_text()
    for number in (1, 2):
        base.write(VERSION, text.replace("patch = 0", f"patch = {number}"))
        base.git("commit", "-qam", f"Cut 324.0.{number}")
    brand = acme / "brand.toml"
    brand.write_text(brand.read_text().replace("packages = []", 'packages = ["tmux"]'))

    assert "324.0.1 now, after 324.0.0" in call("base", "update", "324.0.1").stdout
    assert "acme is made on 324.0.1" in call("base", "show").stdout
    assert "does not fit the base 324.0.2 yet" in str(call("base", "update").exception)
    assert tried == [["brand", "lock", "acme"]] * 2
    assert "has no release 9.9.9" in str(call("base", "update", "9.9.9").exception)


def test_a_brand_moves_out_by_its_directory(tmp_path: Path, base: FakeTree) -> None:
    assert call("brand", "new", "acme").exit_code == 0
    done = call("new", "--from", "os/brands/acme/")
    assert "git rm -r os/brands/acme" in done.stdout, done.exception
    assert (tmp_path / "acme/strake.toml").is_file()
    assert "no brand in" in str(call("new", "--from", "os/brands/none").exception)


def test_a_product_follows_the_installed_package(
    tmp_path: Path, base: FakeTree, monkeypatch: pytest.MonkeyPatch
) -> None:
    shutil.rmtree(base.root / ".git")
    assert "git push --tags" in call("new", "../acme").stdout
    monkeypatch.setenv("STRAKE_CALLER_DIR", str(tmp_path / "acme"))
    assert "install a newer strake" in call("base", "update").stdout
    base.write(VERSION, (base.root / VERSION).read_text().replace("patch = 0", "patch = 1"))
    assert "names no sources" in str(call("base", "update", "9.9.9").exception)
    assert "324.0.1 now, after 324.0.0" in call("base", "update").stdout
    assert len(FakeTree(tmp_path / "acme").git("tag").split()) == 2
    assert WorkTree(tmp_path / "acme").uncommitted() == ()


@pytest.fixture
def laid_out(base: FakeTree, monkeypatch: pytest.MonkeyPatch) -> FakeTree:
    """The tree as commands see it that run for a product in /srv/acme."""
    assert call("brand", "new", "acme").exit_code == 0
    base.name = "acme"
    base.git("add", "-A")
    base.git("commit", "-qm", "Add Acme")
    monkeypatch.setenv(LAID_OUT, "/srv/acme")
    monkeypatch.setenv("STRAKE_BRAND", "acme")
    return base


def test_targets_are_the_products_own(laid_out: FakeTree) -> None:
    right = {
        "os/image:strake": "os/brands/acme:image",
        "os/rootfs:tree": "os/brands/acme:tree",
        "os/image/formats:iso": "os/brands/acme:iso",
        "os/kernel:kernel": "os/kernel:kernel",
    }
    assert {address: own_target(address) for address in right} == right


def test_nobody_is_sent_into_the_cache(laid_out: FakeTree, monkeypatch: pytest.MonkeyPatch) -> None:
    without_work(monkeypatch)
    assert call("cut", "alpha").exception is None
    assert " /srv/acme/strake refresh " in call("refresh", "--daily", "cron").stdout
    assert "packages of Acme are locked" in call("lock").stdout
    assert "git add /srv/acme &&" in call("brand", "secure-boot").stdout
    assert in_users_terms(f"{laid_out.brand.logo}: bad") == "/srv/acme/logo.svg: bad"


def test_diff_shows_what_the_next_release_brings(laid_out: FakeTree) -> None:
    assert call("cut", "alpha").exception is None
    laid_out.spoil["kernel-facts"] = {"symbols": {"XFS_FS": "y"}}
    done = call("diff")
    assert "not yet released" in done.stdout and "XFS_FS" in done.stdout, done.exception
    assert "qcow2" not in done.stdout


def test_elsewhere_there_is_no_product(base: FakeTree) -> None:
    assert "there is no strake.toml here" in str(call("base", "show").exception)
