"""Tests of when the server's modules are compiled, and of the fallback messages."""

from pathlib import Path

import pytest

from cli.caches import compiled
from services.etcd.compiled_modules import SOURCES
from tools.debian.errors import MirrorError
from tools.native import Compiler, compiler


@pytest.fixture()
def root(tmp_path: Path) -> Path:
    """Create a tree with one module and one test per directory."""
    for name in (compiled.LOCK, compiler.LOCK):
        lock = tmp_path / "root" / name
        lock.parent.mkdir(parents=True)
        lock.write_text("packages\n")
    for directory in (compiled.NATIVE_TOOLS, *SOURCES):
        (tmp_path / "root" / directory).mkdir(parents=True)
        for name in ("module.py", "module_test.py"):
            (tmp_path / "root" / directory / name).write_text("x = 1\n")
    return tmp_path / "root"


@pytest.fixture()
def builds(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> list[Path]:
    """Replace compilation with a stub, and return the list of its output directories."""
    made: list[Path] = []
    monkeypatch.setattr(compiler, "locked_compiler", lambda *_: Compiler(("cc",)))
    monkeypatch.setattr(compiled, "install_locked", lambda *_: tmp_path)
    monkeypatch.setattr(compiled, "build", lambda *args: made.append(args[-1]))
    return made


def test_modules_are_compiled_once_per_content(
    root: Path, builds: list[Path], tmp_path: Path
) -> None:
    first = compiled.prepare(root, tmp_path, {})
    assert first is not None and first.is_dir()
    assert compiled.prepare(root, tmp_path, {}) == first
    (root / "services/etcd/raft/module_test.py").write_text("x = 2\n")
    assert compiled.prepare(root, tmp_path, {}) == first and len(builds) == 1
    (root / "services/etcd/raft/module.py").write_text("x = 2\n")
    assert compiled.prepare(root, tmp_path, {}) != first and len(builds) == 2


def test_compilation_can_be_disabled(root: Path, builds: list[Path], tmp_path: Path) -> None:
    assert compiled.prepare(root, tmp_path, {compiled.COMPILED_ENV: "no"}) is None
    assert not builds and not (tmp_path / "compiled").exists()


def test_a_missing_compiler_falls_back_to_interpretation(
    root: Path,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    def nothing(*_: object) -> Compiler:
        raise MirrorError("no mirror has gcc", "set STRAKE_MIRROR")

    monkeypatch.setattr(compiler, "locked_compiler", nothing)
    assert compiled.prepare(root, tmp_path, {}) is None
    output = capsys.readouterr().err
    assert output == (
        "note: etcd runs without its compiled modules: no mirror has gcc\nhint: set STRAKE_MIRROR\n"
    )


def test_an_unwritable_cache(
    root: Path, builds: list[Path], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "cache").write_text("a file")
    assert compiled.prepare(root, tmp_path / "cache", {}) is None
    assert "without its compiled modules" in capsys.readouterr().err and not builds
