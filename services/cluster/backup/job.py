"""Make one scheduled backup, and delete the oldest. fleetd runs this module as a child process.

It reads a JSON object with the arguments of `run` from stdin, and writes one with the `Outcome`.
"""

from __future__ import annotations

import json
import re
import shutil
import sys
import time
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from services.cluster.backup import archive, saving
from services.cluster.backup.archive import BackupError, Manifest
from services.cluster.backup.destinations import Remote
from services.cluster.backup.status import SOURCE_FAILED, Outcome, Schedule
from services.fleet.client.errors import FleetError
from services.fleet.client.options import Options
from services.lib.errors import StrakeError
from services.lib.machine.identity import Paths

_LEFTOVER_S = 86400


def run(
    schedule: Schedule, cluster: str, stored: Sequence[str], endpoint: str, paths: Paths
) -> Outcome:
    """Make one backup, and delete the oldest beyond `schedule.keep`. A failure is in the result.

    Args:
        cluster: the cluster's name, with which the file's name begins.
        stored: the names of this cluster's earlier backups at the destination, as etcd lists them.
        endpoint: the URL of this member's fleet API, which supplies the data.
        paths: where this member's certificates are.
    """
    tls = str(paths.certificate), str(paths.key), str(paths.ca)
    options = Options(endpoint, "API", "", *tls, request_timeout=30.0)
    name = f"{cluster}-{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime())}.backup"
    try:
        if schedule.destination.startswith("/"):
            return _to_directory(schedule, options, cluster, name, stored, paths)
        return _to_remote(schedule, options, name, stored, paths)
    except FleetError as error:
        return Outcome(error=f"{SOURCE_FAILED}: {_describe(error)}", stored=tuple(stored))
    except (StrakeError, OSError) as error:
        return Outcome(error=_describe(error), stored=tuple(stored))


def _to_directory(
    schedule: Schedule,
    options: Options,
    cluster: str,
    name: str,
    stored: Sequence[str],
    paths: Paths,
) -> Outcome:
    """Save a backup in a directory, and delete the oldest of those that are this cluster's.

    Two clusters of the same name may share the directory. So a file may be deleted only if it is
    older than the new backup, and is either in `stored` or passes `_is_ours`. Any other file that
    is named like a backup of this cluster is kept, and causes a warning.
    """
    directory = Path(schedule.destination)
    is_mounted = _check_mount(schedule, paths)
    directory.mkdir(0o700, parents=True, exist_ok=True)
    manifest = saving.save(options, directory / name, schedule.passphrase)
    outcome = Outcome(name, manifest.seed.ca_fingerprint, mounted=is_mounted)
    pattern = re.compile(rf"{re.escape(cluster)}-\d{{8}}T\d{{6}}Z\.backup")
    try:
        # The names contain the time, so they sort by age.
        names = sorted(path.name for path in directory.iterdir() if pattern.fullmatch(path.name))
        ours = [
            other
            for other in names
            if other < name and (other in stored or _is_ours(directory / other, manifest, schedule))
        ]
        spared = [other for other in names if other not in (*ours, name)]
        for old in surplus(ours, name, schedule.keep):
            (directory / old).unlink()
            ours.remove(old)
        _remove_leftovers(directory)
    except OSError as error:
        return replace(outcome, warning=f"cannot delete an old backup: {_describe(error)}")
    if spared:
        warning = (
            f"{directory} has backups that are not deleted, such as {spared[0]}: they are from"
            " another cluster, have another passphrase, cannot be read, or are dated in the future"
        )
        outcome = replace(outcome, warning=warning)
    return replace(outcome, stored=(*ours, name))


def _check_mount(schedule: Schedule, paths: Paths) -> bool:
    """Return whether the destination is on another file system. Raises BackupError."""
    directory = Path(schedule.destination)
    existing = next(folder for folder in (directory, *directory.parents) if folder.exists())
    # `paths.directory` is on the member's own disk.
    is_mounted = existing.stat().st_dev != paths.directory.stat().st_dev
    # `schedule.mounted` says that the directory was on another file system, such as NFS, when the
    # schedule was set. If that is not mounted now, the backup would end up on the very disk whose
    # failure it is meant to survive.
    if schedule.mounted and not is_mounted:
        raise BackupError(f"{directory} is on the member's own disk", "mount its file system")
    return is_mounted


def _remove_leftovers(directory: Path) -> None:
    """Delete the temporary files of backups that were interrupted."""
    for path in directory.glob(".backup.*"):
        if path.stat().st_mtime < time.time() - _LEFTOVER_S:
            path.unlink()


def _is_ours(path: Path, own: Manifest, schedule: Schedule) -> bool:
    """Return whether a file is an intact backup of this cluster.

    `own` is the manifest of the backup that has just been made. The file is from the same cluster
    if the two backups have a CA in common. Retired CAs count, because the cluster's CA may have
    been replaced between the two.
    """
    try:
        if not path.is_file():
            return False
        with path.open("rb") as file:
            other, _ = archive.read(file, path.name, lambda: schedule.passphrase)
    except (StrakeError, OSError):
        return False
    our_cas = {own.seed.ca_fingerprint, *own.retired}
    return not our_cas.isdisjoint((other.seed.ca_fingerprint, *other.retired))


def _to_remote(
    schedule: Schedule, options: Options, name: str, stored: Sequence[str], paths: Paths
) -> Outcome:
    """Upload a backup, and delete the oldest in `stored`. The server is never asked for a list."""
    remote = Remote(schedule.destination, schedule.credentials)
    work = paths.directory / "upload"
    shutil.rmtree(work, ignore_errors=True)
    work.mkdir(0o700)
    try:
        manifest = saving.save(options, work / name, schedule.passphrase)
        remote.store(name, work / name)
    finally:
        shutil.rmtree(work, ignore_errors=True)
    names = list(dict.fromkeys((*stored, name)))
    warning = ""
    try:
        for old in surplus(names, name, schedule.keep):
            remote.delete(old)
            names.remove(old)
    except StrakeError as error:
        warning = f"cannot delete an old backup: {_describe(error)}"
    return Outcome(name, manifest.seed.ca_fingerprint, warning=warning, stored=tuple(names))


def surplus(names: Sequence[str], new: str, keep: int) -> list[str]:
    """Return the backups to delete, so that `keep` are left including the `new` one.

    `names` has the oldest first. The new backup always stays, even if a clock that was set back has
    given it the earliest name.
    """
    others = [name for name in names if name != new]
    return others[: max(0, len(others) + 1 - keep)]


def _describe(error: StrakeError | OSError) -> str:
    if isinstance(error, OSError):
        return ": ".join(str(part) for part in (error.filename, error.strerror or error) if part)
    return f"{error.message} ({error.hint})" if error.hint else error.message


if __name__ == "__main__":
    arguments = json.load(sys.stdin)
    arguments |= {
        "schedule": Schedule.from_json(arguments["schedule"]),
        "paths": Paths(Path(arguments["paths"])),
    }
    sys.stdout.buffer.write(run(**arguments).encode())
