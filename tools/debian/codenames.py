"""Data files that serve several releases of Debian, each of which is named by its codename.

    [[omit]]                    for every release
    paths = ["sound/*"]

    [[only.trixie.omit]]        for one release
    paths = ["fs/reiserfs/*"]

The table `[only.CODENAME]` has the schema of the file itself, and is merged into it: its lists are
appended, its tables are merged, and its other values take precedence.
"""

from __future__ import annotations

import tomllib
from collections.abc import Mapping
from typing import Any

from services.lib.errors import StrakeError
from services.lib.text import textfile, toml
from services.lib.text.toml import StringFormat, Table

CODENAME = StringFormat(r"[a-z]+", "a codename of Debian, such as trixie")
ONLY = "only"
CHOICE = "debian"
"""The key with which a package list chooses its release."""


def parse(text: str, name: str, error: type[StrakeError], codename: str = "") -> Table:
    """Like `toml.parse`, for one release. By default, that is the one which the file chooses."""
    chosen, _ = declared(text, name, error)
    common = tomllib.loads(textfile.normalize(text))
    common.pop(CHOICE, None)
    own = common.pop(ONLY, {}).get(codename or chosen, {})
    return Table(_merged(common, own), name, error)


def declared(text: str, name: str, error: type[StrakeError]) -> tuple[str, tuple[str, ...]]:
    """Return the release that a file chooses, or "", and all that it has a table for."""
    top = toml.parse(text, name, error)
    known = tuple(top.table(ONLY, required=False).tables())
    chosen = top.string(CHOICE, CODENAME, "")
    if chosen and chosen not in known:
        top.fail(f"{CHOICE} = {chosen!r} has no table [{ONLY}.{chosen}]")
    return chosen, known


def _merged(common: Mapping[str, Any], own: Mapping[str, Any]) -> dict[str, Any]:
    merged = dict(common)
    for key, value in own.items():
        before = common.get(key)
        if isinstance(before, dict) and isinstance(value, dict):
            merged[key] = _merged(before, value)
        elif isinstance(before, list) and isinstance(value, list):
            merged[key] = [*before, *value]
        else:
            merged[key] = value
    return merged
