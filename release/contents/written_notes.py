"""The notes that engineers write: one file for each, in a brand's directory `release-notes`.

A channel gets, whole, the notes that its previous release lacked. An edit of a file corrects its
note, and a new file is a new note. Deleting a file after a cut only tidies up: a channel that
skipped that release still gets the note, unless a revert deleted it.

A file whose name starts with a version, such as `401.0.0-known-issue.md`, belongs to that release,
even if it was written after the cut.
"""

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from release.errors import ReleaseError
from services.lib.release.version import Version, VersionError, parse_version
from services.lib.text import textfile
from services.lib.text.controls import blank_controls

DIRECTORY = "release-notes"
SINGLE_FILE = "release-notes.md"
"""Where the releases up to base 2027-01-04 have their text. What a cut adds to it is one note."""
MAX_BYTES = 1 << 20

_COLOUR = re.compile(r"\x1b\[[0-?]*[ -/]*[@-~]")
_FENCE = re.compile(r"\s*(`{3,}(?!.*`)|~{3,})(.*)")
"""A fence of a code block, and the rest of its line. With a later backtick, it is a code span."""
_CODE_SPAN = re.compile(r"`[^`]*`")
_VERSION = re.compile(rf"{DIRECTORY}/(\d+\.\d+\.\d+)(?!\d)")

Files = Mapping[str, str]
"""The text of each file of notes at one commit, by its path in the brand's directory."""


@dataclass(slots=True)
class _Note:
    path: str
    text: str
    is_deleted: bool = False


def is_note(path: str) -> bool:
    """Return whether a path in a brand's directory is a file of notes."""
    return path == SINGLE_FILE or (path.startswith(f"{DIRECTORY}/") and "/." not in path)


def publishable(text: str) -> str:
    """Return text as it is published: without colour codes and control characters."""
    lines = _COLOUR.sub("", textfile.normalize(text)).split("\n")
    return "\n".join("\t".join(map(blank_controls, line.split("\t"))) for line in lines).strip("\n")


def require_publishable(brand: Path) -> None:
    """Raise ReleaseError if a note in a brand's directory cannot be published as it is."""
    total = 0
    for path in (brand / SINGLE_FILE, brand / DIRECTORY, *sorted((brand / DIRECTORY).rglob("*"))):
        if path.is_symlink():
            raise ReleaseError(f"{path} is a link", "write the text into the file itself")
        if path == brand / DIRECTORY and path.is_file():
            raise ReleaseError(f"{path} is not a directory", "put a file for each note into it")
        if not (path.is_file() and is_note(path.relative_to(brand).as_posix())):
            continue
        total += path.stat().st_size
        if total > MAX_BYTES:
            raise ReleaseError(
                f"the release notes are larger than 1 MiB with {path}",
                "delete the notes that have been released",
            )
        if problem := markdown_problem(textfile.read(path, ReleaseError)):
            raise ReleaseError(f"{path} has {problem}", "correct that, and commit the file")


def markdown_problem(text: str) -> str:
    """Return what would be published by mistake, or would swallow the text that follows, or ""."""
    fence = ""  # The ``` or ~~~ that has opened the current code block.
    for line in text.split("\n"):
        marker = _FENCE.fullmatch(line)
        if fence:
            if marker and marker[1].startswith(fence) and not marker[2].strip():
                fence = ""
        elif marker:
            fence = marker[1]
        elif "<!--" in _CODE_SPAN.sub("", line):
            return "a comment, which the download pages would show"
    return "a code block without an end" if fence else ""


def added_part(before: str, after: str) -> str:
    """Return what was written above or below a text, or all of `after` if it changed otherwise."""
    if not before or not after:
        return after
    above, found, below = f"\n{after}\n".partition(f"\n{before}\n")
    return f"{above.strip()}\n\n{below.strip()}".strip() if found else after


def new_text(
    known: Files,
    released: Sequence[Files],
    later: Sequence[Files],
    versions: tuple[Version | None, Version],
    reverted: Collection[str] = (),
) -> str:
    """Return the notes that a channel's machines have not had yet, oldest first.

    Args:
        known: the files of the release that the channel has.
        released: the files of each release after that one. The last is the new release.
        later: the files at the commits after the new release, which may have corrections.
        versions: the version that the channel has, if any, and the new one.
        reverted: the paths that a revert has changed.
    """
    current = {path: _Note(path, text) for path, text in known.items()}
    notes: list[_Note] = []
    for files in released:
        notes += _follow(current, files)
    for files in later:
        _follow(current, files)  # This corrects `notes` in place. Later notes are not wanted.
    # The notes without a version in their names come first.
    texts = [
        note.text
        for note in notes
        if not (note.is_deleted and note.path in reverted)
        # A hotfix may have had the note before the main branch was cut.
        if note.text != known.get(note.path) and not _version_of(note.path)
    ]
    # A note with a version in its name is chosen by that version, whenever it was written.
    latest_texts = {path: text for files in (*released, *later) for path, text in files.items()}
    for path, text in sorted(latest_texts.items()):
        is_reverted = path in reverted and path not in current
        if _names_new_version(path, *versions) and not is_reverted:
            texts.append(text)
    return "\n\n".join(filter(str.strip, dict.fromkeys(texts)))


def _follow(current: dict[str, _Note], files: Files) -> list[_Note]:
    """Update `current`, the notes by path, to the files of the next commit. Return the new notes.

    Edits and deletions change a note in place, so they also reach notes that were returned before.
    """
    deleted = [current.pop(path) for path in sorted(current.keys() - files.keys())]
    deleted_by_text = {note.text: note for note in deleted}
    for note in deleted:
        note.is_deleted = True
    new = []
    for path, text in sorted(files.items()):
        if path == SINGLE_FILE:
            before = current[path].text if path in current else ""
            new.append(_Note(path, added_part(before, text)))
            current[path] = _Note(path, text)
        elif path in current:
            current[path].text = text
        elif text in deleted_by_text:  # The file was renamed.
            current[path] = deleted_by_text[text]
            current[path].is_deleted = False
        else:
            current[path] = _Note(path, text)
            new.append(current[path])
    return new


def _names_new_version(path: str, since: Version | None, version: Version) -> bool:
    named = _version_of(path)
    if not named:
        return False
    return named <= version and (since is None or named > since)


def _version_of(path: str) -> Version | None:
    try:
        return parse_version(match[1]) if (match := _VERSION.match(path)) else None
    except VersionError:
        return None
