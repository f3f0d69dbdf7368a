"""What joining a cluster needs from the machine: systemd, etcd's files, and the login message.

The units of etcd, fleet and flanneld run the script `fleet-joined` as their `ExecCondition=`. It
skips a unit's start while the machine has yet to join its cluster, because the unit would run
without TLS. It also skips a member's etcd that has lost its data, until that etcd is admitted as a
new member.
"""

from __future__ import annotations

import json
import os
import shlex
import shutil
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path

from services.cluster.setup import etcd_overrides, etcd_settings, markers
from services.fleet.client import settings
from services.lib import files
from services.lib.errors import StrakeError
from services.lib.machine.identity import Paths
from services.lib.runtime import locks
from services.lib.systemd import systemctl, unit_path
from services.lib.text.controls import replace_unprintable

JOIN_UNIT = "fleet-join.service"
ETCD = "etcd.service"
FLEET = "fleet.service"
FLANNEL = "flanneld.service"
_RUNTIME = Path("/run/fleet-setup")
_SKIPPED = _RUNTIME / "skipped"
"""The script `fleet-joined` creates a file here for each unit that it keeps from starting."""
_ADMITTED = _RUNTIME / "admitted"
"""While this exists, `fleet-joined` lets etcd start without data."""
_DATA_DIRECTORY = _RUNTIME / "etcd-data-dir"
"""`fleet-joined` records etcd's data directory here, and on a second line its WAL directory.

The script runs inside etcd.service, so it also sees what the unit's environment files have set.
"""
_SET_ASIDE = "earlier-"
_UNITS = Path(unit_path.PERSISTENT)
_ROLLBACK_GUARD = b"""\
# Written by fleet-setup.service. A release without this file cannot run a secure cluster.
[Unit]
ConditionPathExists=/usr/lib/strake/fleet-joined
"""


@contextmanager
def exclusive() -> Iterator[None]:
    """Keep the boot and `fleetctl join` from writing the state at the same time."""
    _RUNTIME.mkdir(exist_ok=True)
    with locks.held(_RUNTIME / "lock", create=0o600):
        yield


def start_skipped() -> None:
    """Start the units that were skipped because the machine had not joined. Raises ProgramError."""
    skipped = sorted(_SKIPPED.glob("*"))
    for marker in skipped:
        marker.unlink(missing_ok=True)
    if skipped:
        # `fleet-joined` may be skipping a unit at this very moment. systemd would merge a `start`
        # into the job that is being skipped, and the unit would stay down. `restart` avoids that.
        systemctl.run("--no-block", "restart", *(marker.name for marker in skipped))


def start_etcd() -> None:
    """Start etcd unless it runs, and do not wait. Raises OSError or ProgramError."""
    was_skipped = (_SKIPPED / ETCD).exists()
    (_SKIPPED / ETCD).unlink(missing_ok=True)
    systemctl.run("--no-block", "restart" if was_skipped else "start", ETCD)


def is_up_or_starting(unit: str) -> bool:
    """Return whether a unit is active, is activating, or has a queued job. Raises ProgramError."""
    state = systemctl.show([unit], ("ActiveState", "Job")).get(unit, {})
    return state.get("ActiveState") in ("active", "activating") or bool(state.get("Job"))


def enable(*units: str) -> None:
    """Raises ProgramError."""
    systemctl.run("enable", *units)


def stop(*units: str) -> None:
    """Stop units, but not those that require them. Raises ProgramError."""
    for unit in units:
        systemctl.run("--job-mode=ignore-requirements", "stop", unit)


def restart(unit: str) -> None:
    """Restart a running unit, but not those that require it, and wait. Raises ProgramError."""
    systemctl.run("--job-mode=ignore-dependencies", "try-restart", unit)


def configure_etcd(variables: Mapping[str, str]) -> None:
    """Set the environment of etcd.service. Raises OSError or ProgramError."""
    etcd_settings.write_drop_in(variables)
    etcd_overrides.refresh(variables)
    systemctl.run("daemon-reload")


def admit_etcd(variables: Mapping[str, str]) -> None:
    """Like `configure_etcd`, and let etcd start without data until `end_admission`."""
    etcd_settings.write_drop_in(variables)
    etcd_overrides.refresh(variables, is_new=True)
    systemctl.run("daemon-reload")
    _RUNTIME.mkdir(exist_ok=True)
    _ADMITTED.touch()


def end_admission() -> None:
    """Withdraw the permission to start without data that `admit_etcd` gave. Raises OSError."""
    _ADMITTED.unlink(missing_ok=True)


def guard_against_rollback() -> None:
    """Keep etcd and fleet from starting after a rollback to a release without secure clusters.

    The fleetd of such a release would obey whichever local user listens on port 2379, and its etcd
    has fewer security checks. So each unit gets a drop-in in /etc that requires the file
    `fleet-joined`, which such a release lacks. Raises OSError or ProgramError.
    """
    units = ("etcd.service", "fleet.service", "fleet.socket")
    paths = (_UNITS / f"{unit}.d" / "10-secure-only.conf" for unit in units)
    if missing := [path for path in paths if not path.exists()]:
        for path in missing:
            path.parent.mkdir(parents=True, exist_ok=True)
            files.write(path, _ROLLBACK_GUARD, mode=0o644)
        systemctl.run("daemon-reload")


def _environment(unit: str) -> dict[str, str]:
    words = shlex.split(systemctl.value(unit, "Environment"))
    assignments = (word.partition("=") for word in words)
    return {name: value for name, _, value in assignments}


def registry_prefix() -> str:
    """Return the prefix of fleet's keys in etcd. Raises StrakeError."""
    return settings.load(_environment(FLEET)).etcd_key_prefix


def etcd_directories() -> tuple[Path, Path | None]:
    """Return the data directory of etcd.service, and its own WAL directory if it has one.

    Raises OSError or ProgramError.
    """
    if _DATA_DIRECTORY.exists():
        data, _, wal = _DATA_DIRECTORY.read_text().removesuffix("\n").partition("\n")
    else:
        variables = _environment(ETCD)
        data = variables.get("ETCD_DATA_DIR", "")
        wal = variables.get("ETCD_WAL_DIR", "")
    return Path(data or "/var/lib/etcd"), Path(wal) if wal else None


def etcd_data() -> Path | None:
    """Return the data directory of etcd.service if it holds a member. Raises ProgramError."""
    directory, _ = etcd_directories()
    return directory if (directory / "member" / "identity").exists() else None


def etcd_member_id() -> int:
    """Return the member ID in the data of etcd.service, or 0 if it cannot be read."""
    if not (directory := etcd_data()):
        return 0
    try:
        return int(json.loads(Path(directory, "member/identity").read_text())["member"], 16)
    except (OSError, ValueError, LookupError):
        return 0


def set_aside_etcd_data() -> Path | None:
    """Stop etcd, and move its data to a new directory, which is returned if there was any data.

    The new directory is inside the data directory, because that may be a mount point. An example is
    `/var/lib/etcd/earlier-20260101T120000Z`. It also gets the files of a separate WAL directory, so
    it is a complete data directory itself. Raises OSError or ProgramError.
    """
    stop(ETCD)
    end_admission()
    directory, wal = etcd_directories()
    data = [path for path in (directory / "member", directory / "proxy") if path.exists()]
    if not data:
        return None
    aside = directory / f"{_SET_ASIDE}{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime())}"
    aside.mkdir(0o700)
    for path in wal.glob("*.wal") if wal else ():
        (directory / "member/wal").mkdir(parents=True, exist_ok=True)
        shutil.move(path, directory / "member/wal")
    for path in data:
        path.rename(aside / path.name)
    files.sync_directory(directory)
    return aside


def give_to_etcd(directory: Path) -> None:
    """Make etcd the owner of a directory tree. Raises OSError or LookupError."""
    for parent, _, names in os.walk(directory):
        for path in (parent, *(os.path.join(parent, name) for name in names)):
            shutil.chown(path, "etcd", "etcd")


def retire_etcd(paths: Paths) -> None:
    """Delete what only a member may have, and keep etcd from starting whatever the config says.

    Raises OSError or ProgramError.
    """
    drop_in = _UNITS / f"{ETCD}.d" / "10-members-only.conf"
    drop_in.parent.mkdir(parents=True, exist_ok=True)
    # This drop-in lets etcd start only if the peer certificate exists, which is deleted below.
    files.write(drop_in, etcd_overrides.NO_PROXY.encode(), mode=0o644)
    systemctl.run("daemon-reload")
    for path in (paths.peer_certificate, paths.root_certificate, paths.authority, paths.bootstrap):
        path.unlink(missing_ok=True)
    if aside := set_aside_etcd_data():
        files.remove_tree(aside)
    markers.HAD_DATA.clear(paths)
    markers.JOINING.clear(paths)


def describe(error: StrakeError | OSError) -> str:
    """Return an error as one printable line."""
    text = str(error)
    if isinstance(error, StrakeError) and error.hint:
        text += f" ({error.hint})"
    return replace_unprintable(text)


def shown_problem(paths: Paths) -> str:
    """Return the line that is shown at login, or ""."""
    with suppress(OSError):
        return paths.problem.read_text().strip()
    return ""


def show_problem(paths: Paths, line: str) -> None:
    """Set the line that is shown at login. An empty one removes it. A full disk is ignored."""
    with suppress(OSError):
        if line:
            paths.directory.mkdir(parents=True, exist_ok=True)
            files.write(paths.problem, f"{line}\n".encode(), mode=0o644)
        else:
            paths.problem.unlink(missing_ok=True)
