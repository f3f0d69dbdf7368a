"""The allowlist of setuid and setgid files, file capabilities and text relocations.

The policy file is TOML. Every entry needs a reason:

    [[setid]]
    path = "/usr/bin/sudo"
    mode = "4755"
    reason = "core administers the machine"

    [[drop]]          # the setuid and setgid bits are cleared when the tree is built
    path = "/usr/bin/chsh"
    reason = "shells are set by the image"

    [[capability]]
    path = "/usr/bin/ping"
    grants = "cap_net_raw=ep"
    reason = "network diagnostics without root"

    [[textrel]]
    path = "/usr/lib/x.so"
    reason = "..."
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from services.lib.text.toml import StringFormat, Table
from tools.debian import codenames
from tools.elf.errors import PolicyError

_PATH = StringFormat(r"/.+", "an absolute path")
_MODE = StringFormat(r"[2467][0-7]{3}", "an octal mode with the setuid or setgid bit, such as 4755")


@dataclass(frozen=True, slots=True)
class Policy:
    """The allowed exceptions, by absolute path.

    `setid` holds the exact permission bits that are allowed, and `capability` the allowed
    capabilities in setcap(8) syntax. `drop` lists the files whose setuid and setgid bits are
    cleared when the tree is built.
    """

    setid: Mapping[str, int] = field(default_factory=dict)
    drop: frozenset[str] = frozenset()
    capability: Mapping[str, str] = field(default_factory=dict)
    textrel: frozenset[str] = frozenset()


def parse_policy(text: str, name: str, debian: str = "") -> Policy:
    """Parse a policy file for the codename `debian`. `name` identifies the file in errors.

    Raises:
        PolicyError: the TOML is invalid, a key is unknown or missing, or a path is listed twice.
    """
    with codenames.parse(text, name, PolicyError, debian) as top:
        return Policy(
            setid={path: int(row.string("mode", _MODE), 8) for path, row in _rows(top, "setid")},
            drop=frozenset(path for path, _ in _rows(top, "drop")),
            capability={path: row.string("grants") for path, row in _rows(top, "capability")},
            textrel=frozenset(path for path, _ in _rows(top, "textrel")),
        )


def _rows(top: Table, key: str) -> list[tuple[str, Table]]:
    """Return (path, row) pairs. Each row must have a reason and a unique path."""
    rows = [(row.string("path", _PATH), row) for row in top.table_array(key, "path")]
    paths = [path for path, _ in rows]
    for path, row in rows:
        row.string("reason")
        if paths.count(path) > 1:
            row.fail("is listed twice")
    return rows
