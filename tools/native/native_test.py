"""Tests that compile real modules, and tests of compilation failures."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from services.lib.proc import ProgramFailed
from services.lib.runtime.compiled import INDEX, ModuleIndex
from tests.harness.python import packages
from tools.native import Compiler, NativeError, build, install
from tools.native.compiler import locked_compiler, locked_interpreters
from tools.native.interpreters import installed_interpreter
from tools.workspace import store_dir

ROOT = Path(__file__).resolve().parents[2]
SHAPES = """\
from __future__ import annotations

class Shape:
    def __init__(self, side: int) -> None:
        self.side = side

    def area(self) -> int:
        return self.side * self.side
"""
SUMS = """\
from __future__ import annotations

from things.shapes import Shape

def total(sides: list[int]) -> int:
    return sum([Shape(side).area() for side in sides])
"""
OTHER_SUMS = """\
from __future__ import annotations

from things import sums

def total(sides: list[int]) -> int:
    return -sums.total(sides)
"""
USE = """\
import sys
from pathlib import Path
from tools.native import install
install(Path(sys.argv[1]))
import things.plain, things.sums
from things.other import sums
sides = [3, 1 << 70]
print(things.plain.__file__, things.sums.__file__, things.sums.total(sides), sums.total(sides))
print(things.sums.__name__, sums.__name__, *[name for name in sys.modules if "_sums" in name])
"""


@pytest.fixture(scope="module")
def mypyc() -> Path:
    """Install the locked mypyc."""
    return packages("mypyc")


@pytest.fixture(scope="module")
def compiler() -> Compiler:
    """Return the locked C compiler."""
    return locked_compiler(ROOT, store_dir())


@pytest.fixture()
def tree(tmp_path: Path) -> Path:
    """Create a package with three modules and a subpackage."""
    package = tmp_path / "tree" / "things"
    (package / "other").mkdir(parents=True)
    (package / "other/__init__.py").touch()
    (package / "other/sums.py").write_text(OTHER_SUMS)
    for name, text in {"__init__": "", "shapes": SHAPES, "sums": SUMS, "plain": ""}.items():
        (package / f"{name}.py").write_text(text)
    return package.parent


def test_compiled_modules_are_found_first(
    tree: Path, mypyc: Path, compiler: Compiler, tmp_path: Path
) -> None:
    made = tmp_path / "made"
    made.mkdir()
    modules = ["things.shapes", "things.sums", "things.other.sums"]
    build(tree, modules, mypyc, compiler, made)
    assert sorted(os.listdir(tmp_path)) == ["made", "tree"]
    done = subprocess.run(
        [sys.executable, "-c", USE, made],
        env={"PYTHONPATH": os.pathsep.join((str(tree), *sys.path))},
        capture_output=True,
        text=True,
        check=True,
        timeout=60,
    )
    plain, sums, total, negative, *names = done.stdout.split()
    assert plain.endswith(".py") and sums.endswith(".so")
    assert int(total) == -int(negative) == 9 + (1 << 140)
    assert names == ["things.sums", "things.other.sums"]


def test_a_module_with_wrong_types(
    tree: Path, mypyc: Path, compiler: Compiler, tmp_path: Path
) -> None:
    (tree / "things/shapes.py").write_text(SHAPES.replace("self.side * self.side", "'much'"))
    made = tmp_path / "made"
    made.mkdir()
    with pytest.raises(ProgramFailed, match="Incompatible return value"):
        build(tree, ["things.shapes"], mypyc, compiler, made)
    assert not list(made.iterdir())


@pytest.mark.parametrize("text", ["", "{}", '{"library": 1, "modules": 2}'])
def test_a_damaged_index(text: str, tmp_path: Path) -> None:
    (tmp_path / INDEX).write_text(text)
    with pytest.raises(NativeError, match=INDEX):
        install(tmp_path)


def test_an_already_imported_module_is_rejected(tmp_path: Path) -> None:
    ModuleIndex("x__mypyc", ("tools.native",)).write(tmp_path / INDEX)
    with pytest.raises(NativeError, match="imported already"):
        install(tmp_path)
    assert not any(str(tmp_path) in str(vars(finder)) for finder in sys.meta_path)


def test_debians_interpreter_loads_its_own_library(tree: Path) -> None:
    _, debians = locked_interpreters(ROOT, store_dir())
    compiler = locked_compiler(ROOT, store_dir(), debians)
    build(
        tree, ["things.shapes", "things.sums"], packages("mypyc", debians.version), compiler, tree
    )
    env = {"PYTHONPATH": os.pathsep.join((str(tree), str(ROOT)))}
    output = subprocess.check_output([debians.program, "-Bc", USE, tree], env=env, timeout=60)
    assert b"/modules-3.13.so" in output


UNSUPPORTED = {
    "free-threaded": ("cpython-314t-x86_64-linux-gnu", "is cpython-314t"),
    "musl": ("cpython-314-x86_64-linux-musl", "linux-musl"),
    "without headers": ("cpython-314-x86_64-linux-gnu", "has no Python.h"),
}


@pytest.mark.parametrize(("abi", "expected"), UNSUPPORTED.values(), ids=UNSUPPORTED)
def test_an_unsupported_interpreter_is_rejected(tmp_path: Path, abi: str, expected: str) -> None:
    program = tmp_path / "python"
    program.write_text(f"""#!/bin/sh\necho '["3.14", "{abi}", "/nowhere"]'\n""")
    program.chmod(0o755)
    with pytest.raises(NativeError, match=expected):
        installed_interpreter(str(program))
