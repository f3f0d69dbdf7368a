import subprocess
import sys
from pathlib import Path

from services.lib.runtime import launcher
from tools.image.rootfs import generated_code
from tools.image.tree.nodes import file

MAIN = """
import sys
from dataclasses import dataclass

compiled = []
sys.addaudithook(lambda event, given: event == "compile" and compiled.append(given[0]))

@dataclass(frozen=True)
class Point:
    "A point."
    {0}: int = 1

if __name__ == "__main__":
    print(Point(), any(b"{0}" in source for source in compiled))
"""
SOURCES = {
    "services/__init__.py": "",
    "services/lib/__init__.py": "",
    "services/lib/runtime/__init__.py": "",
    "services/lib/runtime/launcher.py": Path(launcher.__file__).read_text(),
    "services/main.py": MAIN.format("built"),
    "services/needs_a_library.py": "import absent",
}


def test_the_launcher_compiles_only_the_classes_that_changed_since_the_build(tmp_path):
    tree = {f"py/{path}": file(f"py/{path}", text.encode(), "") for path, text in SOURCES.items()}
    for node in (*tree.values(), *generated_code.nodes(tree, "py")):
        if node.blob:
            (tmp_path / node.path).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / node.path).write_bytes(node.blob.read())

    def launch():
        argv = [sys.executable, "-SBm", launcher.__name__, "services.main"]
        return subprocess.check_output(argv, cwd=tmp_path / "py", env={}, text=True)

    assert launch() == "Point(built=1) False\n"
    (tmp_path / "py/services/main.py").write_text(MAIN.format("pushed"))
    assert launch() == "Point(pushed=1) True\n"
