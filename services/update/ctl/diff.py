"""`strakectl diff`: the owner's changes to /etc, or the difference between two releases."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import asdict
from typing import Any

from services.etcmerge import client as etc
from services.lib import trust
from services.lib.errors import StrakeError
from services.lib.release.version import Version
from services.lib.text.controls import valid_utf8
from services.update.ctl import local, preview
from services.update.ctl.local import Releases
from services.update.errors import NotOfferedError, UpdateError
from services.update.history import contents, hidden, scan
from services.update.history.contents import Lists, Tree
from services.update.history.inventory import Place
from services.update.history.store import HistoryStore
from services.update.machine import disk


def run(versions: Sequence[str], *, as_json: bool) -> None:
    """Print the difference that the arguments ask for. Raises StrakeError or OSError."""
    if versions:
        releases = Releases.read()
        # A single version is compared with the running one.
        *_, old, new = releases.running, *map(releases.resolve, versions)
        with local.lists() as (lists, problem):
            document = Comparison(lists, releases, problem).between(old, new)
        lines = release_lines(document)
    else:
        document = _own_changes()
        lines = _file_lines(document["files"], "")
    if as_json:
        print(json.dumps(document, indent=1))
        return
    for line in (*lines, *preview.hidden_warning(document["to"], document["hidden"] or ())):
        print(valid_utf8(line))
    for note in document["notes"]:
        print(f"note: {note}", file=sys.stderr)


class Comparison:
    """Compares releases. `problem` says why there is no repository, if there is none."""

    def __init__(self, lists: Lists, releases: Releases, problem: str = "") -> None:
        self._lists = lists
        self._releases = releases
        self._problem = problem
        self._trees: dict[Version, Tree] = {}

    def between(self, old: Version, new: Version) -> dict[str, Any]:
        """Return the JSON document for two releases. A part that is unknown is None, with a note.

        Raises:
            StrakeError: neither the packages nor the files are known.
        """
        parts: dict[str, Callable[[], object]] = {
            "packages": lambda: list(map(asdict, contents.package_changes(self._lists, old, new))),
            "files": lambda: self._changed_files(old, new),
            "hidden": lambda: self.hidden(new),
        }
        document: dict[str, Any] = {"from": str(old), "to": str(new), "notes": []}
        errors: dict[str, StrakeError] = {}
        for name, find in parts.items():
            try:
                document[name] = find()
            except StrakeError as error:
                document[name] = None
                errors[name] = self.explained(error)
                label = "hidden files" if name == "hidden" else name
                document["notes"].append(f"the {label} are unknown: {errors[name].message}")
        if document["packages"] is None and document["files"] is None:
            raise errors["files"]
        return document

    def hidden(self, new: Version) -> list[dict[str, str]]:
        """Return the files of a release that the owner's files hide. Raises StrakeError."""
        running = self._tree(self._releases.running)
        return list(map(asdict, hidden.find(running, self._tree(new))))

    def explained(self, error: StrakeError) -> StrakeError:
        """Extend the error about a missing list with the repository's problem and a hint."""
        cause = f", and the repository cannot be used: {self._problem}" if self._problem else ""
        if isinstance(error, NotOfferedError | trust.NotFoundError):
            advice = error.advice if isinstance(error, NotOfferedError) else ""
            return NotOfferedError(
                error.message + cause, advice or "list the releases with `strakectl log`"
            )
        return error

    def _changed_files(self, old: Version, new: Version) -> list[dict[str, str]]:
        changes = contents.file_changes(self._tree(old), self._tree(new))
        return [{"path": path, "state": state} for path, state in changes]

    def _tree(self, version: Version) -> Tree:
        if version not in self._trees:
            try:
                self._trees[version] = self._lists.files(version)
            except (NotOfferedError, trust.NotFoundError) as error:
                self._trees[version] = self._scan(version, error)
        return self._trees[version]

    def _scan(self, version: Version, error: StrakeError) -> Tree:
        """Read the file list from the release on this machine, or raise `error` if it cannot be."""
        release = self._releases.of(version)
        # The running release has no root hash on a machine without slots.
        if release is None or (not release.root_hash and release.place is Place.RUNNING):
            raise error
        if os.geteuid() != 0:
            raise NotOfferedError(error.message, "run the command with sudo to read the release")
        tree = scan.files(disk.this_machine(), HistoryStore(), version)
        self._lists.save_files(version, tree)
        return tree


def release_lines(document: Mapping[str, Any]) -> Iterator[str]:
    """Format the packages and the files of a comparison."""
    yield f"from:       {document['from']}"
    yield f"to:         {document['to']}"
    if document["packages"] is not None:
        yield from preview.package_lines(document["packages"])
    if document["files"] is not None:
        yield f"files:      {len(document['files'])} changed"
        yield from _file_lines(document["files"], "  ")


def _file_lines(files: Sequence[Mapping[str, str]], indent: str) -> Iterator[str]:
    return (f"{indent}{etc.LETTERS[file['state']]} {file['path']}" for file in files)


def _own_changes() -> dict[str, Any]:
    """Return the changes to /etc, and what they hide of a staged release."""
    if os.geteuid() != 0:
        raise UpdateError(
            "comparing /etc requires root", "run it again", command="sudo strakectl diff"
        )
    changes, notes = etc.list_changes()
    files = [{"path": path, "state": state} for path, state in changes]
    document: dict[str, Any] = {"files": files, "to": None, "hidden": None, "notes": notes}
    releases = Releases.read()
    if staged := releases.at(Place.STAGED):
        document["to"] = str(staged.version)
        with local.lists() as (lists, problem):
            comparison = Comparison(lists, releases, problem)
            try:
                document["hidden"] = comparison.hidden(staged.version)
            except StrakeError as error:
                cause = comparison.explained(error).message
                notes.append(f"the hidden files of {staged.version} are unknown: {cause}")
    return document
