"""The table in /usr/lib/selinux/labels, which assigns SELinux types to paths."""

from __future__ import annotations

from dataclasses import dataclass
from fnmatch import fnmatchcase

from services.lib.errors import StrakeError

TABLE = "usr/lib/selinux/labels"
_SCOPES = ("tree", "top", "dir")


@dataclass(frozen=True, slots=True)
class Rule:
    """A line of the table. `path` may contain wildcards.

    The scope `tree` covers the path and everything below it, and `dir` only the directory. `top` is
    like `tree` for new files, but the existing files below the path keep their labels.
    """

    type: str
    scope: str
    path: str

    def covers(self, path: str) -> bool:
        """Return whether the rule labels an existing file."""
        wanted = parts(self.path)
        names = parts(path)
        deep_enough = len(names) == len(wanted) or (
            len(names) > len(wanted) and self.scope == "tree"
        )
        return deep_enough and all(map(fnmatchcase, names, wanted))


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


def parts(path: str) -> list[str]:
    """Return the components of a path."""
    return [part for part in path.split("/") if part not in ("", ".")]
