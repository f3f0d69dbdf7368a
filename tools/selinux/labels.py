"""What the build derives from the table that assigns SELinux types to paths.

A rule of the table has a type, a scope and a path, as in `var_log_t dir /var/log`. A later rule
overrides an earlier one. The scope `tree` covers the path and everything below it. The scope `dir`
covers only the directory. Its contents are `data_t`, unless another rule names them.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase

from services.lib.errors import StrakeError
from services.lib.machine.label_table import TABLE, Rule, context, parse, parts

__all__ = [
    "TABLE",
    "Rule",
    "context",
    "file_contexts",
    "parse",
    "rules_below",
    "tmpfiles",
    "transitions",
    "type_of",
]

_FILE_CLASSES = ("file", "dir", "lnk_file", "chr_file", "blk_file", "sock_file", "fifo_file")


def type_of(rules: Sequence[Rule], path: str) -> str:
    """Return the type of a file in the image. Raises StrakeError if no rule covers it."""
    for rule in reversed(rules):
        if rule.covers(path):
            return rule.type
    raise StrakeError(f"/{TABLE} has no type for {path}", "add a line for / with the scope tree")


def rules_below(rules: Sequence[Rule], name: str) -> list[Rule]:
    """Return the rules that can cover a top-level entry, such as `usr`, or a path below it.

    These are the rule for `/`, and the rules whose first path component matches `name`.
    """

    def may_cover(rule: Rule) -> bool:
        components = parts(rule.path)
        return not components or fnmatchcase(name, components[0])

    return list(filter(may_cover, rules))


def transitions(rules: Sequence[Rule]) -> str:
    """Return the CIL rules by which the kernel labels the table's paths when they are created.

    A type transition sees only the new file's name and the type of its directory.

    Raises:
        StrakeError: the directory of a path is not in the table.
    """
    return "".join(f"{line}\n" for line in sorted(set(_transitions(rules))))


def _transitions(rules: Sequence[Rule]) -> Iterator[str]:
    """Yield the type transitions, of which there are two kinds.

    A new file inherits the type of its directory by default. The first kind prevents that in a
    directory with the scope `dir`: new files there get the type of the rule for `DIRECTORY/*`, or
    else `data_t`.

    The second kind gives a rule's own path its type: a directory named `log` that is created in a
    directory of type `var_t` becomes `var_log_t`. Paths directly below `/`, and names with a
    wildcard, get no such transition.
    """
    types = {rule.path: rule.type for rule in rules}
    for rule in rules:
        if rule.scope == "dir":
            inside = types.get(f"{rule.path}/*", "data_t")
            for name in _FILE_CLASSES:
                yield f"(typetransition domain {rule.type} {name} {inside})"
        yield from _named_transitions(rule, types)


def _named_transitions(rule: Rule, types: dict[str, str]) -> Iterator[str]:
    parent, name = posixpath.split(rule.path)
    if parent == "/" or "*" in name:
        return
    if parent not in types:
        raise StrakeError(f"/{TABLE} has {rule.path}, but not {parent}", "add a line for it")
    # Only in /etc does the table name regular files.
    kinds = ("dir", "file") if parent == "/etc" else ("dir",)
    for kind in kinds:
        yield f'(typetransition domain {types[parent]} {kind} "{name}" {rule.type})'


def file_contexts(rules: Sequence[Rule]) -> str:
    """Return file_contexts(5), with which systemd and the shadow tools label what they write.

    The result has only literal paths, and no patterns such as `/etc/.*`, for two reasons. Each
    program would have to compile the patterns. And systemd-tmpfiles would relabel the files in /etc
    that they match. /etc is an overlayfs, so that would copy those files from the image to STATE,
    the writable partition.
    """
    return "".join(
        f"{rule.path.replace('.', '[.]')} {context(rule.type)}\n" for rule in _literal(rules)
    )


def tmpfiles(rules: Sequence[Rule]) -> str:
    """Return tmpfiles.d(5) lines that label the directories in /var at every boot."""
    header = "# A directory that is moved here, or is the root of another disk, needs its label.\n"
    return header + "".join(
        f"z {rule.path}\n" for rule in _literal(rules) if rule.path.startswith("/var/")
    )


def _literal(rules: Sequence[Rule]) -> list[Rule]:
    return [rule for rule in rules if "*" not in rule.path and rule.path != "/"]
