"""Build-time checks of the systemd units and presets that come from the overlay or a brand.

At run time, systemd only logs a warning for most errors in these files. These checks fail the build
instead. They find malformed lines, services without a command, missing programs, and presets that
enable missing units. The names of settings are not validated.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from services.lib.systemd import unit_file
from tools.image.rootfs.presets import template
from tools.image.rootfs.units import SUFFIXES, SYSTEM, USER, Scope
from tools.image.tree.nodes import Kind, Node, content, real_path

CHECKED_ORIGINS = ("overlay", "brand")
"""The origins of the files to check. Files from packages are not checked."""

_PROGRAM_PREFIXES = "-@:+!|"
"""The characters that may precede the program in an Exec setting (systemd.service(5))."""
_IMAGE_DIRECTORIES = ("/usr/", "/bin/", "/sbin/", "/lib/")
_USR_LOCAL = "/usr/local/"
"""This directory is on the STATE partition, so its content is unknown at build time."""
_GLOBS = frozenset("*?[")
_COMMAND_KEYS = ("ExecStart", "ExecStop", "SuccessAction")


def problems(tree: Mapping[str, Node]) -> list[str]:
    """Return a sorted list of messages, one per problem, each starting with the file's path."""
    return sorted(
        line
        for scope in (SYSTEM, USER)
        for path, node in tree.items()
        if node.origin in CHECKED_ORIGINS and node.kind is Kind.FILE
        for line in _check_file(tree, scope, path)
    )


def _check_file(tree: Mapping[str, Node], scope: Scope, path: str) -> Iterator[str]:
    if path.startswith(f"{scope.presets}/") and path.endswith(".preset"):
        yield from _check_preset(tree, scope, path)
        return
    name, _, rest = path.removeprefix(f"{scope.units}/").partition("/")
    if not path.startswith(f"{scope.units}/"):
        return
    if name.endswith(SUFFIXES) and not rest:
        yield from _check_lines(tree, path)
        if name.endswith(".service") and not _has_command(tree, scope, name):
            yield f"/{path}: the service has no command; add ExecStart="
    elif name.removesuffix(".d").endswith(SUFFIXES) and rest.endswith(".conf"):
        yield from _check_lines(tree, path)


def _check_preset(tree: Mapping[str, Node], scope: Scope, path: str) -> Iterator[str]:
    for line_number, line in enumerate(_text(tree, path).splitlines(), 1):
        action, *rest = line.split() or [""]
        if action != "enable" or not rest or _GLOBS & set(rest[0]):
            continue
        unit = rest[0]
        if not any(f"{scope.units}/{name}" in tree for name in (unit, template(unit))):
            yield f"/{path}:{line_number}: enables {unit}, which is missing; remove the line"


def _check_lines(tree: Mapping[str, Node], path: str) -> Iterator[str]:
    for entry in unit_file.entries(_text(tree, path)):
        line_number = entry.line_number
        if entry.kind is unit_file.Kind.BAD_ASSIGNMENT:
            yield f"/{path}:{line_number}: invalid line: {entry.line}; expected NAME=VALUE"
        elif entry.key.startswith("Exec"):
            program = entry.value.lstrip(_PROGRAM_PREFIXES).partition(" ")[0]
            if not _may_exist(tree, program):
                yield f"/{path}:{line_number}: runs {program}, which is missing"


def _has_command(tree: Mapping[str, Node], scope: Scope, name: str) -> bool:
    """Return whether a service or one of its drop-ins sets a command or a SuccessAction=."""
    unit = f"{scope.units}/{name}"
    texts = [_text(tree, path) for path in tree if path == unit or path.startswith(f"{unit}.d/")]
    return any(
        entry.key.startswith(_COMMAND_KEYS) for text in texts for entry in unit_file.entries(text)
    )


def _may_exist(tree: Mapping[str, Node], program: str) -> bool:
    """Return False only if it is certain at build time that a program is missing."""
    # Specifiers, variables and quotes are not interpreted here.
    if not program or any(mark in program for mark in "%$\"'"):
        return True
    if "/" not in program:
        return any(f"usr/{directory}/{program}" in tree for directory in ("bin", "sbin"))
    if program.startswith(_USR_LOCAL) or not program.startswith(_IMAGE_DIRECTORIES):
        return True
    return real_path(tree, program.lstrip("/")) in tree


def _text(tree: Mapping[str, Node], path: str) -> str:
    return content(tree, path).decode("utf-8", "replace")
