from __future__ import annotations

import os
from pathlib import Path

import pytest

from services.lib.proc import ProgramFailed, run
from tests.harness.programs import package_tree
from tools.debian.launchers import launchers


@pytest.fixture
def copy(tmp_path: Path) -> Path:
    """Create a tree whose path has shell metacharacters, with symlinks into a real tree."""
    place = tmp_path / "Anna's $HOME & tree"
    (place / "usr/bin").mkdir(parents=True)
    (place / "usr/sbin").mkdir()
    for name in ("lib", "lib64"):
        (place / "usr" / name).symlink_to(package_tree("peers") / "usr" / name)
    (place / "usr/sbin/cat").symlink_to(package_tree("peers") / "usr/bin/cat")
    (place / "usr/bin/script").write_text("#!/bin/sh\n")
    (place / "usr/bin/script").chmod(0o755)
    return place


def test_programs_run_by_name_from_anywhere(copy: Path, tmp_path: Path) -> None:
    made = launchers(copy, tmp_path / "store")
    assert [name for name in sorted(os.listdir(made)) if not name.startswith(".")] == ["cat"]
    spaced = tmp_path / "two words"
    spaced.write_text("read")
    assert run(["cat", spaced], env={"PATH": str(made)}, cwd=tmp_path).text == "read"
    assert run([made / "cat"], stdin=b"given").text == "given"
    assert launchers(copy, tmp_path / "store") == made


def test_host_libraries_are_not_used(copy: Path, tmp_path: Path) -> None:
    maps = run([launchers(copy, tmp_path / "store") / "cat", "/proc/self/maps"]).text
    files = {line.split(maxsplit=5)[5] for line in maps.splitlines() if "/" in line}
    assert any("libc.so" in file for file in files)
    assert all(
        file.startswith(str(package_tree("peers").parent)) for file in files if ".so" in file
    )


def test_a_missing_program_exits_with_127(copy: Path, tmp_path: Path) -> None:
    made = launchers(copy, tmp_path / "store")
    (copy / "usr/sbin/cat").unlink()
    with pytest.raises(ProgramFailed, match="cat is gone from") as caught:
        run([made / "cat"])
    assert caught.value.returncode == 127
