"""Tests for applying changed metadata to a running machine."""

from __future__ import annotations

from pathlib import Path

from services.config.cloud.gce_refresh import route_changes, update_keys


def test_keys_are_added_and_removed(tmp_path: Path) -> None:
    path = tmp_path / "platform/core"
    assert update_keys(path, ["a", "b"], prune=True)
    assert not update_keys(path, ["a", "b"], prune=True)
    assert update_keys(path, ["b"], prune=True)
    assert path.read_text() == "b\n"
    assert update_keys(path, [], prune=True)
    assert not path.exists()


def test_incomplete_metadata_removes_no_key(tmp_path: Path) -> None:
    path = tmp_path / "core"
    path.write_text("a\n")
    assert not update_keys(path, [], prune=False)
    assert update_keys(path, ["b"], prune=False)
    assert path.read_text() == "a\nb\n"


def test_only_changed_routes_are_touched() -> None:
    changes = route_changes(["10.0.0.1/32", "10.0.0.2/32"], ["10.0.0.2/32", "10.4.0.0/24"])
    assert changes == [("add", "10.4.0.0/24"), ("delete", "10.0.0.1/32")]
