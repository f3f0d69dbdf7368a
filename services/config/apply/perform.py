"""Executes planned steps, with rollback for all-or-nothing configs."""

from __future__ import annotations

import grp
import os
import pwd
import socket
import stat
import subprocess
from collections.abc import Iterable
from contextlib import ExitStack, suppress
from itertools import takewhile
from pathlib import Path

from services.config.apply import arrays, disks, scripts, shell, wipes
from services.config.apply.record import APPLIED
from services.config.apply.steps import (
    Commit,
    ConfigureState,
    EnsureArray,
    EnsureFilesystem,
    EnsureVolume,
    ListVolume,
    MakeDirectory,
    MakeLink,
    Marker,
    Owner,
    RecordWipes,
    Remove,
    Run,
    RunScript,
    SetHostname,
    Step,
    Write,
    WriteMarker,
)
from services.config.encryption import volumes
from services.config.encryption.state import State
from services.config.errors import ConfigError
from services.config.machine import DEVICE_TIMEOUT_S, LocalMachine
from services.lib import files, proc
from services.lib.errors import StrakeError
from services.lib.systemd import systemctl

HOSTNAME = Path("/etc/hostname")
_RESTARTS_AFTER_TIMEOUT = 2
_ROOT = Owner()


def perform(steps: Iterable[Step], *, atomic: bool, root: Path = Path("/")) -> tuple[str, ...]:
    """Execute steps in order, and return a message for each failure.

    With `atomic`, the first failure stops the run, and files, mounts and new accounts are rolled
    back. Otherwise, and once the config is marked as applied, the remaining steps still run.

    Raises:
        ConfigError: a step failed and `atomic` is set.
    """
    failures: list[str] = []
    # `undo` collects the rollback, which runs if an error leaves the block. `pop_all` discards it.
    with ExitStack() as undo:
        for step in steps:
            try:
                if isinstance(step, RunScript):
                    failures += _run_script(step, root)
                else:
                    _execute(step, root, undo if atomic else None)
                if isinstance(step, Commit) and step.path == str(APPLIED):
                    atomic = False
                    undo.pop_all()
            except (OSError, LookupError, ValueError, OverflowError, StrakeError) as error:
                text = f"cannot {step}: {_reason(error)}"
                if atomic and _is_critical(step):
                    raise ConfigError(text) from error
                failures.append(text)
        undo.pop_all()
    return tuple(failures)


def _is_critical(step: Step) -> bool:
    return step.critical if isinstance(step, Run) else True


def _reason(error: Exception) -> str:
    if isinstance(error, StrakeError):
        return error.message
    if isinstance(error, OSError):
        return (error.strerror or str(error)).lower()
    if isinstance(error, LookupError):
        return f"{error.args[0]} does not exist"
    return str(error)


def _execute(step: Step, root: Path, undo: ExitStack | None) -> None:
    match step:
        case Write():
            _write(step, root / step.path.lstrip("/"), undo)
            _mark(step.marker, root)
        case WriteMarker():
            _mark(step.marker, root)
        case Commit():
            _commit(step, root)
        case MakeDirectory():
            path = root / step.path.lstrip("/")
            _make_parents(path, undo)
            if step.mode is not None:
                path.chmod(step.mode)
            _chown(path, step.owner)
        case MakeLink():
            _link(step, root, undo)
        case Remove():
            path = root / step.path.lstrip("/")
            _remember(path, undo)
            path.unlink()
        case SetHostname():
            _write(
                Write(str(HOSTNAME), f"{step.name}\n".encode(), 0o644), root / "etc/hostname", undo
            )
            if root == Path("/"):
                socket.sethostname(step.name)
        case Run():
            _run(step)
            _mark(step.marker, root)
            if undo and step.undo:
                undo.callback(subprocess.run, step.undo, capture_output=True, check=False)
        case EnsureArray():
            _ensure_array(step)
        case RecordWipes():
            wipes.add(step.entries, LocalMachine(root), root)
        case EnsureFilesystem():
            _ensure_filesystem(step)
        case EnsureVolume():
            found = LocalMachine(device_timeout=DEVICE_TIMEOUT_S).volume(step.volume.device)
            volumes.ensure(step.volume, found, root)
        case ListVolume():
            volumes.register(step.volume, root)
        case ConfigureState():
            State(root).configure(step.volume)


def _mark(marker: Marker | None, root: Path) -> None:
    """Write a marker. Only root can read it, because it may be a digest of a password."""
    if marker:
        _write(Write(marker.path, marker.content, 0o600), root / marker.path.lstrip("/"), None)


def _commit(step: Commit, root: Path) -> None:
    staged, path = (root / name.lstrip("/") for name in (step.staged, step.path))
    if root == Path("/"):
        _run(Run(("sync", "--file-system", "/etc", str(path.parent))))
    staged.replace(path)
    files.sync_directory(path.parent)


def _run_script(step: RunScript, root: Path) -> list[str]:
    """Run a script. The failures of one that runs only once are kept for later boots.

    The file of failures is written beforehand, so that it remains if the machine goes down while
    the script runs.
    """
    if step.marker is None:
        return shell.run(step, root)
    outcome = root / scripts.failure_path(step.marker.path).lstrip("/")
    _make_parents(outcome.parent, None)
    files.write(outcome, f"{step.script.name} was interrupted before its end\n".encode())
    _mark(step.marker, root)
    failures = shell.run(step, root)
    with suppress(OSError):  # the script may have filled the disk; its failures count for more
        if failures:
            files.write(outcome, "".join(f"{line}\n" for line in failures).encode())
        else:
            outcome.unlink()
            files.sync_directory(outcome.parent)
    return failures


def _ensure_array(step: EnsureArray) -> None:
    refusals: list[str] = []
    array = step.array
    machine = LocalMachine(device_timeout=DEVICE_TIMEOUT_S)
    found = [machine.volume(device) for device in array.devices]
    create = arrays.commands(array, found, refusals, overwrite=step.overwrite)
    if refusals:
        raise ConfigError(refusals[0])
    _run(Run(("udevadm", "settle")))
    for command in create:
        _run(command)
    if not create and not os.path.exists(array.path):
        _run(Run(("mdadm", "--assemble", array.path, *array.devices)))


def _ensure_filesystem(step: EnsureFilesystem) -> None:
    refusals: list[str] = []
    volume = LocalMachine(device_timeout=DEVICE_TIMEOUT_S).volume(step.filesystem.device)
    for command in disks.format_steps(step.filesystem, volume, refusals):
        _run(command)
    if refusals:
        raise ConfigError(refusals[0])


def _run(step: Run) -> None:
    for argv, stdin in step.processes():
        if argv[0] == "systemctl":
            done = _systemctl(*argv[1:])
            status = done.returncode
            errors = done.stderr.decode(errors="replace")
        else:
            process = subprocess.run(
                argv, input=stdin, capture_output=True, text=True, errors="replace", check=False
            )
            status = process.returncode
            errors = process.stderr
        if status:
            lines = [line.strip() for line in errors.splitlines() if line.strip()]
            raise ConfigError(" ".join(lines[-2:]) or f"exit status {status}")


def _systemctl(*words: str) -> proc.Completed:
    """Run systemctl. If a unit's start times out and systemd restarts it, wait for that result."""
    done = systemctl.run(*words, check=False)
    for _ in range(_RESTARTS_AFTER_TIMEOUT):
        starts_one_unit = len(words) == 2 and words[0].endswith("start")
        if not starts_one_unit or b"a timeout was exceeded" not in done.stderr:
            break
        unit = words[1]
        if systemctl.value(unit, "ActiveState", check=False) not in ("activating", "active"):
            break
        # systemd is starting the unit again, and `start` waits for that attempt.
        done = systemctl.run("start", unit, check=False)
    return done


def _write(step: Write, path: Path, undo: ExitStack | None) -> None:
    """Write a file atomically, through a temporary file and a rename."""
    ids = _owner_ids(step.owner)
    if step.validate:
        _validate(step)
    _make_parents(path.parent, undo, step.owner if step.own_parents else _ROOT)
    if step.append and path.is_symlink():
        raise ConfigError("it is not a regular file, so its content cannot be kept")
    previous = path.lstat() if path.exists() and not path.is_symlink() else None
    content = _content_over_existing(step, path) if previous else step.content
    _remember(path, undo)
    default_mode = stat.S_IMODE(previous.st_mode) if previous else 0o644
    with files.atomic_writer(path, mode=default_mode if step.mode is None else step.mode) as file:
        if previous:
            os.fchown(file.fileno(), previous.st_uid, previous.st_gid)
        if step.owner.user or step.owner.group:
            os.fchown(file.fileno(), *ids)
        file.write(content)
        if step.mode is not None:
            file.flush()
            os.fchmod(file.fileno(), step.mode)  # chown and write clear the set-user-ID bit


def _content_over_existing(step: Write, path: Path) -> bytes:
    """Return the new content of a file that exists. Raises ConfigError if it may not change."""
    if step.exclusive and path.read_bytes() != step.content:
        raise ConfigError("the file exists and `overwrite` is not set")
    kept = path.read_bytes() if step.append else b""
    is_appended_already = step.resumed and kept.endswith(step.content)
    return kept if is_appended_already else kept + step.content


def _validate(step: Write) -> None:
    process = subprocess.run(step.validate, input=step.content, capture_output=True, check=False)
    if process.returncode:
        raise ConfigError(f"{step.validate[0]} finds a syntax error in it")


def _link(step: MakeLink, root: Path, undo: ExitStack | None) -> None:
    path = root / step.path.lstrip("/")
    _make_parents(path.parent, undo)
    _remember(path, undo)
    if path.is_symlink() or path.exists():
        path.unlink()
    if step.hard:
        os.link(root / step.target.lstrip("/"), path, follow_symlinks=False)
    else:
        path.symlink_to(step.target)
        _chown(path, step.owner)


def _make_parents(path: Path, undo: ExitStack | None, owner: Owner = _ROOT) -> None:
    """Create a directory and its missing parents, durably."""
    missing = list(takewhile(lambda ancestor: not ancestor.is_dir(), (path, *path.parents)))
    for directory in reversed(missing):
        directory.mkdir(0o755)
        if undo:
            undo.callback(_remove_if_empty, directory)
        _chown(directory, owner)
        files.sync_directory(directory.parent)


def _chown(path: Path, owner: Owner) -> None:
    """Change the owner of a file, directory or symbolic link."""
    if owner.user or owner.group:
        os.chown(path, *_owner_ids(owner), follow_symlinks=False)


def _owner_ids(owner: Owner) -> tuple[int, int]:
    """Return the UID and GID, or -1 for an unset one. Earlier steps may have created the names."""
    uid = gid = -1
    if owner.user:
        try:
            uid = int(owner.user) if owner.user.isdigit() else pwd.getpwnam(owner.user).pw_uid
        except KeyError:
            raise LookupError(f"user {owner.user}") from None
    if owner.group:
        try:
            gid = int(owner.group) if owner.group.isdigit() else grp.getgrnam(owner.group).gr_gid
        except KeyError:
            raise LookupError(f"group {owner.group}") from None
    return uid, gid


def _remember(path: Path, undo: ExitStack | None) -> None:
    if undo:
        undo.callback(_restore, path, *_snapshot(path))


def _snapshot(path: Path) -> tuple[bytes | str | None, os.stat_result | None]:
    """Return a file's content and status, a symlink's target, or None, for `_restore`."""
    if path.is_symlink():
        return os.readlink(path), None
    if path.is_file():
        return path.read_bytes(), path.stat()
    return None, None


def _restore(path: Path, previous: bytes | str | None, status: os.stat_result | None) -> None:
    """Undo a change. If that fails, as on a full disk, the file keeps a whole version."""
    with suppress(OSError):
        if isinstance(previous, bytes) and status is not None:
            with files.atomic_writer(path, mode=0o600) as file:
                file.write(previous)
                file.flush()
                os.fchown(file.fileno(), status.st_uid, status.st_gid)
                os.fchmod(file.fileno(), stat.S_IMODE(status.st_mode))
            return
        path.unlink(missing_ok=True)
        if isinstance(previous, str):
            path.symlink_to(previous)


def _remove_if_empty(path: Path) -> None:
    """Remove a new directory if it is empty: a disk with data may be mounted on it."""
    with suppress(OSError):
        path.rmdir()
