"""Line-by-line diffs of small text files, which are read from the root slots of two releases."""

import difflib
import hashlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from release.publishing.diff.load import DiffError, ReleaseContents
from release.publishing.diff.model import ReleaseDiff
from release.repository.bucket import local_file

MAX_FILE_SIZE = 16 << 10
"""The size in bytes of the largest file that is compared line by line."""
MAX_FILES = 200
"""If more small files than this changed, no line diffs are computed."""
MAX_LINES = 40
"""The maximum number of changed lines that are shown per file."""

SlotReader = Callable[[Path, Sequence[str]], Mapping[str, bytes]]
"""Reads files from a root slot and returns their content by path.

A file that cannot be read is empty or missing in the result.
"""


def with_line_diffs(
    diff: ReleaseDiff, before: ReleaseContents, after: ReleaseContents, read: SlotReader
) -> ReleaseDiff:
    """Return the diff with the changed lines of small text files added.

    Files in which only the version string changed move from the "files" section to `version_only`.
    Exceptions from `read` propagate.
    """
    files = diff.section("files")
    paths = [
        change.name
        for change in files.changes
        if _small(before.files.get(change.name)) and _small(after.files.get(change.name))
    ]
    if not paths or len(paths) > MAX_FILES or before.payload is None or after.payload is None:
        return diff
    old = _texts(before, read(_local(before.payload.slot), paths))
    new = _texts(after, read(_local(after.payload.slot), paths))
    versions = str(before.payload.version), str(after.payload.version)
    version_only = {
        path
        for path in old.keys() & new.keys()
        if old[path] != new[path] and old[path].replace(*versions) == new[path]
        if _owner_and_mode(before, path) == _owner_and_mode(after, path)
    }
    with_lines = replace(
        files,
        changes=tuple(
            replace(change, lines=tuple(_lines(change.name, before, after, old, new)))
            for change in files.changes
            if change.name not in version_only
        ),
    )
    return replace(
        diff,
        sections=tuple(with_lines if section is files else section for section in diff.sections),
        version_only=tuple(change for change in files.changes if change.name in version_only),
    )


def _local(slot: Path) -> Path:
    try:
        return local_file(slot)
    except OSError as error:
        raise DiffError(f"{slot} cannot be read: {error.strerror}") from error


def _small(entry: Mapping[str, object] | None) -> bool:
    size = entry.get("size") if entry else None
    return isinstance(size, int) and size <= MAX_FILE_SIZE


def _texts(contents: ReleaseContents, raw_files: Mapping[str, bytes]) -> dict[str, str]:
    """Decode the files that are UTF-8 text and match their digest in the release's file list."""
    found = {}
    for path, data in raw_files.items():
        if b"\0" in data or hashlib.sha256(data).hexdigest() != contents.files[path].get("sha256"):
            continue
        try:
            found[path] = data.decode("utf-8")
        except UnicodeDecodeError:
            continue
    return found


def _owner_and_mode(contents: ReleaseContents, path: str) -> str:
    entry = contents.files[path]
    return f"{entry['uid']}:{entry['gid']} {entry['mode']}"


def _lines(
    path: str,
    before: ReleaseContents,
    after: ReleaseContents,
    old: Mapping[str, str],
    new: Mapping[str, str],
) -> Iterator[str]:
    """Yield the diff lines of a text file, preceded by any change of its owner or mode."""
    if path not in old or path not in new:
        return
    old_access = _owner_and_mode(before, path)
    new_access = _owner_and_mode(after, path)
    if old_access != new_access:
        yield from (f"-owner and mode: {old_access}", f"+owner and mode: {new_access}")
    lines = list(_changed(old[path], new[path]))
    yield from lines[:MAX_LINES]
    if len(lines) > MAX_LINES:
        yield f"… {len(lines) - MAX_LINES} more lines"


def _changed(old: str, new: str) -> Iterator[str]:
    """Yield the removed and added lines, prefixed with - and +."""
    compared = difflib.unified_diff(old.splitlines(), new.splitlines(), n=0, lineterm="")
    for index, line in enumerate(compared):
        if index > 1 and not line.startswith("@@"):  # Skip the two header lines.
            yield line
