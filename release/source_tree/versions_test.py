import datetime
from pathlib import Path

import pytest

from release.source_tree import versions
from release.source_tree.versions import (
    VersionTakenError,
    check_requested,
    next_version,
    with_version,
)
from services.lib.release.version import Version, VersionError, VersionFile, parse_version

EPOCH = datetime.date(2026, 1, 1)
TODAY = EPOCH + datetime.timedelta(days=324)


def on(text: str) -> VersionFile:
    return VersionFile(EPOCH, parse_version(text))


@pytest.mark.parametrize(
    ("tree", "channel", "published", "expected"),
    [
        ("324.0.0", "alpha", "", "324.0.0"),
        ("324.0.0", "alpha", "324.0.0", "324.0.1"),
        ("324.0.1", "alpha", "324.0.0", "324.0.1"),
        ("324.0.0", "alpha", "324.0.0 324.0.1", "324.0.2"),
        ("300.0.4", "alpha", "300.0.4", "324.0.0"),
        ("300.2.1", "alpha", "", "324.0.0"),
        ("324.0.3", "beta", "324.0.3", "324.1.0"),
        ("300.0.3", "beta", "300.1.0", "300.1.1"),
        ("300.1.0", "beta", "300.1.0", "300.1.1"),
        ("300.1.5", "stable", "300.1.5", "300.2.0"),
        ("300.2.0", "stable", "300.2.0", "300.2.1"),
    ],
)
def test_the_next_version(tree: str, channel: str, published: str, expected: str) -> None:
    taken = {parse_version(text) for text in published.split()}
    assert str(next_version(on(tree), channel, TODAY, taken)) == expected


def test_a_tree_dated_in_the_future() -> None:
    with pytest.raises(VersionTakenError, match="after today") as raised:
        next_version(on("325.0.0"), "alpha", TODAY, set())
    assert raised.value.hint == "check the clock"


def test_a_stable_tree_cannot_cut_beta() -> None:
    with pytest.raises(VersionTakenError, match="cannot go back to beta"):
        next_version(on("300.2.0"), "beta", TODAY, set())


def test_recording_keeps_the_comments(tmp_path: Path) -> None:
    (tmp_path / "release").mkdir()
    path = tmp_path / versions.FILE
    text = "# why\nepoch = 2026-01-01\n\n# days\nbuild = 324\nbranch=0\npatch = 12 # x\n"
    path.write_text(text)
    assert versions.record(tmp_path, Version(325, 1, 0))
    assert path.read_text() == (
        "# why\nepoch = 2026-01-01\n\n# days\nbuild = 325\nbranch = 1\npatch = 0 # x\n"
    )
    assert versions.load(tmp_path).version == Version(325, 1, 0)
    assert not versions.record(tmp_path, Version(325, 1, 0))
    assert [p.name for p in path.parent.iterdir()] == ["version.toml"]


def test_an_invalid_version_file_is_not_edited() -> None:
    with pytest.raises(VersionError):
        with_version("build = 1\n", Version(1, 0, 0))
    indented = "epoch = 2026-01-01\n build = 324\n branch = 0\n patch = 12\n"
    with pytest.raises(VersionError, match="cannot be edited automatically"):
        with_version(indented, Version(325, 0, 0))


def test_bom_and_crlf_are_preserved(tmp_path: Path) -> None:
    (tmp_path / "release").mkdir()
    text = "epoch = 2026-01-01\r\nbuild = 324\r\nbranch = 0\r\npatch = 12  # für uns\r\n"
    (tmp_path / versions.FILE).write_bytes(text.encode("utf-8-sig"))
    assert versions.record(tmp_path, Version(325, 1, 0))
    assert versions.load(tmp_path).version == Version(325, 1, 0)
    changed = text.replace("324", "325").replace("branch = 0", "branch = 1").replace("12", "0")
    assert (tmp_path / versions.FILE).read_bytes() == changed.encode("utf-8-sig")
    (tmp_path / versions.FILE).write_bytes(text.encode("cp1252"))
    with pytest.raises(VersionError, match=r"version.toml: not UTF-8 \(at line 4, column 16\)"):
        versions.load(tmp_path)


@pytest.mark.parametrize(
    ("requested", "channel"),
    [("324.0.2", "alpha"), ("324.0.3", "alpha"), ("324.1.0", "beta"), ("323.0.0", "alpha")],
)
def test_valid_explicit_versions(requested: str, channel: str) -> None:
    tree = on("324.0.2") if requested.startswith("324") else on("320.0.0")
    check_requested(parse_version(requested), tree, channel, TODAY, frozenset())


@pytest.mark.parametrize(
    ("requested", "published", "message"),
    [
        ("324.0.2", "324.0.2", "already cut"),
        ("324.0.1", "324.0.1", "already cut"),
        ("324.0.1", "", "is older than the tree's version 324.0.2"),
        ("300.2.0", "", "is older than the tree's version 324.0.2"),
        ("324.1.0", "", "a version of beta, not of alpha"),
        ("325.0.0", "", "would be cut on 2026-11-22, after today"),
    ],
)
def test_invalid_explicit_versions(requested: str, published: str, message: str) -> None:
    taken = frozenset(parse_version(each) for each in published.split())
    with pytest.raises(VersionTakenError, match=message):
        check_requested(parse_version(requested), on("324.0.2"), "alpha", TODAY, taken)


def test_a_line_shares_the_numbers_of_stable_and_never_fills_a_gap(tmp_path) -> None:
    taken, day = {Version(324, 2, 0), Version(324, 2, 2)}, datetime.date(2027, 1, 1)
    for channel in ("stable", "lts2027"):
        assert versions.next_version(on("324.0.0"), channel, day, taken) == Version(324, 2, 3)
    before = "epoch = 2026-01-01\nbuild = 324\nbranch = 2\npatch = 0\n"
    text = versions.with_version(before, Version(324, 2, 0), "lts2027")
    assert text.endswith('\nline = "lts2027"\n')
    assert versions.with_version(text, Version(324, 2, 0), "lts2027") == text
    assert versions.with_version(text, Version(324, 2, 0)) == before
