"""Generated protobuf modules for programs that run from the source tree.

Pants generates its own copies. These are generated with the same protoc
(`3rdparty/python/grpcio-tools.lock`) and cached by content. They become importable when their
directories are appended to the `__path__` of their packages.
"""

import importlib
import sys
from collections.abc import Callable, Iterable
from pathlib import Path

from release.contents.wheel.modules import GENERATED_FROM
from services.lib.proc import run
from tools.buildsystem.cache import content_key, create_once, install_locked

LOCK = "3rdparty/python/grpcio-tools.lock"
COMPILE_TIMEOUT_S = 120.0

Compiler = Callable[[Path, Iterable[str], Path], None]
"""A function that compiles the named files below a root into an output directory."""


def activate(root: Path, cache: Path, pattern: str = GENERATED_FROM) -> None:
    """Make the generated modules of a source tree importable. Raises the errors of `prepare`."""
    output = prepare(root, cache, pattern)
    for directory in sorted({path.parent.relative_to(root) for path in root.glob(pattern)}):
        package = importlib.import_module(".".join(directory.parts))
        package.__path__.append(str(output / directory))


def prepare(root: Path, cache: Path, pattern: str = GENERATED_FROM) -> Path:
    """Return the directory with a source tree's generated modules, creating it if necessary.

    Args:
        pattern: the glob of the `.proto` files. It defaults to those of the services.

    Raises:
        CacheError: the cache cannot be written.
        ProgramError: protoc cannot be installed, or it rejected a file.
    """

    def compiler(root: Path, names: Iterable[str], target: Path) -> None:
        protoc = install_locked(root / LOCK, cache / "protoc", "the protobuf compiler")
        _compile(protoc, root, names, target)

    return generated(root, sorted(root.glob(pattern)), cache, compiler)


def generated(root: Path, files: Iterable[Path], cache: Path, compiler: Compiler) -> Path:
    """Return the cached directory of modules for `files`, compiling them if necessary."""
    names = [str(path.relative_to(root)) for path in files]
    contents = (name.encode() + b"\0" + (root / name).read_bytes() for name in names)
    target = cache / "protos" / content_key(contents)
    create_once(target, lambda staging: compiler(root, names, staging))
    return target


def _compile(protoc: Path, root: Path, names: Iterable[str], target: Path) -> None:
    run(
        [sys.executable, "-m", "grpc_tools.protoc", f"-I{root}", f"--python_out={target}", *names],
        env={"PYTHONPATH": str(protoc)},
        timeout=COMPILE_TIMEOUT_S,
    )
