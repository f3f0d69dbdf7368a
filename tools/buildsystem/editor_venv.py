"""A virtual environment in which plain pytest, editors and debuggers find every import.

It installs nothing: a `.pth` file adds the packages of the running Python and the source tree. The
modules for `.proto` files are generated into the environment, outside the packages that they belong
to. The `.pth` file therefore also loads `generated_finder`, an import hook that finds them there.
"""

from __future__ import annotations

import shutil
import sys
import sysconfig
import venv
from pathlib import Path

from services.lib.proc import run
from tools.buildsystem import generated_finder

_WITH_PROTOS = ("services", "tests", "tools")


def create(root: Path, target: Path, protoc: Path) -> Path:
    """Create or update the environment `target`, and return its Python.

    Args:
        protoc: a directory with the package grpcio-tools.

    Raises:
        ProgramError: protoc rejected a file.
    """
    for link in target.glob("bin/python*"):  # `venv` would keep the links to another interpreter.
        link.unlink()
    venv.create(target, symlinks=True)
    generated = target / generated_finder.DIRECTORY
    shutil.rmtree(generated, ignore_errors=True)
    generated.mkdir()
    protos = sorted(file for top in _WITH_PROTOS for file in (root / top).rglob("*.proto"))
    outputs = [f"--{kind}_out={generated}" for kind in ("python", "grpc_python", "pyi")]
    run(
        [sys.executable, "-m", "grpc_tools.protoc", f"-I{root}", *outputs, *protos],
        env={"PYTHONPATH": str(protoc)},
    )
    packages = Path(sysconfig.get_path("purelib", "venv", {"base": str(target)}))
    shutil.copyfile(generated_finder.__file__, packages / "strake_generated.py")
    paths = (sysconfig.get_path("purelib"), root, generated)
    lines = (*paths, "import strake_generated; strake_generated.install()")
    (packages / "strake.pth").write_text("".join(f"{line}\n" for line in lines), "utf-8")
    return target / "bin/python"
