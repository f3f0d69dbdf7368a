"""Save the volumes and directories of containers to a file, and load them from it.

A backup is a ZIP file with `manifest.json`, and a tar archive with a checksum for each volume. The
client fetches and sends these archives through the host's API, so the file is on the user's
machine.

The *target* is a container, a Compose project or one volume. Its containers are stopped while their
data is copied, unless a backup is `live`. Data is *shared* if an unrelated container can write to
it too, meaning one that was not deployed together with the target. Shared data is left out, unless
`include_shared` is set.

A restore matches data by its path in the container, not by the volume's name. So a backup of db,
with a volume at /var/lib/postgresql/data, can be restored into db2 on another host.
"""

from __future__ import annotations

import json
import zipfile
import zlib
from collections.abc import Collection, Iterator, Sequence
from contextlib import closing, contextmanager, nullcontext
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import quote

from services.containers.api.errors import Conflict, Invalid, NotFound
from services.containers.api.interrupts import uninterrupted
from services.containers.api.messages import Progress
from services.containers.client import Client, Host, Locator, projects
from services.containers.model.container import Volume
from services.containers.transfer import checksum
from services.containers.transfer.lookup import check_volume
from services.lib import files
from services.lib.errors import StrakeError

FORMAT = 2
"""The newest format, which can have directories of the host.

A backup that has only volumes is written as format 1, so that the gear of an OS base before
2027-01-03 can read it.
"""
_MANIFEST = "manifest.json"
_CHUNK_BYTES = 256 * 1024


class Entry(NamedTuple):
    """One volume or directory of a backup."""

    volume: str
    """A volume's name, or a path of the host."""
    path: str = ""
    """Where the container mounts it, or `SERVICE-N:PATH` in a project.

    It is empty if the user has named the volume itself."""

    @property
    def is_directory(self) -> bool:
        return self.volume.startswith("/")

    @property
    def label(self) -> str:
        return self.volume if self.is_directory else f"the volume {self.volume}"

    @property
    def member(self) -> str:
        """The name of its tar archive in the ZIP file."""
        return f"{quote(self.volume, safe='')}.tar"

    @property
    def route(self) -> str:
        return "/directory" if self.is_directory else f"/volume/{self.volume}"

    def query(self, **flags: bool) -> dict[str, str]:
        place = {"path": self.volume} if self.is_directory else {}
        return place | {name: str(int(is_set)) for name, is_set in flags.items()}


class Outcome(NamedTuple):
    """What a backup has saved, or a restore has replaced."""

    entries: list[Entry]
    stopped: list[str]
    """The containers that were stopped, and have been started again."""


class _Data(NamedTuple):
    """The volumes and directories of a target."""

    entries: list[Entry]
    shared: Collection[str] = ()
    """The `Entry.path` of each mount that is left out, because unrelated containers write there."""
    owners: Collection[str] = ()
    """The containers that the data belongs to, for `_users`.

    These are the target's containers and all that were deployed together with them. With
    `include_shared`, the unrelated containers that write to the entries are added."""


def save(
    client: Client,
    target: Locator,
    file: Path,
    say: Progress,
    *,
    live: bool,
    volumes_only: bool = False,
    include_shared: bool = False,
) -> Outcome:
    """Write a backup. If that fails, an earlier file of that name stays as it was."""
    data = _data(client, target, say, volumes_only=volumes_only, include_shared=include_shared)
    entries = [entry for entry in data.entries if _describe(client, target.host, entry)]
    if data.shared and not entries:
        raise _all_shared(target)
    if not entries:
        raise NotFound(f"{target} is neither a container with volumes, nor a volume")
    if file.exists() and not file.is_file():
        raise Invalid(f"{file} is not a regular file")
    _require_outside(file, target.host, entries)
    version = FORMAT if any(entry.is_directory for entry in entries) else 1
    users = _users(client, target.host, entries, data.owners, is_restore=False)
    stopping_users = _stopped(client, target.host, users, say, temporary=True)
    with files.atomic_writer(file, mode=0o600) as output, zipfile.ZipFile(output, "w") as archive:
        listed = [{"Volume": entry.volume, "Path": entry.path} for entry in entries]
        archive.writestr(_MANIFEST, json.dumps({"Format": version, "Volumes": listed}, indent=2))
        with nullcontext(list[str]()) if live else stopping_users as stopped_names:
            for entry in entries:
                say(f"Saving {entry.label}")
                path = f"{entry.route}/archive"
                stream = client.request(
                    target.host, "GET", path, query=entry.query(live=live)
                ).stream
                assert stream
                with (
                    closing(stream),
                    archive.open(entry.member, "w", force_zip64=True) as member,
                ):
                    for chunk in stream:
                        member.write(chunk)
    return Outcome(entries, stopped_names)


def load(
    client: Client,
    target: Locator,
    file: Path,
    say: Progress,
    *,
    replace: bool,
    volumes_only: bool = False,
    include_shared: bool = False,
) -> Outcome:
    """Restore a backup. No container is stopped before the file and the target have been checked.

    If the restore of several volumes fails midway, some may have the backup's files and others
    their earlier ones. The containers then stay stopped, even after a reboot. A single volume is
    replaced in one step, so its containers are always started again.
    """
    with _opened(file) as (archive, saved):
        wanted = [entry for entry in saved if not (volumes_only and entry.is_directory)]
        if not wanted:
            raise Invalid(f"{file} has only directories of the host", "leave out --volumes-only")
        has_directories = any(entry.is_directory for entry in wanted)
        data = _data(
            client, target, say, volumes_only=not has_directories, include_shared=include_shared
        )
        wanted = [entry for entry in wanted if entry.path not in data.shared]
        if not wanted or (data.shared and not data.entries):
            raise _all_shared(target)
        # In each pair, `old` is an entry of the backup, and `new` is the target's volume or
        # directory into which `old` is restored.
        pairs = _matched(wanted, data.entries, target, say)
        _require_outside(file, target.host, [new for _, new in pairs])
        say(f"Checking {file}")
        for old, new in pairs:
            _verify(archive, old)
            _require_replaceable(_describe(client, target.host, new), old, new, replace=replace)
        sent: list[str] = []

        def upload(old: Entry, new: Entry) -> Iterator[bytes]:
            yield from _chunks(archive, old)
            # The host now has the whole archive, and may replace the volume even if this request
            # fails or is interrupted.
            sent.append(new.volume)

        is_atomic = len(pairs) == 1
        users = _users(client, target.host, [new for _, new in pairs], data.owners, is_restore=True)
        with _stopped(client, target.host, users, say, temporary=is_atomic) as stopped_names:
            for old, new in pairs:
                say(f"Restoring {new.label}")
                path = f"{new.route}/archive"
                query = new.query(replace=replace)
                try:
                    client.request(target.host, "PUT", path, query=query, upload=upload(old, new))
                except BaseException:
                    if sent:
                        say(f"warning: {', '.join(sent)} may already have the backup's files")
                    if sent and not is_atomic:
                        say("warning: nothing is started; restore again, and then use `gear start`")
                        # `_stopped` starts only the containers that are still in this list.
                        stopped_names.clear()
                    raise
    return Outcome([new for _, new in pairs], stopped_names)


def _require_replaceable(present: dict[str, Any], old: Entry, new: Entry, *, replace: bool) -> None:
    """Raise Conflict unless `old` may replace `new`, which the host describes as `present`."""
    if present.get("HasMounts"):
        raise Conflict(
            f"cannot replace {new.volume}, because it is or has a mount point",
            f"unpack {old.member} from the backup there yourself, and pass --volumes-only",
        )
    if not replace and present.get("HasFiles"):
        hint = "pass --replace to discard them; `gear backup` can save them first"
        raise Conflict(f"{new.label} has files already", hint)


def _data(
    client: Client, target: Locator, say: Progress, *, volumes_only: bool, include_shared: bool
) -> _Data:
    """Return the data of a container or of a project, or else the volume of that name.

    These mounts are left out: directories that are read-only or part of the host's system, all
    directories with `volumes_only`, and shared data without `include_shared`.
    """
    owners: set[str] = set()

    def mounts_of(name: str) -> Any:
        """Return a container's mounts, and add it and those deployed with it to `owners`."""
        container = _container(client, target.host, name)
        owners.update((name, *container.get("Peers", ())))
        return container["Mounts"]

    try:
        # The target is one container, whose paths need no prefix.
        mounts_by_prefix = {"": mounts_of(target.name)}
    except (NotFound, Invalid):
        names = sorted(member.name for member in projects.members(client, target))
        if not names:
            return _Data([Entry(check_volume(target.name))])
        # In a project, each path gets its container as a prefix, as in `db-1:/data`.
        project_prefix = f"{target.name}-"
        mounts_by_prefix = {
            f"{name.removeprefix(project_prefix)}:": mounts_of(name) for name in names
        }
    by_volume: dict[str, Entry] = {}
    reason_by_shared_path: dict[str, str] = {}
    for prefix, mounts in mounts_by_prefix.items():
        for mount in mounts:
            entry = Entry(mount["Place"], prefix + mount["Path"])
            if entry.is_directory and mount["ReadOnly"]:
                continue
            others = mount.get("SharedWith", ())
            if entry.is_directory and (volumes_only or not _is_data(client, target.host, entry)):
                say(f"Leaving out {entry.volume}, which belongs to the host")
            elif others and not include_shared:
                reason_by_shared_path[entry.path] = (
                    f"{entry.label} is left out, because {', '.join(others)} can write there too"
                )
            else:
                _require_in_place(mount)
                by_volume.setdefault(entry.volume, entry)
                owners.update(others)
    for reason in dict.fromkeys(reason_by_shared_path.values()):
        say(f"warning: {reason}; to include it, pass --include-shared")
    return _Data(_outermost(by_volume), reason_by_shared_path, owners)


def _outermost(by_volume: dict[str, Entry]) -> list[Entry]:
    """Leave out inner directories: the archive of /srv/app includes /srv/app/logs."""
    return [
        entry
        for entry in by_volume.values()
        if not any(entry.volume.startswith(f"{other}/") for other in by_volume)
    ]


def _all_shared(target: Locator) -> Conflict:
    return Conflict(f"others write to all of this data of {target}", "pass --include-shared")


def _container(client: Client, host: Host, name: str) -> Any:
    """Describe a container, and add to each mount what the host reports about its source.

    `Place` is the source with its symbolic links resolved. A mount may also get `SharedWith`, the
    unrelated containers that write there; `IsRelinked` and `IsUnmounted`; and `Loss`, the sentence
    that says which disk is not mounted.
    """
    container = client.request(host, "GET", f"/container/{name}", query={"directories": "1"}).data
    directories = container.get("Directories", {})
    mounts = [
        {**mount, "Place": mount["Source"], **directories.get(mount["Source"], {})}
        for mount in container["Mounts"]
    ]
    return {**container, "Mounts": mounts}


def _require_in_place(mount: dict[str, Any]) -> None:
    """Raise Conflict if a mount's symbolic link has changed, or its disk is not mounted."""
    if mount.get("IsRelinked"):
        raise Conflict(
            f"the data is in {mount['Place']}, but {mount['Source']} leads elsewhere now",
            "change the symbolic link back, or deploy again",
        )
    if mount.get("IsUnmounted"):
        raise Conflict(mount["Loss"], "mount it; or use `gear start --allow-empty`")


def _is_data(client: Client, host: Host, directory: Entry) -> bool:
    """Return whether a host path has data, as opposed to a socket or a part of the system."""
    if not (description := _describe(client, host, directory)):
        message = f"gear on {host} is too old to copy the directory {directory.volume}"
        raise Conflict(message, "update that host, or pass --volumes-only")
    return bool(description["IsData"])


def _require_outside(file: Path, host: Host, entries: Sequence[Entry]) -> None:
    """Raise Invalid if the backup file is inside a directory that is to be saved or replaced."""
    if not host.is_local:
        return
    for entry in entries:
        if entry.is_directory and file.resolve().is_relative_to(Path(entry.volume).resolve()):
            message = f"{file} is inside {entry.volume}, which is a part of the backup"
            raise Invalid(message, "keep the file elsewhere")


def _describe(client: Client, host: Host, entry: Entry) -> dict[str, Any]:
    """Return what the host reports about a volume or a directory, or {} if it knows none."""
    try:
        return dict(client.request(host, "GET", entry.route, query=entry.query()).data)
    except NotFound:
        return {}


def _matched(
    saved: Sequence[Entry], present: Sequence[Entry], target: Locator, say: Progress
) -> list[tuple[Entry, Entry]]:
    """Pair each saved volume with the one that the target has at the same path.

    If the user has named a volume instead of a container, its entry has no path. When the backup
    and the target then have one entry each, those two are paired, whatever their names. Otherwise a
    saved entry without a path needs a volume of the same name.
    """
    if len(saved) == len(present) == 1 and not (saved[0].path and present[0].path):
        return [(saved[0], present[0])]
    pairs = []
    for old in saved:
        if not (new := _counterpart(old, present)):
            message = f"the backup has {old.path or old.volume}, but {target} has no such volume"
            raise Conflict(message, "install the container with the volumes that it had")
        pairs.append((old, new))
    for entry in set(present) - {new for _, new in pairs}:
        say(f"warning: the backup has nothing for {entry.path}, which stays as it is")
    return pairs


def _counterpart(old: Entry, present: Sequence[Entry]) -> Entry | None:
    if old.path:
        return next((entry for entry in present if entry.path == old.path), None)
    return next((entry for entry in present if entry.volume == old.volume), None)


@contextmanager
def _opened(file: Path) -> Iterator[tuple[zipfile.ZipFile, list[Entry]]]:
    damaged = Invalid(f"{file} is damaged, or is not from `gear backup`")
    try:
        with zipfile.ZipFile(file) as archive:
            try:
                manifest = json.loads(archive.read(_MANIFEST))
                if manifest["Format"] > FORMAT:
                    raise Invalid(f"{file} was written by a newer gear")
                entries = [Entry(entry["Volume"], entry["Path"]) for entry in manifest["Volumes"]]
                members = [archive.getinfo(entry.member) for entry in entries]
                for member in members:
                    archive.open(member).close()  # Raises if the member cannot be read.
            except (ValueError, LookupError, TypeError, RuntimeError, OSError):
                raise damaged from None
            if not members:
                raise damaged
            yield archive, entries
    except (zipfile.BadZipFile, zlib.error, EOFError, NotImplementedError, UnicodeDecodeError):
        raise damaged from None


def _verify(archive: zipfile.ZipFile, entry: Entry) -> None:
    """Read an entry to its end, which raises if its checksum is wrong."""
    for _ in checksum.verified(_chunks(archive, entry)):
        pass


def _chunks(archive: zipfile.ZipFile, entry: Entry) -> Iterator[bytes]:
    with archive.open(entry.member) as member:
        yield from iter(lambda: member.read(_CHUNK_BYTES), b"")


@contextmanager
def _stopped(
    client: Client, host: Host, users: Sequence[str], say: Progress, *, temporary: bool
) -> Iterator[list[str]]:
    """Stop containers for a block, and start them again afterwards, in reverse order.

    The block gets the list of the stopped containers. It can remove names to leave those stopped.

    Args:
        temporary: what happens if this program dies while the containers are stopped. If True, they
            start at the next boot. If False, they stay stopped until the user starts them.
    """
    names: list[str] = []
    try:
        for name in users:
            say(f"Stopping {name}")
            names.insert(0, name)
            query = {"temporary": str(int(temporary))}
            client.request(host, "PUT", f"/container/{name}/stopped", query=query)
        yield names
    finally:
        with uninterrupted():
            _start(client, host, names, say)


def _users(
    client: Client,
    host: Host,
    entries: Sequence[Entry],
    owners: Collection[str],
    *,
    is_restore: bool,
) -> list[str]:
    """Return the started containers that must stop, each before those that it depends on.

    For the entry /srv/db, that depends on what a container mounts:

        /srv/db or /srv/db/logs, writable    it stops
        /srv/db or /srv/db/logs, read-only   it stops for a restore, but not for a backup
        /srv, writable                       it stops only if it is among `owners`
        /srv, read-only                      it keeps running

    If the entry is a podman volume, every container that mounts the volume stops.
    """

    def is_affected(name: str, mount: dict[str, Any], entry: Entry) -> bool:
        own = Volume(mount["Path"], mount["Place"], mount["ReadOnly"])
        is_inside = f"{own.source}/".startswith(f"{entry.volume}/")
        # Even a reader must stop here: a restore puts a new directory in place of the mounted one,
        # and the host copies a podman volume only while no container uses it.
        if is_inside and (is_restore or not entry.is_directory):
            return True
        can_write_to_entry = own.shares_writes(Volume("", entry.volume))
        return can_write_to_entry and (is_inside or name in owners)

    dependency_counts = {}
    for row in client.request(host, "GET", "/containers").data["Containers"]:
        if row["LoadState"] != "error":  # "error" means that its record is damaged.
            container = _container(client, host, row["Id"])
            if container["Started"] and any(
                is_affected(row["Id"], mount, entry)
                for mount in container["Mounts"]
                for entry in entries
            ):
                dependency_counts[row["Id"]] = len(container.get("After", ()))
    # `After` includes indirect dependencies. So if web needs db, the list of web is longer than
    # that of db, and sorting by length stops web first.
    return sorted(dependency_counts, key=lambda name: -dependency_counts[name])


def _start(client: Client, host: Host, names: Sequence[str], say: Progress) -> None:
    for name in names:
        say(f"Starting {name}")
        try:
            client.request(host, "PUT", f"/container/{name}/started")
        except StrakeError as error:
            say(f"warning: {name} stays stopped until `gear start {name}`: {error.message}")
