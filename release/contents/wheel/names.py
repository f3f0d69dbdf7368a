"""Map the repository's module names to installed names, and rewrite source code to use them.

The top-level packages (`services`, `tools`, `cli`, `release`, `tests`) would collide with other
packages in site-packages, so they are installed under `strake`. The clients become `strake.etcd`
and `strake.buildkit`. Everything else is private and gets an underscore, as in `strake._tools`.

Names are rewritten in import statements and in string literals, including docstrings. In strings,
`./strake` also becomes `strake`.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Callable, Iterator
from typing import Final

from release.contents.wheel.errors import WheelError

TOP: Final = ("cli", "release", "services", "tests", "tools")
MOVED: Final = {
    "services.etcd.client": "strake.etcd",
    "services.lib.buildkit": "strake.buildkit",
    "google.protobuf.descriptor_pool": "strake._pool",
}
"""Modules with a special installed name: the public clients and `release.contents.wheel.pool`."""

_TOP = "|".join(TOP)
_FROM = re.compile(r"from\s+[\w.]+")
_MODULE_IN_STRING = re.compile(rf"(?<![\w./-])(?:{_TOP})(?:(?:\.\w+)+|(?=\.\{{))")
"""A module name in a string, or a top-level package followed by an f-string field."""


def installed_name(module: str) -> str:
    """Return the installed name of a module. Third-party names are returned unchanged."""
    for old_name, new_name in MOVED.items():
        if f"{module}.".startswith(f"{old_name}."):
            return new_name + module[len(old_name) :]
    return f"strake._{module}" if module.partition(".")[0] in TOP else module


def renamed(source: str, is_module: Callable[[str], bool], where: str) -> str:
    """Return a module's source code, rewritten to use installed names.

    Args:
        is_module: tests whether a module exists, since strings may merely look like module names.
        where: the file name to use in error messages.

    Raises:
        WheelError: the source has a syntax error, or an import cannot be rewritten to bind the same
            name.
    """
    try:
        tree = ast.parse(source)
    except SyntaxError as error:
        raise WheelError(f"{where}:{error.lineno}: {error.msg}") from error

    def in_text(match: re.Match[str]) -> str:
        name = match[0]
        if "." not in name:  # A top-level package, before an f-string field.
            return installed_name(name)
        # The name may end in a class or a function, so only its first two parts must be a module.
        subpackage = ".".join(name.split(".")[:2])
        return installed_name(name) if is_module(subpackage) else name

    data = source.encode()  # The columns of `ast` count bytes of UTF-8.
    line_offsets = [0]
    for line in data.splitlines(keepends=True):
        line_offsets.append(line_offsets[-1] + len(line))
    copied_to = 0
    parts = []
    for node in sorted(_rewritable_nodes(tree), key=lambda node: (node.lineno, node.col_offset)):
        begin = line_offsets[node.lineno - 1] + node.col_offset
        assert node.end_lineno is not None and node.end_col_offset is not None
        end = line_offsets[node.end_lineno - 1] + node.end_col_offset
        text = data[begin:end].decode()
        if isinstance(node, ast.Import | ast.ImportFrom):
            text = _renamed_import(node, text, where)
        else:
            text = _MODULE_IN_STRING.sub(in_text, text).replace("./strake", "strake")
        parts += [data[copied_to:begin], text.encode()]
        copied_to = end
    return b"".join([*parts, data[copied_to:]]).decode()


_RewritableNode = ast.Import | ast.ImportFrom | ast.Constant | ast.JoinedStr


def _rewritable_nodes(tree: ast.AST) -> Iterator[_RewritableNode]:
    """Yield the import statements and string literals. An f-string counts as a single node."""
    for node in ast.iter_child_nodes(tree):
        if isinstance(node, ast.Import | ast.ImportFrom | ast.JoinedStr):
            yield node
        elif isinstance(node, ast.Constant):
            if isinstance(node.value, str):
                yield node
        else:
            yield from _rewritable_nodes(node)


def _renamed_from_import(node: ast.ImportFrom, text: str, error_message: str) -> str:
    if node.level or not node.module:
        return text
    for alias in node.names:
        moved = MOVED.get(f"{node.module}.{alias.name}")
        if moved and len(node.names) > 1:
            raise WheelError(error_message, f"import {alias.name} in a line of its own")
        if moved:
            package, _, name = moved.rpartition(".")
            return f"from {package} import {name} as {alias.asname or alias.name}"
    return _FROM.sub(f"from {installed_name(node.module)}", text, count=1)


def _renamed_import(node: ast.Import | ast.ImportFrom, text: str, where: str) -> str:
    """Rewrite an import so that it binds the same names. Raises WheelError if impossible."""
    message = f"{where}:{node.lineno}: this import cannot be renamed"
    if isinstance(node, ast.ImportFrom):
        return _renamed_from_import(node, text, message)
    if all(installed_name(alias.name) == alias.name for alias in node.names):
        return text
    if len(node.names) > 1 or not node.names[0].asname:
        raise WheelError(message, "write `from PACKAGE import MODULE`")
    return f"import {installed_name(node.names[0].name)} as {node.names[0].asname}"
