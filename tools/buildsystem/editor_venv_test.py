from services.lib.proc import run
from tools.buildsystem import editor_venv

MOCK_PROTOC = """
import pathlib, sys
out = next(word for word in sys.argv if word.startswith("--python_out=")).partition("=")[2]
pathlib.Path(out, "services").mkdir()
pathlib.Path(out, "services/kv_pb2.py").write_text(pathlib.Path(sys.argv[-1]).read_text())
"""


def test_generated_modules_are_imported_from_their_packages_and_are_updated(tmp_path):
    for name, text in {"services/__init__.py": "", "grpc_tools/protoc.py": MOCK_PROTOC}.items():
        (tmp_path / name).parent.mkdir()
        (tmp_path / name).write_text(text)
    (tmp_path / "grpc_tools/__init__.py").touch()
    for version in (1, 2):
        (tmp_path / "services/kv.proto").write_text(f"print({version})")
        python = editor_venv.create(tmp_path, tmp_path / "dist/venv", tmp_path)
        assert run([python, "-I", "-c", "from services import kv_pb2"]).text == f"{version}\n"
