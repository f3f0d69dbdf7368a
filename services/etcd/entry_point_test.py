"""The single-file programs run outside the work tree, with the compiled modules."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.faults.processes import LocalCluster, Member, Program

pytestmark = pytest.mark.costly

OUTPUT_DIRS = (Path("services.etcd"), Path("dist/services.etcd"))
"""The output directories of Pants: in a test sandbox, and after `./pants package`."""


@pytest.fixture(scope="module")
def programs(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory that contains only the three programs."""
    for output_dir in OUTPUT_DIRS:
        if (output_dir / "etcd").is_file():
            bin_dir = tmp_path_factory.mktemp("bin")
            for name in ("etcd", "etcdctl", "etcdutl"):
                shutil.copy(output_dir / name, bin_dir / name)
            return bin_dir
    pytest.fail("no packaged programs: ./pants package services/etcd::")


@pytest.fixture(scope="module")
def env(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    """An environment with CPython 3.15 and an empty home directory to unpack into."""
    home = str(tmp_path_factory.mktemp("home"))
    path = f"{Path(sys.executable).resolve().parent}:{os.environ['PATH']}"
    return {"PATH": path, "HOME": home, "LANG": "C.UTF-8"}


@pytest.fixture(scope="module")
def member(
    programs: Path, env: dict[str, str], tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Member]:
    program = Program("packaged", (str(programs / "etcd"),), env)
    with LocalCluster(program, tmp_path_factory.mktemp("one"), 1) as cluster:
        cluster.wait_healthy()
        yield cluster.members[0]


def run(argv: list[str], env: dict[str, str], cwd: Path) -> str:
    return subprocess.run(
        argv, env=env, cwd=cwd, check=True, capture_output=True, text=True, timeout=120
    ).stdout


def test_programs_print_their_version(programs: Path, env: dict[str, str], tmp_path: Path) -> None:
    assert run([str(programs / "etcd"), "--version"], env, tmp_path).startswith("etcd Version: 3.5")
    ctl = run([str(programs / "etcdctl"), "version"], env, tmp_path)
    assert ctl.startswith("etcdctl version: 3.5")


def test_programs_work_together(
    programs: Path, env: dict[str, str], member: Member, tmp_path: Path
) -> None:
    ctl = [str(programs / "etcdctl"), f"--endpoints={member.endpoint}"]
    assert run([*ctl, "put", "greeting", "hello"], env, tmp_path) == "OK\n"
    assert run([*ctl, "get", "greeting"], env, tmp_path) == "greeting\nhello\n"
    run([*ctl, "snapshot", "save", "saved.db"], env, tmp_path)
    utl = [str(programs / "etcdutl"), "snapshot", "status", "saved.db", "-w", "json"]
    assert '"revision":2' in run(utl, env, tmp_path)


def test_the_server_runs_compiled_modules(member: Member) -> None:
    assert "/services/etcd/native/modules-3.15.so" in Path(f"/proc/{member.pid}/maps").read_text()
