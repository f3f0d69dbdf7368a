"""Copy a repository to a web server or a backup, so that the copy is whole at every moment.

Files that nothing leads to yet go first. Metadata and pages are staged, and moved into place only
if the destination's timestamp has not changed. Then comes the timestamp, and last, old files go. A
copy never replaces a repository that has something which the source lacks.
"""

from __future__ import annotations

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
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from release.errors import RefusedError
from release.repository import settings
from release.repository.bucket import BucketPath, contents
from release.repository.bucket.contents import Progress
from release.repository.bucket.headers import digest_in
from release.repository.errors import DamagedError
from release.repository.lineage import COPY, IDENTITY, RESTORED
from release.repository.move import files_to_copy
from release.repository.shell_directory import ShellDirectory
from release.repository.state import State, encode, is_root
from release.repository.store import Store
from release.repository.transaction import TIMESTAMP
from services.lib.release.version import parse_version
from services.lib.trust.layout import WITHDRAWN

PACKAGE_ARCHIVE = ".packages/"
TIMESTAMP_PATH = f"metadata/{TIMESTAMP}"

_STAGE = ".incoming-"
_IMMUTABLE = ("targets/", PACKAGE_ARCHIVE)
_LARGE = 1 << 20
_DISPOSABLE = re.compile(r"(targets|metadata|advisories)/.+|(releases|changes)/\w+/[\d.]+.*\.html")


@dataclass(frozen=True, slots=True)
class CopyReport:
    """The number of files that were sent, their size in bytes, and the number that were removed."""

    sent: int
    size: int
    removed: int


def copy_repository(
    source: Store,
    state: State,
    destination: ShellDirectory,
    *,
    whole: bool,
    dry_run: bool = False,
    on_total: Progress = lambda _: None,
    progress: Progress = lambda _: None,
) -> CopyReport:
    """Bring a copy up to `state`. `whole` adds the package archive and the settings.

    The source is not locked, because it keeps a state's files for the grace period.

    Raises:
        RefusedError: the destination has another repository, or a later state of this one.
        RepositoryError: the source is damaged, or the transfer failed.
    """
    places = sorted((f"{source.directory.resolve()}/", f"{destination}/"))
    if places[1].startswith(places[0]):
        raise RefusedError(f"{destination} and {source.directory} overlap", "choose another path")
    wanted = {
        n: size
        for n, size in files_to_copy(source, state).items()
        if whole or not n.startswith(PACKAGE_ARCHIVE)
    }
    if whole and (source.directory / settings.FILE).is_file():
        wanted[settings.FILE] = (source.directory / settings.FILE).stat().st_size
    present = destination.sizes()
    before = require_successor(source, state, destination, present)
    same_size = [name for name, size in wanted.items() if present.get(name) == size]
    digests = destination.digests([n for n in same_size if not _is_immutable(n, wanted[n])])
    current = [
        n
        for n in same_size
        if n not in digests or digests[n] == contents.sha256_of(source.directory / n)
    ]
    missing = {name: wanted[name] for name in sorted(wanted.keys() - set(current))}
    obsolete = sorted(filter(_DISPOSABLE.fullmatch, present.keys() - wanted.keys()))
    obsolete = [name for name in obsolete if before and name != TIMESTAMP_PATH]
    if not dry_run:
        on_total(sum(missing.values()))
        stage = f"{_STAGE}{secrets.token_hex(4)}"
        with destination.receiving() as archive:
            _add_bytes(archive, COPY, b"A copy. To publish here, run `repository restore`.\n")
            staged = _send(archive, source, missing, current, stage, progress)
            _add_bytes(archive, f"{stage}/{TIMESTAMP_PATH}", encode(state.timestamp))
            _add_bytes(archive, f"{stage}/.commit", _commit_script(stage, before, staged, obsolete))
        destination.run(f"sh -e {stage}/.commit")
    return CopyReport(len(missing), sum(missing.values()), len(obsolete))


def require_successor(
    source: Store, state: State, destination: ShellDirectory, present: Collection[str]
) -> bytes:
    """Return the destination's timestamp, if any. Raises RefusedError unless `state` follows it."""
    timestamp, problem = b"", ""
    if TIMESTAMP_PATH in present:
        timestamp = destination.read(TIMESTAMP_PATH)
        try:
            problem = next(_objections(source, state, destination, timestamp), "")
        except (ValueError, LookupError, TypeError, AttributeError):
            problem = "has damaged metadata"
    elif COPY not in present and any(
        name.startswith(("targets/", "metadata/")) for name in present
    ):
        problem = "has a repository without its timestamp"
    if problem:
        raise RefusedError(
            f"{destination} {problem}, so {source.directory} does not replace it",
            "check both paths; if it is what machines read, set your own directory aside, and run",
            command=f"./strake repository restore --served {shlex.quote(str(destination))}",
        )
    return timestamp


def _objections(
    source: Store, state: State, destination: ShellDirectory, timestamp: bytes
) -> Iterator[str]:
    """The destination's metadata is not verified, because it can only cause a refusal."""
    theirs = json.loads(timestamp)["signed"]
    name = f"{theirs['meta']['snapshot.json']['version']}.snapshot.json"
    data = destination.read(f"metadata/{name}")
    snapshot, ours = json.loads(data)["signed"], state.snapshot.signed
    same_root = destination.read("metadata/1.root.json") == source.read("1.root.json")
    if not same_root or snapshot.get(IDENTITY) != ours.unrecognized_fields.get(IDENTITY):
        yield "has another repository"
    restored_from, restored_to = ours.unrecognized_fields.get(RESTORED, (0, 0))
    if (
        theirs["version"] > state.timestamp.signed.version
        or restored_from < theirs["version"] < restored_to
    ):
        yield f"has a newer state (timestamp {theirs['version']})"
    for role, meta in snapshot["meta"].items():
        if role not in ours.meta or ours.meta[role].version < meta["version"]:
            yield f"has a newer state of {role.removesuffix('.json')}"
    if source.read(name) not in (None, data):
        yield "has changes from another publisher"
    for channel in filter(None, map(state.channel, state.channel_names())):
        theirs = snapshot["meta"].get(f"{channel.name}.json")
        if theirs and theirs != ours.meta[f"{channel.name}.json"].to_dict():
            data = destination.read(f"metadata/{theirs['version']}.{channel.name}.json")
            if source.read(f"{theirs['version']}.{channel.name}.json") not in (None, data):
                yield f"has changes of {channel.name} from another publisher"
            for entry in json.loads(data)["signed"].get(WITHDRAWN, ()):
                if channel.offer(parse_version(entry["version"])):
                    yield f"has withdrawn {entry['version']} from {channel.name}"


def _is_immutable(name: str, size: int) -> bool:
    return name.startswith(_IMMUTABLE) or (name.startswith("sources/") and size > _LARGE)


def _send(
    archive: tarfile.TarFile,
    source: Store,
    missing: Mapping[str, int],
    current: Iterable[str],
    stage: str,
    progress: Progress,
) -> list[str]:
    """Send each content once, and link its other names. Return the names that are staged."""

    def content_of(name: str) -> object:
        if name.startswith("targets/") or source.is_bucket:
            return digest_in(name.rpartition("/")[2]) or name
        status = (source.directory / name).stat()
        return status.st_dev, status.st_ino

    there = {
        content_of(name): name for name in current if name.startswith(("targets/", "sources/"))
    }
    staged = []
    for name, size in missing.items():
        path = source.directory / name
        if not _is_immutable(name, size):
            _add_bytes(archive, f"{stage}/{name}", path.read_bytes())
            staged.append(name)
        elif (first := there.setdefault(content_of(name), name)) != name:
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
        if digest_in(path.name) not in (None, contents.sha256_of(local)):
            raise DamagedError(
                f"{path} does not match its digest", "restore it", command="./strake verify"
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
    stage: str, before: bytes, staged: Sequence[str], obsolete: Sequence[str]
) -> bytes:
    expected = hashlib.sha256(before).hexdigest()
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
