"""Tests of the package comparison and the JSON output of a dry run."""

from __future__ import annotations

import json
import lzma
from collections.abc import Mapping
from pathlib import Path

import pytest

from release.contents.artifacts import ARTIFACTS_FILE
from release.manifest import Policy
from release.repository import add
from release.testkit import NOW, make_release, make_repository, pinned_root
from services.lib import trust
from services.lib.release.version import parse_version as v
from services.update.errors import IntegrityError
from services.update.history.contents import FILES, PACKAGES, Lists, PackageChange, package_changes
from services.update.install.preview import Preview

ONE, TWO, THREE = map(v, ("324.0.0", "325.0.0", "326.0.0"))


def row(version: str, *changes: tuple[str, list[str]]) -> dict[str, object]:
    return {"version": version, "source_version": version, "changes": changes}


OLD = {"curl": row("8.14-1"), "gone": row("1"), "linux": row("6.12.1-1"), "vim": row("9")}
NEW = {
    "curl": row("8.14-3", ("8.14-3", ["CVE-2026-3"]), ("8.14-2", ["CVE-2026-2"]), ("8.14-1", [])),
    "linux": row("6.12.1-1"),
    "new": row("2"),
    "vim": row("9"),
}


def package_list(packages: Mapping[str, object]) -> bytes:
    return lzma.compress(json.dumps({"version": 1, "packages": packages}).encode())


@pytest.fixture
def repository(tmp_path: Path) -> Path:
    """Three releases. The last has a corrupt package list."""
    made = make_repository(tmp_path)
    lists = {ONE: package_list(OLD), TWO: package_list(NEW), THREE: b"\xfd7zXZ\0..."}
    for version, listed in lists.items():
        names = ("strake.root.erofs", "strake.efi")
        files = {name: f"{name} {version}".encode() for name in names}
        files[f"strake_{version}{PACKAGES}"] = listed
        add(made, make_release(tmp_path, version, made.keys, files), "alpha", Policy(), NOW)
    (tmp_path / "root.json").write_bytes(pinned_root(made.keys))
    return made.store.directory


def test_round_trip_in_both_directions(repository: Path, tmp_path: Path) -> None:
    root, source = (tmp_path / "root.json").read_bytes(), trust.Source.at(str(repository))
    with trust.session(tmp_path / "cache", root, source, NOW) as session:
        lists = Lists(None, session, "alpha")
        assert package_changes(lists, ONE, TWO) == (
            PackageChange("curl", "8.14-1", "8.14-3", fixes=("CVE-2026-2", "CVE-2026-3")),
            PackageChange("gone", "1", ""),
            PackageChange("new", "", "2"),
        )
        assert package_changes(lists, TWO, ONE)[0] == PackageChange(
            "curl", "8.14-3", "8.14-1", loses=("CVE-2026-2", "CVE-2026-3")
        )
        with pytest.raises(IntegrityError, match="package list of 326.0.0 is not valid"):
            package_changes(lists, ONE, THREE)
        with pytest.raises(trust.NotFoundError, match="has no version"):
            package_changes(lists, v("1.0.0"), TWO)


def test_releases_publish_the_package_list() -> None:
    assert PACKAGES in ARTIFACTS_FILE.read_text()
    assert FILES in ARTIFACTS_FILE.read_text()


def test_json_output() -> None:
    assert Preview(None, "324.0.0 is the newest").as_json() == {
        "version": None,
        "why": "324.0.0 is the newest",
        "bytes": 0,
        "exact": True,
        "restart": False,
        "packages": None,
        "unknown": None,
        "held": None,
        "hidden": None,
        "hidden_unknown": None,
    }
    found = Preview(TWO, "newest", 5, packages=(PackageChange("new", "", "2"),)).as_json()
    assert json.loads(json.dumps(found))["packages"] == [
        {"name": "new", "before": "", "after": "2", "fixes": [], "loses": []}
    ]
