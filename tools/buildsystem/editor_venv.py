"""A virtual environment in which plain pytest, editors and debuggers find every import.

It installs nothing: a `.pth` file adds the packages of the running Python, ruff, mypy and the
source tree. The modules for `.proto` files are generated into the environment, outside the packages
that they belong to. The `.pth` file therefore also loads `generated_finder`, an import hook that
finds them there.
"""

import shlex
import shutil
import sys
import sysconfig
import venv
from dataclasses import dataclass
from importlib import metadata
from pathlib import Path

from services.lib import files
from services.lib.proc import run
from tools.buildsystem import generated_finder
from tools.buildsystem.cache import content_key, install_locked

DIRECTORY = "dist/venv"
_WITH_PROTOS = ("services", "tests", "tools")
_STUB_PLUGINS = {"mypy": "main", "mypy_grpc": "grpc"}
"""protoc's plugins for type stubs, with their functions. Pants uses the same ones."""


@dataclass(frozen=True, slots=True)
class EditorTools:
    """The directories with the packages of grpcio-tools, ruff and mypy."""

    protoc: Path
    ruff: Path
    mypy: Path

    @classmethod
    def install(cls, root: Path, cache: Path) -> EditorTools:
        """Install each from its lock, unless the cache has it. Raises StrakeError."""
        locks = root / "3rdparty/python"
        return cls(
            install_locked(locks / "grpcio-tools.lock", cache / "protoc", "the protobuf compiler"),
            install_locked(locks / "ruff.lock", cache / "linters", "ruff"),
            install_locked(locks / "mypy.lock", cache / "linters", "mypy"),
        )


def provide(root: Path, tools: EditorTools) -> Path:
    """Create the environment of a source tree, unless it is up to date, and return its Python.

    Raises:
        ProgramError: protoc rejected a file.
    """
    target = root / DIRECTORY
    python = target / "bin/python"
    protos = sorted(file for top in _WITH_PROTOS for file in (root / top).rglob("*.proto"))
    inputs = (*protos, Path(__file__), Path(generated_finder.__file__))
    places = repr((root, tools, sys.prefix, protos)).encode()
    key = content_key([places, *(file.read_bytes() for file in inputs)]).encode()
    stamp = target / "inputs"
    if not (python.exists() and stamp.exists() and stamp.read_bytes() == key):
        stamp.unlink(missing_ok=True)
        _create(root, target, tools)
        _generate(root, protos, target, tools.protoc)
        files.write(stamp, key)
    return python


def _create(root: Path, target: Path, tools: EditorTools) -> None:
    for link in target.glob("bin/python*"):  # `venv` would keep the links to another interpreter.
        link.unlink()
    venv.create(target, symlinks=True)
    packages = Path(sysconfig.get_path("purelib", "venv", {"base": str(target)}))
    shutil.copyfile(generated_finder.__file__, packages / "strake_generated.py")
    generated = target / generated_finder.DIRECTORY
    paths = (_locked_packages(), root, generated, tools.ruff, tools.mypy)
    lines = (*paths, "import strake_generated; strake_generated.install()")
    (packages / "strake.pth").write_text("".join(f"{line}\n" for line in lines), "utf-8")
    _write_script(target / "bin/ruff", str(tools.ruff / "bin/ruff"))
    for name in ("mypy", "pytest"):
        _write_script(target / "bin" / name, str(target / "bin/python"), "-m", name)


def _locked_packages() -> Path:
    """Return the directory in which the running Python has the project's locked packages.

    It is found through pytest, because this Python may itself be an editor's environment, whose own
    site-packages has none of them.
    """
    return Path(str(metadata.distribution("pytest").locate_file("")))


def _generate(root: Path, protos: list[Path], target: Path, protoc: Path) -> None:
    generated = target / generated_finder.DIRECTORY
    shutil.rmtree(generated, ignore_errors=True)
    generated.mkdir()
    options = [f"--{kind}_out={generated}" for kind in ("python", "grpc_python", *_STUB_PLUGINS)]
    for name, function in _STUB_PLUGINS.items():
        plugin = target / f"protoc-gen-{name}"
        code = f"import mypy_protobuf.main as plugin; plugin.{function}()"
        _write_script(plugin, sys.executable, "-c", code)
        options.append(f"--plugin={plugin.name}={plugin}")
    run(
        [sys.executable, "-m", "grpc_tools.protoc", f"-I{root}", *options, *protos],
        env={"PYTHONPATH": str(protoc)},
    )


def _write_script(path: Path, *command: str) -> None:
    path.write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n', "utf-8")
    path.chmod(0o755)
