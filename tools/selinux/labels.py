"""The table in /usr/lib/selinux/labels, which assigns SELinux types to paths."""

from __future__ import annotations

import posixpath
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase

from services.lib.errors import StrakeError

TABLE = "usr/lib/selinux/labels"
_SCOPES = ("tree", "top", "dir")
_FILE_CLASSES = ("file", "dir", "lnk_file", "chr_file", "blk_file", "sock_file", "fifo_file")


@dataclass(frozen=True, slots=True)
class Rule:
    """A line of the table, whose header explains the scopes. `path` may contain wildcards."""

    type: str
    scope: str
    path: str

    def covers(self, path: str) -> bool:
        """Return whether the rule labels an existing file."""
        wanted, parts = _parts(self.path), _parts(path)
        deep_enough = len(parts) == len(wanted) or (
            len(parts) > len(wanted) and self.scope == "tree"
        )
        return deep_enough and all(map(fnmatchcase, parts, wanted))


def parse(text: str) -> list[Rule]:
    """Parse the table. Raises StrakeError for a malformed line."""
    rules = []
    for number, line in enumerate(text.splitlines(), 1):
        fields = line.split()
        if not fields or fields[0].startswith("#"):
            continue
        if len(fields) != 3 or fields[1] not in _SCOPES or not fields[2].startswith("/"):
            raise StrakeError(
                f"/{TABLE}:{number}: invalid line",
                f"write a type, a scope ({', '.join(_SCOPES)}) and an absolute path",
            )
        rules.append(Rule(*fields))
    return rules


def context(file_type: str) -> str:
    """Return the complete label of a file with this type."""
    return f"system_u:object_r:{file_type}:s0"


def type_of(rules: Sequence[Rule], path: str) -> str:
    """Return the type of a file in the image. Raises StrakeError if no rule covers it."""
    for rule in reversed(rules):
        if rule.covers(path):
            return rule.type
    raise StrakeError(f"/{TABLE} has no type for {path}", "add a line for / with the scope tree")


def transitions(rules: Sequence[Rule]) -> str:
    """Return the CIL rules by which the kernel labels the table's paths when they are created.

    A type transition sees only the new file's name and the type of its directory.

    Raises:
        StrakeError: the directory of a path is not in the table.
    """
    return "".join(f"{line}\n" for line in sorted(set(_transitions(rules))))


def _transitions(rules: Sequence[Rule]) -> Iterator[str]:
    types = {rule.path: rule.type for rule in rules}
    for rule in rules:
        if rule.scope == "dir":
            inside = types.get(f"{rule.path}/*", "data_t")
            for name in _FILE_CLASSES:
                yield f"(typetransition domain {rule.type} {name} {inside})"
        parent, name = posixpath.split(rule.path)
        if parent == "/" or "*" in name:
            continue
        if parent not in types:
            raise StrakeError(f"/{TABLE} has {rule.path}, but not {parent}", "add a line for it")
        # Only in /etc does the table name regular files.
        kinds = ("dir", "file") if parent == "/etc" else ("dir",)
        for kind in kinds:
            yield f'(typetransition domain {types[parent]} {kind} "{name}" {rule.type})'


def file_contexts(rules: Sequence[Rule]) -> str:
    """Return file_contexts(5), with which systemd and the shadow tools label what they write.

    It has no patterns. Each program would have to compile them, and systemd-tmpfiles would label
    files in /etc, which copies them from the image to STATE.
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


def _parts(path: str) -> list[str]:
    return [part for part in path.split("/") if part not in ("", ".")]
