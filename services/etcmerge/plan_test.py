"""Tests of the decision for each file."""

from __future__ import annotations

import pytest

from services.etcmerge import plan
from services.etcmerge.snapshot import EtcFile

PATH = "/etc/a.conf"
OLD, NEW, OWN = EtcFile(b"A 1\n"), EtcFile(b"A 2\n"), EtcFile(b"A 3\n")
KEEP, CONFLICT = "keep", "conflict"


def snapshot(entry, path=PATH):
    return {path: entry} if entry else {}


@pytest.mark.parametrize(
    ("old", "new", "local", "expected"),
    [
        pytest.param(OLD, NEW, NEW, KEEP, id="untouched"),
        pytest.param(OLD, NEW, OLD, NEW, id="copied but unchanged"),
        pytest.param(OLD, OLD, OWN, KEEP, id="unchanged in the image"),
        pytest.param(OLD, NEW, OWN, CONFLICT, id="both changed"),
        pytest.param(OLD, NEW, None, KEEP, id="deleted"),
        pytest.param(OLD, NEW, EtcFile.symlink("/dev/null"), KEEP, id="masked"),
        pytest.param(OLD, NEW, EtcFile.symlink("/opt/a"), CONFLICT, id="replaced by a symlink"),
        pytest.param(
            OLD,
            NEW,
            EtcFile(OLD.content, mode=0o600),
            EtcFile(NEW.content, mode=0o600),
            id="local mode",
        ),
        pytest.param(
            OLD,
            EtcFile(OLD.content, mode=0o640),
            OWN,
            EtcFile(OWN.content, mode=0o640),
            id="new mode",
        ),
        pytest.param(OLD, None, OLD, None, id="removed"),
        pytest.param(OLD, None, OWN, KEEP, id="removed but changed"),
        pytest.param(None, NEW, None, NEW, id="new in a deleted directory"),
        pytest.param(None, NEW, OWN, CONFLICT, id="new but taken"),
        pytest.param(None, EtcFile(b"# Help\n"), OWN, KEEP, id="new, only comments"),
    ],
)
def test_file(old, new, local, expected):
    result = plan.make(snapshot(old), snapshot(new), snapshot(local).get, {})
    assert result.changes == ({} if expected in (KEEP, CONFLICT) else {PATH: expected})
    assert result.conflicts == ([PATH] if expected == CONFLICT else [])


def test_conflict_lasts_through_updates_and_ends_with_a_rollback():
    read = snapshot(OWN).get
    first = plan.make(snapshot(OLD), snapshot(NEW), read, {})
    second = plan.make(snapshot(NEW), snapshot(NEW), read, first.bases)
    assert second.conflicts == [PATH]
    assert plan.make(snapshot(NEW), snapshot(OLD), read, second.bases) == plan.MergePlan()


def test_file_deleted_before_a_rollback_stays_deleted():
    assert plan.make({}, snapshot(NEW), {}.get, {}, departed={PATH}) == plan.MergePlan()


def test_json_is_not_merged_by_line():
    path = "/etc/containers/policy.json"
    old, new, own = (
        snapshot(EtcFile(text), path) for text in (b"a\nb\n", b"x\na\nb\n", b"a\nb\ny\n")
    )
    assert plan.make(old, new, own.get, {}).conflicts == [path]
