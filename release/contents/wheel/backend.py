"""The PEP 517 build backend that `pyproject.toml` names, which pip calls to build this tree.

Its only third-party import is `grpc_tools`, which pip installs as a build requirement.
"""

from __future__ import annotations

import os
import platform
import sys
import sysconfig
import tempfile
from collections.abc import Mapping
from importlib import import_module
from pathlib import Path

from release.contents.wheel import contents
from release.contents.wheel.archive import Wheel
from release.contents.wheel.errors import WheelError
from release.contents.wheel.modules import GENERATED_FROM
from release.contents.wheel.tree import source_archive
from services.lib.proc import ProgramError, run

_RELEASED_PYTHONS = ("3.13", "3.15")
"""The CPython versions that a release's compiled wheel supports."""


def build_wheel(
    wheel_directory: str,
    config_settings: Mapping[str, object] | None = None,
    metadata_directory: str | None = None,
) -> str:
    """Build a wheel from the working directory and return its file name.

    The wheel includes compiled modules if this interpreter supports them and they can be built
    here. Otherwise it is a pure Python wheel.
    """
    if _supports_compiled():
        try:
            return _write(wheel_directory, _compiled(Path.cwd()))
        except ProgramError as error:
            print(f"note: etcd will run uncompiled, at half the speed: {error}", file=sys.stderr)
    return _write(wheel_directory, _package(Path.cwd()).pure())


def build_sdist(sdist_directory: str, config_settings: Mapping[str, object] | None = None) -> str:
    """Build a source distribution from the working directory and return its file name."""
    root = Path.cwd()
    return _write(sdist_directory, contents.source_distribution(root, _package(root)))


def _supports_compiled() -> bool:
    here = sys.implementation.name, sysconfig.get_platform(), platform.libc_ver()[0]
    enabled = os.environ.get("STRAKE_COMPILED") != "no"
    return enabled and here == ("cpython", "linux-x86_64", "glibc")


def _compiled(root: Path) -> Wheel:
    """Build the compiled wheel with `strake package` and locked compilers. Raises ProgramError."""
    # By default, `package` compiles for the released versions. Any other interpreter must be named,
    # including a free-threaded one, whose ABI flags make it 3.15t.
    released = sysconfig.get_python_version() + sys.abiflags in _RELEASED_PYTHONS
    argv = ["package"] if released else ["package", "--python", sys.executable]
    with tempfile.TemporaryDirectory() as output:
        run([root / "strake", *argv, "--directory", output], base=os.environ, on_line=print)
        (path,) = Path(output).glob(f"*-{contents.PLATFORM}.whl")
        return Wheel(path.name, path.read_bytes())


def _write(directory: str, output: Wheel) -> str:
    (Path(directory) / output.name).write_bytes(output.data)
    return output.name


def _package(root: Path) -> contents.Package:
    with tempfile.TemporaryDirectory() as generated:
        _compile(root, Path(generated))
        return contents.strake(root, Path(generated), source_archive(root))


def _compile(root: Path, target: Path) -> None:
    """Compile the tree's `.proto` files to Python modules. Raises WheelError if protoc fails."""
    names = sorted(str(path.relative_to(root)) for path in root.glob(GENERATED_FROM))
    protoc = import_module("grpc_tools.protoc")
    if protoc.main(["protoc", f"-I{root}", f"--python_out={target}", *names]):
        raise WheelError("a .proto file does not compile", "see the output of protoc above")
