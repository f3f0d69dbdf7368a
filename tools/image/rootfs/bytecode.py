"""Reproducible compilation of Python bytecode, in place of Debian's postinst scripts.

The .pyc files are hash-based and unchecked (PEP 552), so they contain no timestamp. dm-verity
protects the root, so Python does not need to compare them with their sources on import.

Bytecode is specific to the interpreter version. This module must therefore run on the same Python
version as the image.
"""

from __future__ import annotations

import importlib.util
import marshal
import platform
import sys
import warnings
from collections.abc import Iterable, Iterator, Mapping

from tools.image.errors import ImageError
from tools.image.tree.nodes import Kind, Node, file

_HASH_BASED = (1).to_bytes(4, "little")


def check_interpreter(version: str) -> None:
    """Check that the running interpreter matches the version of a Debian Python package.

    Raises:
        ImageError: the versions differ.
    """
    if not version.startswith(platform.python_version()):
        raise ImageError(
            f"the image has Python {version}, but the tools tree has {platform.python_version()}",
            "update the lock so that both come from the same suites",
            command="./strake lock",
        )


def compiled(source: bytes, path: str) -> bytes:
    """Return the .pyc for a source that is installed at /`path`.

    Raises:
        SyntaxError, ValueError: the source does not compile.
    """
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        code = compile(source, f"/{path}", "exec", dont_inherit=True, optimize=0)
    digest = importlib.util.source_hash(source)
    return importlib.util.MAGIC_NUMBER + _HASH_BASED + digest + marshal.dumps(code)


def cache_path(path: str) -> str:
    """Return the .pyc path of a source: `a/b.py` → `a/__pycache__/b.cpython-313.pyc`."""
    folder, _, name = path.rpartition("/")
    return f"{folder}/__pycache__/{name.removesuffix('.py')}.{sys.implementation.cache_tag}.pyc"


def nodes(
    tree: Mapping[str, Node], roots: Iterable[str], strict_below: str = "\0"
) -> Iterator[Node]:
    """Yield a .pyc node for every Python source under `roots`, sorted by path.

    Sources that do not compile are skipped, because packages ship templates and test data as .py
    files. The default of `strict_below` matches no path.

    Raises:
        ImageError: a source under `strict_below` does not compile.
    """
    prefixes = tuple(f"{root}/" for root in roots)
    for path in sorted(tree):
        node = tree[path]
        if not path.endswith(".py") or not path.startswith(prefixes) or node.kind is not Kind.FILE:
            continue
        assert node.blob is not None
        try:
            data = compiled(node.blob.read(), path)
        except (SyntaxError, ValueError) as error:
            if path.startswith(strict_below):
                raise ImageError(f"/{path} does not compile: {error}") from error
            continue
        yield file(cache_path(path), data, node.origin)
