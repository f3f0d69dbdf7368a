"""Save the volumes of a container to a file, and load them from it.

A backup is a ZIP file with `manifest.json`, and a tar archive with a checksum for each volume. The
client does the work with the routes for copies, so the file is on the user's machine.
"""

from __future__ import annotations

import json
import zipfile
import zlib
from collections.abc import Collection, Iterator, Sequence
from contextlib import closing, contextmanager, nullcontext
from pathlib import Path
from typing import Any, NamedTuple

from services.containers.api.errors import Conflict, Invalid, NotFound
from services.containers.api.interrupts import uninterrupted
from services.containers.api.messages import Progress
from services.containers.client import Client, Host, Locator
from services.containers.transfer import checksum
from services.containers.transfer.lookup import check_volume
from services.lib import files
from services.lib.errors import StrakeError

FORMAT = 1
_MANIFEST = "manifest.json"
_CHUNK_BYTES = 256 * 1024


class Entry(NamedTuple):
    volume: str
    path: str = ""
    """Where the container mounts it. It is empty if the user has named the volume itself."""


class Outcome(NamedTuple):
    entries: list[Entry]
    stopped: list[str]
    """The containers that were stopped, and have been started again."""


def save(client: Client, target: Locator, file: Path, say: Progress, *, live: bool) -> Outcome:
    """Write a backup. If that fails, an earlier file of that name stays as it was."""
    entries = [
        it for it in _volumes(client, target, say) if _describe(client, target.host, it.volume)
    ]
    if not entries:
        raise NotFound(f"{target} is neither a container with volumes, nor a volume")
    if file.exists() and not file.is_file():
        raise Invalid(f"{file} is not a regular file")
    paused = _stopped(client, target.host, [it.volume for it in entries], say, temporary=True)
    with files.atomic_writer(file, mode=0o600) as output, zipfile.ZipFile(output, "w") as archive:
        listed = [{"Volume": it.volume, "Path": it.path} for it in entries]
        archive.writestr(_MANIFEST, json.dumps({"Format": FORMAT, "Volumes": listed}, indent=2))
        with nullcontext(list[str]()) if live else paused as names:
            for volume, _ in entries:
                say(f"Saving the volume {volume}")
                path, query = f"/volume/{volume}/archive", {"live": str(int(live))}
                stream = client.request(target.host, "GET", path, query=query).stream
                assert stream
                with (
                    closing(stream),
                    archive.open(f"{volume}.tar", "w", force_zip64=True) as member,
                ):
                    for chunk in stream:
                        member.write(chunk)
    return Outcome(entries, names)


def load(client: Client, target: Locator, file: Path, say: Progress, *, replace: bool) -> Outcome:
    """Restore a backup. All checks come first."""
    with _opened(file) as (archive, saved):
        pairs = _matched(saved, _volumes(client, target, say), target, say)
        say(f"Checking {file}")
        for old, new in pairs:
            for _ in checksum.verified(_chunks(archive, old)):
                pass
            # An older host does not say, and refuses when it gets the archive.
            if not replace and _describe(client, target.host, new.volume).get("HasFiles"):
                hint = "pass --replace to discard them; `gear backup` can save them first"
                raise Conflict(f"the volume {new.volume} has files already", hint)
        sent: list[str] = []

        def upload(old: Entry, new: Entry) -> Iterator[bytes]:
            yield from _chunks(archive, old)
            sent.append(new.volume)  # From now on, the host may finish without this program.

        # A host replaces one volume in one step. Several may be left from different times.
        volumes, is_atomic = [new.volume for _, new in pairs], len(pairs) == 1
        with _stopped(client, target.host, volumes, say, temporary=is_atomic) as names:
            for old, new in pairs:
                say(f"Restoring the volume {new.volume}")
                path, query = f"/volume/{new.volume}/archive", {"replace": str(int(replace))}
                try:
                    client.request(target.host, "PUT", path, query=query, upload=upload(old, new))
                except BaseException:
                    if sent:
                        say(f"warning: {', '.join(sent)} may already have the backup's files")
                    if sent and not is_atomic:
                        say("warning: nothing is started; restore again, and then use `gear start`")
                        names.clear()
                    raise
    return Outcome([new for _, new in pairs], names)


def _volumes(client: Client, target: Locator, say: Progress) -> list[Entry]:
    """Return a container's volumes, or else the volume of that name."""
    try:
        mounts = client.request(target.host, "GET", f"/container/{target.name}").data["Mounts"]
    except (NotFound, Invalid):
        return [Entry(check_volume(target.name))]
    found: dict[str, Entry] = {}
    for mount in mounts:
        if not mount["Source"].startswith("/"):
            found.setdefault(mount["Source"], Entry(mount["Source"], mount["Path"]))
        elif not mount["ReadOnly"]:
            say(f"warning: {mount['Source']} is a directory of the host, and is left out")
    return list(found.values())


def _describe(client: Client, host: Host, volume: str) -> dict[str, Any]:
    try:
        return dict(client.request(host, "GET", f"/volume/{volume}").data)
    except NotFound:
        return {}


def _matched(
    saved: Sequence[Entry], present: Sequence[Entry], target: Locator, say: Progress
) -> list[tuple[Entry, Entry]]:
    """Pair each saved volume with the one that the target has at the same path."""
    if len(saved) == len(present) == 1 and not (saved[0].path and present[0].path):
        return [(saved[0], present[0])]
    pairs = []
    for old in saved:
        alike = (
            it for it in present if (it.path == old.path if old.path else it.volume == old.volume)
        )
        if not (new := next(alike, None)):
            message = f"the backup has {old.path or old.volume}, but {target} has no such volume"
            raise Conflict(message, "install the container with the volumes that it had")
        pairs.append((old, new))
    for entry in set(present) - {new for _, new in pairs}:
        say(f"warning: the backup has nothing for {entry.path}, which stays as it is")
    return pairs


@contextmanager
def _opened(file: Path) -> Iterator[tuple[zipfile.ZipFile, list[Entry]]]:
    damaged = Invalid(f"{file} is damaged, or is not from `gear backup`")
    try:
        with zipfile.ZipFile(file) as archive:
            try:
                manifest = json.loads(archive.read(_MANIFEST))
                if manifest["Format"] > FORMAT:
                    raise Invalid(f"{file} was written by a newer gear")
                entries = [Entry(it["Volume"], it["Path"]) for it in manifest["Volumes"]]
                members = [archive.getinfo(f"{it.volume}.tar") for it in entries]
            except (ValueError, LookupError, TypeError):
                raise damaged from None
            if not members:
                raise damaged
            yield archive, entries
    except (zipfile.BadZipFile, zlib.error, EOFError):
        raise damaged from None


def _chunks(archive: zipfile.ZipFile, entry: Entry) -> Iterator[bytes]:
    with archive.open(f"{entry.volume}.tar") as member:
        yield from iter(lambda: member.read(_CHUNK_BYTES), b"")


@contextmanager
def _stopped(
    client: Client, host: Host, volumes: Collection[str], say: Progress, *, temporary: bool
) -> Iterator[list[str]]:
    """Stop the containers that use volumes. Afterwards, start those that are still in the list.

    Args:
        temporary: whether they start at the next boot, if this program cannot start them.
    """
    names: list[str] = []
    try:
        for row in client.request(host, "GET", "/containers").data["Containers"]:
            if row["LoadState"] == "error":
                continue
            found = client.request(host, "GET", path := f"/container/{row['Id']}").data
            if found["Started"] and any(it["Source"] in volumes for it in found["Mounts"]):
                say(f"Stopping {row['Id']}")
                names.append(row["Id"])
                client.request(
                    host, "PUT", f"{path}/stopped", query={"temporary": str(int(temporary))}
                )
        yield names
    finally:
        with uninterrupted():
            _start(client, host, names, say)


def _start(client: Client, host: Host, names: Sequence[str], say: Progress) -> None:
    for name in names:
        say(f"Starting {name}")
        try:
            client.request(host, "PUT", f"/container/{name}/started")
        except StrakeError as error:
            say(f"warning: {name} stays stopped until `gear start {name}`: {error.message}")
