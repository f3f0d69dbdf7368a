import pytest

from services.lib.proc import run
from tools.buildsystem import editor_venv
from tools.buildsystem.editor_venv import EditorTools

MOCK_PROTOC = """
import pathlib, sys
out = next(word for word in sys.argv if word.startswith("--python_out=")).partition("=")[2]
pathlib.Path(out, "services").mkdir()
pathlib.Path(out, "services/kv_pb2.py").write_text(pathlib.Path(sys.argv[-1]).read_text())
"""
FILES = {
    "services/__init__.py": "",
    "services/kv.proto": "print(1)",
    "installed/grpc_tools/__init__.py": "",
    "installed/grpc_tools/protoc.py": MOCK_PROTOC,
    "installed/bin/ruff": '#!/bin/sh\necho ruff "$@"',
    "installed/mypy.py": "import sys; print('mypy', *sys.argv[1:])",
}


@pytest.fixture
def root(tmp_path):
    root = tmp_path / "a clone"
    for name, text in FILES.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    (root / "installed/bin/ruff").chmod(0o755)
    return root


def provide(root):
    return editor_venv.provide(root, EditorTools(*[root / "installed"] * 3))


def test_generated_modules_are_imported_from_their_packages_and_are_updated(root):
    for version in (1, 2):
        (root / "services/kv.proto").write_text(f"print({version})")
        python = provide(root)
        assert run([python, "-I", "-c", "from services import kv_pb2"]).text == f"{version}\n"


def test_an_environment_that_is_up_to_date_is_left_alone(root):
    python = provide(root)
    (root / "installed/grpc_tools/protoc.py").write_text("raise SystemExit(1)")
    assert provide(root) == python


@pytest.mark.parametrize("program", ["ruff", "mypy", "pytest"])
def test_an_editor_finds_its_programs_beside_the_interpreter(root, program):
    assert run([provide(root).with_name(program), "--version"]).text.startswith(f"{program} ")
