"""mypyc-compiled modules for an etcd server that runs from the source tree.

The modules are built once per source content and cached. If they cannot be built, the server runs
interpreted, with the same behaviour at about half the speed. `STRAKE_COMPILED=no` forces that.
"""

import os
import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from services.etcd.compiled_modules import MODULES, SOURCES
from services.lib.errors import StrakeError
from tools.buildsystem.cache import content_key, create_once, install_locked
from tools.native import build, compiler, install, interpreters
from tools.workspace import NAMED_CACHE

LOCK = "3rdparty/python/mypyc.lock"
NATIVE_TOOLS = "tools/native"
COMPILED_ENV = "STRAKE_COMPILED"


def activate(root: Path, cache: Path, env: Mapping[str, str] = os.environ) -> None:
    """Make imports use the server's compiled modules, if they are cached or can be built."""
    directory = prepare(root, cache, env)
    if directory is not None:
        install(directory)


def prepare(root: Path, cache: Path, env: Mapping[str, str] = os.environ) -> Path | None:
    """Return the directory of the compiled modules, building them if necessary.

    Returns None if compilation is disabled or fails. Progress and failures go to standard error.
    """
    if env.get(COMPILED_ENV) == "no":
        return None
    target = cache / "compiled" / content_key(_cache_inputs(root))
    try:
        create_once(target, lambda staging: compile_modules(root, cache, root, MODULES, staging))
    except StrakeError as error:
        print(
            f"note: etcd runs without its compiled modules: {error}",
            file=sys.stderr,
        )
        if error.hint:
            print(f"hint: {error.hint}", file=sys.stderr)
        return None
    return target


def compile_modules(
    root: Path,
    cache: Path,
    sources: Path,
    modules: Sequence[str],
    target: Path,
    python: interpreters.Interpreter = interpreters.DEFAULT_INTERPRETER,
) -> None:
    """Compile `modules` from `sources`, using the compilers locked in the tree at `root`.

    Raises:
        StrakeError: the compilers cannot be fetched, or compilation failed.
    """
    locked = compiler.locked_compiler(root, cache / "named" / NAMED_CACHE, python)
    mypyc = install_locked(root / LOCK, cache / "mypyc", "mypyc", python.version)
    what = f"the server's hot modules for Python {python.version}"
    print(f"compiling {what} (first use only)", file=sys.stderr)
    build(sources, modules, mypyc, locked, target)


def _cache_inputs(root: Path) -> Iterator[bytes]:
    """Yield every input of the compilation, for the cache key."""
    yield (root / LOCK).read_bytes()
    yield (root / compiler.LOCK).read_bytes()
    yield sys.version.encode()
    directories = [root / NATIVE_TOOLS, *(root / name for name in SOURCES)]
    for path in sorted(path for directory in directories for path in directory.rglob("*.py")):
        if not path.name.endswith("_test.py") and not path.name.endswith("_pb2.py"):
            yield str(path.relative_to(root)).encode()
            yield path.read_bytes()
    yield "\n".join(MODULES).encode()
