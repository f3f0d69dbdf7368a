"""build-support/keep_bytecode.py: sandboxes share bytecode, and never run another's code."""

import runpy
import sys
from pathlib import Path

import pytest

from services.lib.proc import run

SCRIPT = Path(__file__).resolve().parents[2] / "build-support/keep_bytecode.py"
MODULE = "tools/part.py"


@pytest.fixture
def sandbox(tmp_path, monkeypatch):
    """Return a function that makes a sandbox with one module, and returns how Python imports it."""
    script = runpy.run_path(str(SCRIPT))

    def imported(name, source):
        (tmp_path / name / "tools").mkdir(parents=True)
        monkeypatch.chdir(tmp_path / name)
        Path(MODULE).write_text(source)
        for module in script["modules"]():
            script["link_bytecode"](module, str(tmp_path / "cache"))
        done = run([sys.executable, "-S", "-v", "-c", "import tools.part"], check=False)
        return done.text, done.stderr.decode()

    return imported


def test_a_second_sandbox_compiles_nothing_and_has_its_own_paths(sandbox, tmp_path):
    for name in ("first", "second"):
        output, log = sandbox(name, "print((lambda: 0).__code__.co_filename)")
        assert output == f"{tmp_path / name / MODULE}\n"
        assert f"matches {tmp_path / name / MODULE}" in log
    assert len(list((tmp_path / "cache").iterdir())) == 1


def test_another_content_of_the_same_size_gets_its_own_bytecode(sandbox):
    assert [sandbox(name, f"print({name!r})")[0] for name in "ab"] == ["a\n", "b\n"]


def test_a_syntax_error_is_left_to_the_import(sandbox):
    assert "SyntaxError" in sandbox("broken", "def")[1]
