"""Take the current holds or audit decisions to a hotfix branch, and keep those that it added.

A hotfix branch gets holds.toml and audit.toml from the main branch. For example, if main holds
podman and the hotfix branch has added a hold on openssl, the branch ends up with both.
"""

import datetime
import json
import tomllib
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

from release.contents.notes import CARRY_SUBJECT
from release.source_tree import settings
from release.source_tree.git import WorkTree
from release.workflows.hotfix.errors import HotfixError

_Entry = dict[str, Any]


def take(tree: WorkTree, source: str, path: Path, table: str, log: Callable[[str], None]) -> None:
    """Write the file at `path` as the commit `source` has it, plus the branch's own entries.

    `source` is the main branch, and the hotfix branch is checked out. `table` is "hold" or
    "decision", and an entry is one `[[table]]`. If the hotfix branch has no entries of its own and
    `source` lacks the file, an existing file is emptied.

    Raises:
        HotfixError: a file is invalid, or the two branches have different decisions about the same
            vulnerability.
    """
    added = _added(tree, source, path, table)
    current = _entries(tree, source, path, table) if added else []
    if own := [entry for entry in added if entry not in current]:
        text = _text(tree, source, path)
        for entry in own:
            _refuse_rival(entry, current, path, table)
            log(f"keeping this branch's own {table} on {_label(entry)}")
            text += _as_toml(entry, table)
        # Leave the file alone if only its comments or its layout would change.
        if _parse(text, path) != _parse(_text(tree, "HEAD", path), path):
            settings.rewrite(tree.root / path, text)
    elif tree.has_path(source, path):
        tree.take(source, path)
    elif tree.has_path("HEAD", path):
        (tree.root / path).write_text("")


def _refuse_rival(entry: _Entry, current: list[_Entry], path: Path, table: str) -> None:
    # Only a decision has an `id`, which names its vulnerability.
    if "id" in entry and _label(entry) in map(_label, current):
        raise HotfixError(
            f"the hotfix branch has another {table} on {_label(entry)} in {path}",
            "remove it from one of the branches, and start the hotfix again",
        )


def _as_toml(entry: _Entry, table: str) -> str:
    lines = "".join(f"{key} = {_value(value)}\n" for key, value in entry.items())
    return f"\n[[{table}]]\n{lines}"


def _added(tree: WorkTree, source: str, path: Path, table: str) -> list[_Entry]:
    """Return the entries of HEAD that a person has added since it branched off `source`.

    An earlier run of `hotfix` may have copied entries from the main branch, in a commit with the
    subject `CARRY_SUBJECT`. Those are not the branch's own, and are left out.
    """
    edits = [edit.id for edit in tree.log(f"{source}..HEAD", path) if edit.subject != CARRY_SUBJECT]
    if not edits:
        return []

    def readable(commit: str) -> list[_Entry]:
        with suppress(HotfixError):  # An earlier commit may have had an invalid file.
            return _entries(tree, commit, path, table)
        return []

    added: list[_Entry] = []
    for commit in edits:
        before = readable(f"{commit}^")
        added += (entry for entry in readable(commit) if entry not in before)
    return [entry for entry in _entries(tree, "HEAD", path, table) if entry in added]


def _entries(tree: WorkTree, commit: str, path: Path, table: str) -> list[_Entry]:
    entries = _parse(_text(tree, commit, path), path).get(table, [])
    if not (isinstance(entries, list) and all(isinstance(entry, dict) for entry in entries)):
        raise HotfixError(f"{path}: each {table} must start with [[{table}]]")
    return entries


def _text(tree: WorkTree, commit: str, path: Path) -> str:
    text = tree.read(commit, path) if tree.has_path(commit, path) else ""
    return text.removeprefix("\ufeff").replace("\r\n", "\n")


def _parse(text: str, path: Path) -> dict[str, Any]:
    try:
        return tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        raise HotfixError(f"cannot merge {path} with that of the hotfix branch: {error}") from error


def _label(entry: _Entry) -> str:
    """Name an entry: "openssl" for a hold, and "CVE-2026-1 in openssl" for a decision."""
    return " in ".join(str(entry[key]) for key in ("id", "package") if key in entry)


def _value(value: object) -> str:
    """Return a value in TOML's syntax. Except for dates, JSON's syntax is the same."""
    if isinstance(value, datetime.date):
        return value.isoformat()
    return json.dumps(value, ensure_ascii=False, default=str)
