"""Tests of hotfixes in a product, whose releases name the commits of its merged tree."""

from pathlib import Path

import pytest

from release.branding.product import BaseCache, MergedTree, create_product
from release.source_tree.git import WorkTree
from release.workflows.cut.testkit import make_tree
from release.workflows.hotfix import commits
from release.workflows.hotfix.checkout import Checkout
from services.lib.release.version import Version


@pytest.mark.costly
def test_a_release_is_tagged_in_the_product_and_found_in_another_clone(tmp_path):
    base = make_tree(tmp_path / "base")
    bases, sources = BaseCache.in_cache(tmp_path / "cache"), str(base.root)
    create_product(tmp_path / "acme", bases, bases.from_git(sources, "HEAD"), sources, title="Acme")

    def opened(name):
        layout = MergedTree.of(tmp_path / name, tmp_path / "cache")
        layout.sync(base.root)
        return Checkout(layout.merged, "acme", layout)

    base.git("clone", "-q", str(tmp_path / "acme"), str(tmp_path / "other"))
    WorkTree(tmp_path / "acme").switch("hotfix/stable-324.0.0", "HEAD")
    first = opened("acme")
    assert first.hotfix_channel() == "stable"
    (first.built.root / "os/brands/acme/fix").write_text("")
    first.built.commit("Fix a crash", Path("os/brands/acme/fix"))
    released = first.built.head()
    assert first.tag(Version(324, 2, 0), released, "Acme 324.2.0")
    assert first.own.resolve("v324.2.0") == first.own.head() != released

    other = opened("other")
    assert other.find(released) == ""
    assert other.find(released, fetch=True) == first.own.head()
    (lost,) = commits.missing(other.built, released, other.built.head(), "acme")
    assert lost.subject == "Fix a crash"


def test_a_hotfix_of_the_base_is_found_by_its_version(tmp_path):
    base = make_tree(tmp_path / "base")
    base.git("switch", "-q", "-c", "hotfix")
    text = (base.root / "release/version.toml").read_text()
    base.write("release/version.toml", text.replace("branch = 0", "branch = 2"))
    base.git("commit", "-q", "-a", "-m", "Cut 324.2.0")
    base.git("tag", "-a", "-m", "324.2.0", "v324.2.0")
    base.git("switch", "-q", "main")
    found = BaseCache.in_cache(tmp_path / "cache").from_git(str(base.root), "324.2.0")
    assert (found.version, found.commit) == ("324.2.0", base.git("rev-parse", "hotfix"))
