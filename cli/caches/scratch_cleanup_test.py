import os
from pathlib import Path

from cli.caches import scratch_cleanup

NOW = 1_800_000_000.0


def _directory(work: Path, name: str, age: float) -> Path:
    path = work / name
    (path / "build").mkdir(parents=True)
    (path / "build/object.o").write_text("x")
    os.utime(path, (NOW - age, NOW - age))
    return path


def test_only_stale_directories_are_removed(tmp_path: Path) -> None:
    old = _directory(tmp_path, "step-old", scratch_cleanup.LONGEST_STEP_S + 60)
    young = _directory(tmp_path, "step-young", scratch_cleanup.LONGEST_STEP_S - 60)
    (old / "build").chmod(0o500)
    assert scratch_cleanup.sweep(tmp_path, NOW) == (old,)
    assert not old.exists()
    assert (young / "build/object.o").exists()


def test_a_store_without_scratch_is_fine(tmp_path: Path) -> None:
    assert scratch_cleanup.sweep(tmp_path / "work") == ()
