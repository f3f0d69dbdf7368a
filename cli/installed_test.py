"""Tests of which commands the installed package runs itself and which its bundled tree runs."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from release.contents.wheel.tree import FILE, source_archive

_PROGRAM = "import sys; from cli import installed; sys.exit(installed.main())"
_ECHO_LAUNCHER = '#!/bin/sh\necho tree $STRAKE_SOURCES $STRAKE_COMMIT "$@"\n'
_DIST_INFO = "site/strake-1.2.3.dist-info"


@pytest.fixture
def home(tmp_path: Path) -> Path:
    """Create a product, and a package whose bundled launcher only echoes its arguments."""
    for name, text in {
        "tree/strake": _ECHO_LAUNCHER,
        "site/strake/__init__.py": "",
        f"{_DIST_INFO}/METADATA": "Name: strake\nVersion: 1.2.3\n",
        "acme/strake.toml": "",
        "acme/overlay/file": "",
    }.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    (tmp_path / "tree/strake").chmod(0o755)
    (tmp_path / "site/strake" / FILE).write_bytes(source_archive(tmp_path / "tree"))
    return tmp_path


def strake(home: Path, where: str, typed: str, **more: str) -> str:
    paths = os.pathsep.join([str(home / "site"), *map(os.path.abspath, sys.path)])
    env = {**os.environ, "PYTHONPATH": paths, "XDG_CACHE_HOME": str(home / "cache"), **more}
    argv = [sys.executable, "-c", _PROGRAM, *typed.split()]
    done = subprocess.run(argv, env=env, cwd=home / where, capture_output=True, timeout=120)
    return (done.stdout + done.stderr).decode()


CALLS = {
    "boot anywhere": (".", "boot --check", "tree boot --check\n"),
    "new from a wheel": (".", "product new acme", "tree product new acme\n"),
    "a cut needs a product": (".", "cut alpha", "or create one: strake product new acme\n"),
    "help needs no product": (".", "cut --help", "tree cut --help\n"),
    "a cut in a product": ("acme/overlay", "cut alpha", "tree cut alpha\n"),
    "help in a product comes from the tree": ("acme", "--help", "tree --help\n"),
    "programs run from the package": ("acme", "run --help", "Run an etcd member"),
    "the version comes from the package": ("acme", "--version", "strake 1.2.3\n"),
    "a pure wheel suggests compiling": (".", "run etcd --nope", "STRAKE_COMPILED=yes"),
}


@pytest.mark.costly
@pytest.mark.parametrize(("where", "typed", "expected"), CALLS.values(), ids=CALLS)
def test_dispatch_between_package_and_tree(
    home: Path, where: str, typed: str, expected: str
) -> None:
    assert expected in strake(home, where, typed)


def test_completion_is_dispatched_the_same_way(home: Path) -> None:
    asked = {"_STRAKE_COMPLETE": "bash_complete", "COMP_CWORD": "2"}
    assert strake(home, "acme", "", COMP_WORDS="strake keys s", **asked) == "tree\n"
    offered = strake(home, "acme", "", COMP_WORDS="strake run etcd", **asked)
    assert offered.split() == ["plain,etcd", "plain,etcdutl", "plain,etcdctl"]


def test_the_git_origin_is_passed_to_the_tree(home: Path) -> None:
    direct_url = {"url": "file:///srv/strake.git", "vcs_info": {"vcs": "git", "commit_id": "abc"}}
    (home / _DIST_INFO / "direct_url.json").write_text(json.dumps(direct_url))
    assert (
        strake(home, ".", "product new acme")
        == "tree file:///srv/strake.git abc product new acme\n"
    )


def test_compiled_etcd_runs_from_the_tree(home: Path) -> None:
    assert (
        strake(home, ".", "run etcd --name a", STRAKE_COMPILED="yes") == "tree run etcd --name a\n"
    )
