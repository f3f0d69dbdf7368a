"""Copy a repository to a web server or a backup, so that the copy is consistent at every moment.

1. New target files are sent. No metadata refers to them yet.
2. Metadata and pages are staged, and moved into place if nobody else has changed the destination.
3. The timestamp is replaced, which makes the new state visible to machines.
4. The files that the source no longer has are removed.

A file is *live* if clients can reach it from the current timestamp. A copy that machines read gets
no other target, except for the descriptions of withdrawn releases.

One exception to that order lets a pause pass a large release that an earlier transfer has failed to
send: the caller can defer the files that its own change does not need.

The copy is refused if the destination has something that the source lacks: another repository, a
newer state of this one, newer keys, or a statement.
"""

import hashlib
import io
import json
import os
import posixpath
import re
import secrets
import shlex
import tarfile
import tempfile
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence, Set
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace
from pathlib import Path

from release.errors import RefusedError, RepositoryError
from release.repository import settings, withdrawn
from release.repository.bucket import BucketPath, contents
from release.repository.bucket.contents import Progress
from release.repository.bucket.headers import digest_in
from release.repository.errors import DamagedError
from release.repository.garbage import live_files
from release.repository.integrity import is_intact, named_digest
from release.repository.last_seen import COPY, IDENTITY, RESTORED, descends_from
from release.repository.move import files_to_copy
from release.repository.shell_directory import ShellDirectory
from release.repository.state import State, encode, is_root
from release.repository.statements import is_statement_path
from release.repository.store import Store
from release.repository.transaction import TIMESTAMP
from services.lib.text.controls import printable

PACKAGE_ARCHIVE = ".packages/"
TIMESTAMP_PATH = f"metadata/{TIMESTAMP}"

_STAGE = ".incoming-"
"""Begins the name of the destination's folder in which one transfer stages its files."""
_IMMUTABLE = ("targets/", PACKAGE_ARCHIVE)
_TAKE_BACK_TIMEOUT_S = 45
_LARGE = 1 << 20
"""A file in sources/ that has more bytes than this counts as immutable."""
_DISPOSABLE = re.compile(
    r"targets/.+/[0-9a-f]{64}\.[^/]+"
    r"|metadata/\d+\.[^/]+\.json"
    r"|advisories/\w+/[^/]+-\d+[._]\d[._]\d+-\w+(\.openvex)?\.json"
    r"|(releases|changes)/\w+/\d+\.\d\.\d+[^/]*\.html"
)
"""The names that only a repository's own files have. No other file is ever removed."""


@dataclass(frozen=True, slots=True)
class CopyReport:
    """The number of files that were sent, their size in bytes, and the number that were removed.

    Attributes:
        damaged: the files that were left alone, because the source's are damaged or missing.
        deferred: the files that the copy still lacks, because the caller did not need them yet.
    """

    sent: int
    size: int
    removed: int
    damaged: tuple[str, ...]
    deferred: tuple[str, ...] = ()


def copy_repository(
    source: Store,
    state: State,
    destination: ShellDirectory,
    *,
    whole: bool,
    checksum: bool = False,
    merge: bool = False,
    marks: Mapping[str, str] | None = None,
    is_needed: Callable[[str], bool] = lambda _: True,
    dry_run: bool = False,
    on_total: Progress = lambda _: None,
    progress: Progress = lambda _: None,
) -> CopyReport:
    """Bring the copy in `destination` up to `state`, which is the metadata of `source`.

    The source is not locked. If someone publishes there meanwhile, the files of `state` still
    remain for the garbage collector's grace period.

    Args:
        whole: also copy the package archive and the settings, as a backup needs.
        checksum: also read the destination's large files, and replace the damaged ones. Otherwise,
            such a file counts as intact if it has the right size.
        merge: for a restore, whose destination is the repository itself. The destination may then
            have statements that the source lacks, and the source's damaged files are skipped. The
            caller must add those statements to their index again, and repair the skipped files.
        marks: for the path of each generated web page, a text that such a page contains. If the
            destination's index.html lacks that text, the server's owner has written it, and the
            generated index.html does not replace it.
        is_needed: says which of the missing targets and sources must be sent now.

    Raises:
        RefusedError: the destination has another repository, or a later state of this one.
        RepositoryError: the source is damaged, or the transfer failed.
    """
    _require_no_overlap(source, destination)
    present = destination.sizes()
    live = set(live_files(state)) - {TIMESTAMP_PATH}
    # A live file that is missing in the source is an error, unless the destination has that file.
    # In a restore, it is never an error, because the caller repairs such files afterwards.
    dispensable = live if merge else present
    wanted = files_to_copy(source, state, dispensable)
    # In a copy for machines, half-sent targets count as absent, and are removed before sending.
    incomplete = [] if whole or merge else _remains(source, wanted, present)
    present = {name: size for name, size in present.items() if name not in incomplete}
    if not whole:
        wanted = _for_machines(wanted, state, live, present)
    elif (source.directory / settings.FILE).is_file():
        wanted[settings.FILE] = (source.directory / settings.FILE).stat().st_size

    old_timestamp = require_successor(source, state, destination, present)
    if not merge:
        _require_no_loss(source, destination, present.keys(), wanted.keys())
    wanted_marks = {name: mark for name, mark in (marks or {}).items() if name in wanted}
    for name in _owners_pages(source, destination, wanted_marks, present):
        del wanted[name]

    same_size = {name: size for name, size in wanted.items() if present.get(name) == size}
    unchanged = list(_unchanged(source, destination, same_size, checksum=checksum))
    to_send = {name: wanted[name] for name in sorted(wanted.keys() - set(unchanged))}
    damaged = live - wanted.keys()  # So far, the live files that the source lacks.
    for name in _damaged_to_skip(source, to_send, present, live, merge=merge):
        # A target that no metadata references is garbage, and not worth a report.
        if name in live or not name.startswith("targets/"):
            damaged.add(name)
        del to_send[name]
    deferred = [
        name
        for name, size in to_send.items()
        if _is_immutable(name, size) and name not in present and not is_needed(name)
    ]
    for name in deferred:
        del to_send[name]
    obsolete = sorted(filter(_DISPOSABLE.fullmatch, present.keys() - wanted.keys() - live))
    # Nothing is removed from a destination that has no timestamp yet.
    obsolete = [name for name in obsolete if old_timestamp and name != TIMESTAMP_PATH]
    total = sum(to_send.values())
    report = CopyReport(len(to_send), total, len(obsolete), tuple(sorted(damaged)), tuple(deferred))
    if dry_run:
        return report

    on_total(total)
    stage = f"{_STAGE}{secrets.token_hex(4)}"
    if incomplete:
        destination.remove(incomplete)
    try:
        with destination.receiving() as archive:
            _add_bytes(archive, COPY, b"A copy. To publish here, run `repository restore`.\n")
            staged = _send(archive, source, to_send, unchanged, stage, progress)
            _add_bytes(archive, f"{stage}/{TIMESTAMP_PATH}", encode(state.timestamp))
            script = _commit_script(stage, old_timestamp, staged, obsolete)
            _add_bytes(archive, f"{stage}/.commit", script)
    except RepositoryError:
        # A backup or a restore keeps what has arrived, and its next attempt goes on from there.
        new = [] if whole or merge else [name for name in to_send if name not in present]
        unstaged = [name for name in new if _is_immutable(name, to_send[name])]
        _take_back(destination, old_timestamp, stage, unstaged)
        raise
    destination.run(f"sh -e {stage}/.commit")
    return report


def _require_no_overlap(source: Store, destination: ShellDirectory) -> None:
    # If one path contains the other, the outer one sorts first.
    outer, inner = sorted((f"{source.directory.resolve()}/", f"{destination}/"))
    if inner.startswith(outer):
        raise RefusedError(f"{destination} and {source.directory} overlap", "choose another path")


def _owners_pages(
    source: Store, destination: ShellDirectory, marks: Mapping[str, str], present: Collection[str]
) -> list[str]:
    """Return the pages that are generated in the source, but written by the server's owner."""
    pages = []
    for name, mark in marks.items():
        is_generated = mark.encode() in (source.directory / name).read_bytes()
        if is_generated and name in present and mark.encode() not in destination.read(name):
            pages.append(name)
    return pages


def _for_machines(
    sizes: Mapping[str, int], state: State, live: Set[str], present: Collection[str]
) -> dict[str, int]:
    """Leave out the files that a copy for machines does not need. `present` are those it has."""
    withdrawn_folders = withdrawn.folders(state)

    def is_wanted(name: str) -> bool:
        if not name.startswith("targets/"):
            return not name.startswith(PACKAGE_ARCHIVE)
        # A file that is no longer live stays in a copy that has it, for the grace period.
        return name in live or name in present or withdrawn.is_kept(name, withdrawn_folders)

    return {name: size for name, size in sizes.items() if is_wanted(name)}


def _remains(source: Store, sizes: Mapping[str, int], present: Mapping[str, int]) -> list[str]:
    """Return the targets that an interrupted transfer has left incomplete in the destination."""
    return [
        name
        for name, size in present.items()
        if name.startswith("targets/") and size < sizes.get(name, 0)
        if is_intact(source.directory, name)
    ]


def _take_back(
    destination: ShellDirectory, old_timestamp: bytes, stage: str, names: Sequence[str]
) -> None:
    """Remove what a failed transfer has written, if the destination can still be reached."""
    destination = replace(destination, timeout_s=_TAKE_BACK_TIMEOUT_S)
    with suppress(RepositoryError):
        timestamp = destination.run(f"rm -rf {stage}; cat {TIMESTAMP_PATH} 2>/dev/null || :")
        if timestamp == old_timestamp:  # Otherwise, another publisher's state may need the files.
            destination.remove(names)


def _damaged_to_skip(
    source: Store,
    missing: Mapping[str, int],
    present: Mapping[str, int],
    live: Set[str],
    *,
    merge: bool,
) -> list[str]:
    """Return the files among `missing` that are damaged in the source, and can be left out.

    `missing` has the files that are about to be sent, and `present` those of the destination, each
    with its size. A damaged file can be left out if the destination has its own, if it is a target
    or a package that no client can reach, or if the caller repairs it (`merge`).

    Raises:
        DamagedError: a root is damaged, and cannot be left out.
    """
    skipped = []
    for name, size in missing.items():
        can_skip = merge or name in present or (name.startswith(_IMMUTABLE) and name not in live)
        # An archive of source code has no digest in its name. It counts as damaged if the
        # destination's is longer.
        is_cut_short = (
            name.startswith("sources/") and ".tar" in name and size < present.get(name, 0)
        )
        if can_skip and (is_cut_short or not is_intact(source.directory, name)):
            skipped.append(name)
        elif is_root(name.removeprefix("metadata/")) and not is_intact(source.directory, name):
            raise DamagedError(
                f"{source.directory / name} is damaged", "take it from the key directory"
            )
    return skipped


def require_successor(
    source: Store,
    state: State,
    destination: ShellDirectory,
    present: Collection[str],
    *,
    require_ancestry: bool = True,
) -> bytes:
    """Raise RefusedError unless `state` may replace what the destination has.

    `present` are the destination's files. With `require_ancestry`, the destination's snapshot must
    be one that the source is known to have had. Without it, any earlier state of the same
    repository passes.

    Returns:
        the content of the destination's timestamp file, or b"" if it has none.
    """
    timestamp = b""
    problem = ""
    if TIMESTAMP_PATH in present:
        timestamp = destination.read(TIMESTAMP_PATH)
        try:
            problem = next(_conflicts(source, state, destination, timestamp, require_ancestry), "")
        except (ValueError, LookupError, TypeError, AttributeError) as error:
            raise RefusedError(
                f"{destination} has damaged metadata, so it may be newer than {source.directory}",
                "if you know that it is not, move it away, and run the command again",
            ) from error
    elif COPY not in present and any(
        name.startswith(("targets/", "metadata/")) for name in present
    ):
        # With the marker `COPY`, these files would only be those of an unfinished first transfer.
        problem = "has a repository without its timestamp"
    if problem:
        raise _refusal(source, destination, problem)
    return timestamp


def _refusal(source: Store, destination: ShellDirectory, problem: str) -> RefusedError:
    return RefusedError(
        f"{destination} {problem}, so {source.directory} does not replace it",
        "check both paths; if nobody needs it, move it away; "
        "if it is what machines read, set your own directory aside, and run",
        command=f"./strake repository restore --served {shlex.quote(str(destination))}",
    )


def _require_no_loss(
    source: Store, destination: ShellDirectory, present: Set[str], wanted: Set[str]
) -> None:
    """Raise RefusedError if the destination has files that matter, and that the source lacks.

    `present` are the destination's files, and `wanted` are the source's files to copy.

    A new destination has neither a timestamp nor the file `COPY`, which marks a copy. It must be
    empty, except for dot files that the source does not have, such as .htaccess. An existing copy
    must have no root metadata (such as 3.root.json) and no statement that the source lacks.
    """
    if present.isdisjoint((TIMESTAMP_PATH, COPY)):
        if foreign := [name for name in present if name in wanted or not name.startswith(".")]:
            message = f"{destination} is not empty: it contains {printable(min(foreign))}"
            raise RefusedError(message, "choose a new directory")
        return
    for name in sorted(present - wanted):
        if is_root(name.removeprefix("metadata/")):
            raise _refusal(source, destination, f"has newer keys ({name})")
        if is_statement_path(name):
            raise RefusedError(
                f"{destination} has the result {name}, which {source.directory} lacks",
                "it may be a failure; take it, check `channels`, and copy again",
                command=f"./strake repository restore --served {shlex.quote(str(destination))}",
            )


def _conflicts(
    source: Store,
    state: State,
    destination: ShellDirectory,
    timestamp: bytes,
    require_ancestry: bool,
) -> Iterator[str]:
    """Yield why `state` must not replace the destination, whose timestamp file is given.

    The destination's metadata is not verified, because it can only cause a refusal.
    """
    theirs = json.loads(timestamp)["signed"]
    name = f"{theirs['meta']['snapshot.json']['version']}.snapshot.json"
    digest = theirs["meta"]["snapshot.json"].get("hashes", {}).get("sha256")
    # The destination's snapshot file may be damaged. So the source's file of that name is used, if
    # it has the digest that the destination's timestamp names.
    data = source.read(name) or b""
    if hashlib.sha256(data).hexdigest() != digest:
        data = destination.read(f"metadata/{name}")
    snapshot = json.loads(data)["signed"]
    ours = state.snapshot.signed
    same_root = destination.read("metadata/1.root.json") == source.read("1.root.json")
    if not same_root or snapshot.get(IDENTITY) != ours.unrecognized_fields.get(IDENTITY):
        yield "has another repository"
    # Suppose that the source was restored from a backup with timestamp version 51. A restore skips
    # ahead, say to version 2000000. A destination at version 57 then has a lower number than the
    # source, but it has the changes 52 to 57, which the source has never had.
    restored_from, restored_to = ours.unrecognized_fields.get(RESTORED, (0, 0))
    if (
        theirs["version"] > state.timestamp.signed.version
        or restored_from < theirs["version"] < restored_to
    ):
        yield f"has a newer state (timestamp {theirs['version']})"
    if require_ancestry and not descends_from(source, state, name, data):
        yield "has changes from another publisher, or is too old to tell"


def _unchanged(
    source: Store, destination: ShellDirectory, sizes: Mapping[str, int], *, checksum: bool
) -> Iterator[str]:
    """Yield the files that need not be sent, of those that have the same size on both sides.

    An immutable file is taken as equal without reading it, unless `checksum` is set. The others are
    compared by their digests.

    Raises:
        DamagedError: the two sides differ in an immutable file, and its name has no digest that
            would tell which side is right.
    """
    unread = {name for name, size in sizes.items() if not checksum and _is_immutable(name, size)}
    yield from unread
    for name, digest in destination.digests(sizes.keys() - unread).items():
        path = source.directory / name
        if digest == (named_digest(path) or contents.sha256_of(path)):
            yield name
        elif _is_immutable(name, sizes[name]) and not named_digest(path):
            raise DamagedError(
                f"{path} differs from its copy in {destination}",
                "find the damaged one with the SHA256SUMS of its folder, and replace it",
            )


def _is_immutable(name: str, size: int) -> bool:
    """Return whether a file never changes: a target, a package, or a large file of source code."""
    return name.startswith(_IMMUTABLE) or (name.startswith("sources/") and size > _LARGE)


def _send(
    archive: tarfile.TarFile,
    source: Store,
    missing: Mapping[str, int],
    unchanged: Iterable[str],
    stage: str,
    progress: Progress,
) -> list[str]:
    """Add the `missing` files to the archive that the destination unpacks. Return the staged ones.

    A file that can change goes into the folder `stage`, from where the commit script moves it into
    place. An immutable file goes straight to its place. If its content is already there under
    another name, as when a release is in two channels, it is sent as a hard link.
    """

    def content_of(name: str) -> object:
        """Return a key that files share only if they have the same content.

        That is the digest in the file's name, or on a disk, the inode of a file outside targets/.
        """
        if name.startswith("targets/") or source.is_bucket:
            return digest_in(name.rpartition("/")[2]) or name
        status = (source.directory / name).stat()
        return status.st_dev, status.st_ino

    name_by_content = {
        content_of(name): name for name in unchanged if name.startswith(("targets/", "sources/"))
    }
    staged = []
    for name, size in missing.items():
        path = source.directory / name
        if not _is_immutable(name, size):
            _add_bytes(archive, f"{stage}/{name}", path.read_bytes())
            staged.append(name)
        elif (first := name_by_content.setdefault(content_of(name), name)) != name:
            member = _member(name, 0)
            member.type = tarfile.LNKTYPE
            member.linkname = first
            archive.addfile(member)
        else:
            _add_verified(archive, name, path, size)
        progress(size)
    return staged


def _add_verified(archive: tarfile.TarFile, name: str, path: Path, size: int) -> None:
    with ExitStack() as stack:
        local = path
        if isinstance(path, BucketPath):
            local = Path(stack.enter_context(tempfile.TemporaryDirectory()), "object")
            contents.download(path, local, None)
        if named_digest(path) not in (None, contents.sha256_of(local)):
            raise DamagedError(
                f"{path} does not match its digest",
                "replace it with the file of that name from another copy, or withdraw its release",
            )
        with local.open("rb") as file:
            archive.addfile(_member(name, size), file)


def _add_bytes(archive: tarfile.TarFile, name: str, data: bytes) -> None:
    archive.addfile(_member(name, len(data)), io.BytesIO(data))


def _member(name: str, size: int) -> tarfile.TarInfo:
    member = tarfile.TarInfo(name)
    member.size = size
    member.mtime = int(time.time())
    return member


def _commit_script(
    stage: str, old_timestamp: bytes, staged: Sequence[str], obsolete: Sequence[str]
) -> bytes:
    """Return the script for steps 2 to 4. It fails unless the destination has `old_timestamp`.

    Machines see a new root or timestamp at once. So those are moved into place last, after all
    other files have been synced.
    """
    expected = hashlib.sha256(old_timestamp).hexdigest()
    # Sorting by length puts 9.root.json before 10.root.json.
    roots = sorted((name for name in staged if is_root(name.rpartition("/")[2])), key=len)
    others = [name for name in staged if name not in roots]
    folders = {"metadata", *(posixpath.dirname(name) or "." for name in staged)}
    lines = [
        "if command -v flock >/dev/null; then exec 9>>.lock; flock 9; fi",
        f'if [ "$(cat {TIMESTAMP_PATH} 2>/dev/null | sha256sum)" != "{expected}  -" ]; then',
        f"  rm -rf {stage}; echo 'someone else has changed it meanwhile' >&2; exit 1",
        "fi",
        *(shlex.join(["mkdir", "-p", "--", folder]) for folder in sorted(folders)),
        *(shlex.join(["mv", "-f", "--", f"{stage}/{name}", name]) for name in others),
        "sync -f . 2>/dev/null || sync",
        *(f"mv -f {stage}/{name} {name}" for name in (*roots, TIMESTAMP_PATH)),
        "sync metadata",
        *(shlex.join(["rm", "-f", "--", name]) for name in obsolete),
        f"rm -rf {_STAGE}*",
    ]
    return os.fsencode("\n".join(lines) + "\n")
