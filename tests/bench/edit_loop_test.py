import pytest

from services.lib.proc import run
from tests.bench import mkosi
from tests.bench.edit_loop import PRESUBMIT_CHANGES, UNIT, presubmit, rebuild, rebuild_rows


def test_each_clone_is_compared_with_mkosi_by_its_median():
    rows = rebuild_rows((30.0, 90.0, 25.0), (100.0, 50.0, 170.0), (80.0,) * 3)
    found = {row.name: row for row in rows}
    assert found["metal rebuild"].range == "25.0 to 90.0 s"
    assert found["metal rebuild, beside mkosi"].measured == "0.30 times as long"
    assert found["metal rebuild, beside mkosi"].target_met
    assert found["earlier metal rebuild, beside mkosi"].measured == "0.80 times as long"


def test_without_an_earlier_clone_it_has_no_rows():
    assert not [row for row in rebuild_rows((1.0,), (2.0,), ()) if "earlier" in row.name]


CHANGED = [file for file, _ in PRESUBMIT_CHANGES.values()]
FAKE_STRAKE = """#!/bin/sh
echo "$1 in $XDG_CACHE_HOME: $(git status --porcelain 2>/dev/null)"
[ "$1" != venv ] || { mkdir -p dist/venv/bin && ln -s /bin/true dist/venv/bin/python; }
"""


@pytest.fixture
def clone(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    root = tmp_path / "clone"
    for name in ("strake", UNIT, *CHANGED):
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(FAKE_STRAKE)
        (root / name).chmod(0o755)
    (root / ".gitignore").write_text("/dist\n")
    run(["git", "init", "-q"], cwd=root)
    return root


def test_presubmit_sees_one_change_and_an_earlier_clone_has_its_own_caches(clone, tmp_path):
    lines = []
    rows = presubmit(clone, clone, tmp_path / "work", 1, lines.append)
    assert [line for line in lines if line.startswith("presubmit")][1::2] == [
        f"presubmit in {tmp_path}/{cache}:  M {file}"
        for cache in ("cache", "cache/strake/bench/earlier")
        for file in CHANGED
    ]
    assert [row.name for row in rows][::6] == ["presubmit, fleet", "earlier presubmit, fleet"]
    assert {(clone / file).read_text() for file in CHANGED} == {FAKE_STRAKE}


def test_the_builders_take_turns_after_a_first_build(clone, tmp_path, monkeypatch):
    def create(project):
        (project.directory / mkosi.UNIT).parent.mkdir(parents=True)

    monkeypatch.setattr(mkosi.MkosiProject, "create", create)
    monkeypatch.setattr(mkosi.MkosiProject, "build", lambda _, log: log("mkosi"))
    lines = []
    rows = rebuild(clone, None, tmp_path / "work", 2, lines.append)
    assert [line.split()[0] for line in lines] == ["mkosi", "build"] * 3
    assert len(rows[0].repeats) == 2
