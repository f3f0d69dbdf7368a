"""Tests of the product commands against a small base."""

import json
import shutil
from pathlib import Path

import click
import pytest

from cli.builds import product_target
from cli.commands.system import bump, product
from cli.hints import shell_path
from cli.paths import ASSEMBLED_FOR_ENV, with_product_paths
from cli.testkit import call, small_tree, stub_slow_operations
from release.branding.product import MergedTree
from release.source_tree.git import WorkTree
from release.workflows.bump.report import Report
from release.workflows.bump.run import Result
from release.workflows.cut.testkit import FakeTree
from release.workflows.hotfix.checkout import Checkout

VERSION = "release/version.toml"


@pytest.fixture
def base(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeTree:
    return small_tree(tmp_path, monkeypatch)


@pytest.fixture
def acme(tmp_path: Path, base: FakeTree, monkeypatch: pytest.MonkeyPatch) -> Path:
    root = tmp_path / "acme"
    done = call("product", "new", str(root), "--title", "Acme OS")
    assert done.exit_code == 0, (done.output, done.exception)
    assert "./strake cut alpha" in done.stdout
    monkeypatch.setenv("STRAKE_CALLER_DIR", str(root / "overlay"))
    return root


def test_new_refuses_a_non_empty_directory(tmp_path: Path, base: FakeTree) -> None:
    (tmp_path / "acme").mkdir()
    (tmp_path / "acme/notes").write_text("mine")
    done = call("product", "new", str(tmp_path / "acme"))
    assert "already exists" in str(done.exception)
    assert [path.name for path in (tmp_path / "acme").iterdir()] == ["notes"]


def test_bump_reports_the_commit_of_the_product(
    tmp_path: Path, base: FakeTree, acme: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    layout = MergedTree.of(acme, tmp_path / "merged")
    layout.sync(base.root)
    lock = Path("os/brands/acme/packages.lock")
    (layout.merged.root / lock).write_text("{}")
    layout.merged.commit("Update a package", lock)
    result = Result(Report(), layout.merged.head())
    with click.Context(bump.bump):
        bump.print_result(result, (), Checkout(layout.merged, "acme", layout), as_json=True)
    assert json.loads(capsys.readouterr().out)["commit"] == WorkTree(acme).head() != result.commit


@pytest.mark.parametrize("chosen", [("--brand", "acme"), ("os/brands/acme:iso",)])
def test_a_symlink_stops_a_build_before_pants(base: FakeTree, chosen: tuple[str, ...]) -> None:
    assert call("brand", "new", "acme").exit_code == 0
    (base.root / "os/brands/acme/overlay/link").symlink_to("/absent")
    assert "L /link - - - - /absent" in str(call("build", *chosen).exception)


def test_new_from_a_brand_name(tmp_path: Path, base: FakeTree) -> None:
    assert call("brand", "new", "acme", "--title", "Old Acme").exit_code == 0
    done = call("product", "new", str(tmp_path / "moved"), "--from", "acme")
    assert "created Old Acme in" in done.stdout, done.exception
    assert 'name = "acme"' in (tmp_path / "moved/strake.toml").read_text()


def test_base_update_finds_checks_and_commits_a_newer_base(
    acme: Path, base: FakeTree, monkeypatch: pytest.MonkeyPatch
) -> None:
    tried: list[list[str]] = []

    def run_in_assembled_tree(root: Path, words: list[str]) -> int:
        tried.append(words)
        return len(tried) - 1

    monkeypatch.setattr(product, "run_in_assembled_tree", run_in_assembled_tree)
    assert "324.0.0 is the newest" in call("base", "update").stdout
    text = (base.root / VERSION).read_text()
    notes = "# Changelog\n\n## Base 2027-02-01\n"
    for number in (1, 2):
        base.write(VERSION, text.replace("patch = 0", f"patch = {number}"))
        notes += f"- Change {number}.\n"
        base.write("CHANGELOG.md", notes)
        base.git("add", "CHANGELOG.md")
        base.git("commit", "-qam", f"Cut 324.0.{number}")
    brand = acme / "brand.toml"
    brand.write_text(brand.read_text().replace("packages = []", 'packages = ["tmux"]'))

    first = call("base", "update", "324.0.1").stdout
    assert "from 324.0.0 to 324.0.1" in first
    assert "## Base 2027-02-01\n- Change 1.\n\n" in first
    assert "acme is based on 324.0.1" in call("base", "show").stdout
    second = call("base", "update")
    assert "is not compatible with base 324.0.2 yet" in str(second.exception)
    assert "since your base\n\n- Change 2.\n" in second.stdout
    assert tried == [["brand", "lock", "acme"]] * 2
    assert "has no release 9.9.9" in str(call("base", "update", "9.9.9").exception)


def test_new_from_a_brand_directory(tmp_path: Path, base: FakeTree) -> None:
    assert call("brand", "new", "acme").exit_code == 0
    done = call("product", "new", "--from", "os/brands/acme/")
    assert "git rm -r os/brands/acme" in done.stdout, done.exception
    assert (tmp_path / "acme/strake.toml").is_file()
    assert "no brand in" in str(call("product", "new", "--from", "os/brands/none").exception)


def test_a_product_follows_the_installed_package(
    tmp_path: Path, base: FakeTree, monkeypatch: pytest.MonkeyPatch
) -> None:
    shutil.rmtree(base.root / ".git")
    assert "git push --tags" in call("product", "new", "../acme").stdout
    monkeypatch.setenv("STRAKE_CALLER_DIR", str(tmp_path / "acme"))
    assert "install a newer strake" in call("base", "update").stdout
    base.write(VERSION, (base.root / VERSION).read_text().replace("patch = 0", "patch = 1"))
    assert "has no sources" in str(call("base", "update", "9.9.9").exception)
    assert "from 324.0.0 to 324.0.1" in call("base", "update").stdout
    assert len(FakeTree(tmp_path / "acme").git("tag").split()) == 2
    assert WorkTree(tmp_path / "acme").uncommitted() == ()


@pytest.fixture
def assembled(base: FakeTree, monkeypatch: pytest.MonkeyPatch) -> FakeTree:
    """Make the tree look like the assembled tree of a product in /srv/acme."""
    assert call("brand", "new", "acme").exit_code == 0
    base.name = "acme"
    base.git("add", "-A")
    base.git("commit", "-qm", "Add Acme")
    monkeypatch.setenv(ASSEMBLED_FOR_ENV, "/srv/acme")
    monkeypatch.setenv("STRAKE_BRAND", "acme")
    monkeypatch.setattr(
        "cli.options.checkout.assembled_product", lambda: None
    )  # It has no repository.
    return base


def test_base_targets_map_to_product_targets(assembled: FakeTree) -> None:
    right = {
        "os/image:strake": "os/brands/acme:image",
        "os/rootfs:tree": "os/brands/acme:tree",
        "os/image/formats:iso": "os/brands/acme:iso",
        "os/image:metal-qcow2": "os/brands/acme:qcow2",
        "os/image:bios": "os/image:bios",
    }
    assert {address: product_target(address) for address in right} == right


@pytest.mark.costly
def test_messages_refer_to_the_product_instead_of_the_cache(
    assembled: FakeTree, monkeypatch: pytest.MonkeyPatch
) -> None:
    stub_slow_operations(monkeypatch)
    assert call("cut", "alpha").exception is None
    assert " /srv/acme/strake refresh " in call("refresh", "--daily", "cron").stdout
    assert "packages of Acme are locked" in call("lock").stdout
    assert "git add /srv/acme &&" in call("brand", "secure-boot").stdout
    assert with_product_paths(f"{assembled.brand.logo}: bad") == "/srv/acme/logo.svg: bad"
    assert shell_path(assembled.brand.directory / "audit.toml") == "/srv/acme/audit.toml"


def test_diff_shows_unreleased_changes(assembled: FakeTree) -> None:
    assert call("cut", "alpha").exception is None
    assembled.overrides["kernel-config"] = b"CONFIG_XFS_FS=y\n"
    done = call("diff")
    assert "not yet released" in done.stdout and "XFS_FS" in done.stdout, done.exception
    assert "qcow2" not in done.stdout


def test_base_fails_outside_a_product(base: FakeTree) -> None:
    assert "there is no strake.toml here" in str(call("base", "show").exception)


def test_base_update_obeys_a_hold(acme: Path, base: FakeTree) -> None:
    (acme / "holds.toml").write_text(
        '[[hold]]\npackage = "bash"\nversion = "5.2"\nreason = "Bad."\nexpires = 2999-01-01\n'
    )
    lock = base.root / "os/packages/packages.lock"
    lock.write_text(lock.read_text().replace("5.2", "5.3"))
    base.git("commit", "-qam", "Update bash")
    shutil.rmtree(acme.parent / "cache/strake/products")
    assert "bash 5.3, but bash is held" in str(call("base", "update", "main").exception)
