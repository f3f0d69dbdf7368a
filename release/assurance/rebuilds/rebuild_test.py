"""Rebuilds in a clean clone, with a fake build tool."""

import sys
from pathlib import Path

import pytest

from release.assurance.rebuilds import compare, rebuild
from release.assurance.rebuilds.rebuild import RebuildError
from release.contents.artifacts import artifact_set
from release.source_tree.git import GitError, WorkTree
from release.source_tree.versions import load
from release.workflows.cut import cut
from release.workflows.cut.testkit import FakeTree, make_tree
from services.lib.release.version import Version
from tools.buildsystem.pants import BuildError

TOOL = """#!{python}
import os, pathlib, sys
assert sys.argv[1:4] == ["--no-pantsd", "--no-dynamic-ui", "package"]
assert os.environ["XDG_CACHE_HOME"].startswith({work!r})
assert "SECRET" not in os.environ
print("building", len(sys.argv[4:]), "targets")
if os.path.exists("broken"):
    sys.exit("error: the compiler crashed\\nhint: try again")
for path, content in {files!r}.items():
    target = pathlib.Path("dist", path)
    target.parent.mkdir(parents=True, exist_ok=True)
    target.write_bytes(content)
"""


@pytest.fixture
def tree(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeTree:
    """Return a tree whose fake `pants` writes the same files as `FakeTree.build`."""
    monkeypatch.setenv("HOME", str(tmp_path))
    made = make_tree(tmp_path / "tree")
    made.build(())
    specs = artifact_set(made.root, made.brand, load(made.root).version).specs
    files = {
        each.path(made.root).relative_to(made.root / "dist").as_posix(): each.path(
            made.root
        ).read_bytes()
        for each in specs
    }
    tool = made.root / "pants"
    work = str(tmp_path / "work")
    tool.write_text(TOOL.format(python=sys.executable, work=work, files=files))
    tool.chmod(0o755)
    made.write("strake", '#!/bin/sh\necho "strake $@"\n')
    (made.root / "strake").chmod(0o755)
    made.git("add", "-A")
    made.git("commit", "-q", "-m", "Add the build tool")
    return made


@pytest.mark.costly
def test_everything_is_reproduced(
    tree: FakeTree, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SECRET", "1")
    result = cut(tree.request(), tree.effects())
    output: list[str] = []
    work = tmp_path / "work"
    found = rebuild(
        WorkTree(tree.root), result.commit, result.manifest, "strake", work, output.append
    )
    outcomes = compare(result.manifest, found)
    assert all(each.reproduced for each in outcomes)
    assert {each.name for each in outcomes} == {each.name for each in result.manifest.artifacts}
    assert any(line.startswith("building") for line in output)
    assert "strake package" in output


@pytest.mark.costly
def test_an_irreproducible_artifact_is_detected(tree: FakeTree, tmp_path: Path) -> None:
    tree.overrides["loader"] = b"made elsewhere"
    result = cut(tree.request(), tree.effects())
    work = tmp_path / "work"
    found = rebuild(WorkTree(tree.root), result.commit, result.manifest, "strake", work, print)
    different = [each.name for each in compare(result.manifest, found) if not each.reproduced]
    assert different == ["strake_324.0.0-loader.efi"]


def test_a_commit_of_another_version(tree: FakeTree, tmp_path: Path) -> None:
    result = cut(tree.request(), tree.effects())
    tree.write("release/version.toml", (tree.root / "release/version.toml").read_text() + "\n")
    text = (tree.root / "release/version.toml").read_text().replace("build = 324", "build = 325")
    tree.write("release/version.toml", text)
    tree.git("commit", "-q", "-a", "-m", "Later")
    later = tree.git("rev-parse", "HEAD")
    with pytest.raises(RebuildError, match=str(Version(325, 0, 0))):
        rebuild(WorkTree(tree.root), later, result.manifest, "strake", tmp_path / "work", print)


def test_a_missing_commit(tree: FakeTree, tmp_path: Path) -> None:
    result = cut(tree.request(), tree.effects())
    with pytest.raises(GitError):
        rebuild(WorkTree(tree.root), "0" * 40, result.manifest, "strake", tmp_path / "w", print)


def test_a_failed_build_reports_its_error(tree: FakeTree, tmp_path: Path) -> None:
    result = cut(tree.request(), tree.effects())
    tree.write("broken", "")
    tree.git("add", "-A")
    tree.git("commit", "-q", "-m", "Break it")
    head = tree.git("rev-parse", "HEAD")
    with pytest.raises(BuildError, match="the compiler crashed") as raised:
        rebuild(WorkTree(tree.root), head, result.manifest, "strake", tmp_path / "work", print)
    assert raised.value.hint == "try again"
