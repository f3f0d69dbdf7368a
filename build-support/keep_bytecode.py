"""Give the modules in a test's sandbox their bytecode, and then run a command there.

    python3 build-support/keep_bytecode.py COMMAND...

Each sandbox is new, so each batch of tests would compile its imports again. This script keeps the
bytecode of every content that it has seen in the virtual environment, and links it into the
sandbox's `__pycache__` directories. Python checks such a file by the hash of its source (PEP 552).

It uses only the standard library, so that tests need not depend on any other file for it.
"""

from __future__ import annotations

import importlib.util
import os
import sys
from collections.abc import Iterator

PACKAGES = ("cli", "release", "services", "tests", "tools")


def modules() -> Iterator[str]:
    """Yield the paths of the sandbox's modules. pytest compiles tests in a way of its own."""
    for package in PACKAGES:
        for directory, _, names in os.walk(package):
            for name in names:
                if name.endswith(".py") and not name.endswith(("_test.py", "conftest.py")):
                    yield os.path.join(directory, name)


def link_bytecode(module: str, cache: str) -> None:
    """Link a module's bytecode from the cache, after compiling it if that lacks it."""
    with open(module, "rb") as source:
        kept = os.path.join(cache, f"{importlib.util.source_hash(source.read()).hex()}.pyc")
    if not os.path.exists(kept):
        import py_compile  # Most runs compile nothing.

        mode = py_compile.PycInvalidationMode.CHECKED_HASH
        if not py_compile.compile(module, kept, invalidation_mode=mode, quiet=2):
            return  # The test that imports it reports the syntax error.
    link = importlib.util.cache_from_source(module)
    os.makedirs(os.path.dirname(link), exist_ok=True)
    os.symlink(kept, link)


if __name__ == "__main__":
    for path in modules():
        link_bytecode(path, os.path.join(sys.prefix, "bytecode"))
    os.execv(sys.argv[1], sys.argv[1:])
